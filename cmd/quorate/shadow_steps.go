package main

import (
	"fmt"

	"github.com/quorate/quorate/internal/config"
	shell "github.com/quorate/quorate/internal/keepalived/script"
)

const switchToQuorate = "systemctl disable --now keepalived && systemctl enable --now quorate"

// shadowNextSteps returns the commands that follow a shadow run of cfg, which was read from file.
// They are steps 3 to 5 of docs/migrate.md.
//
// The first host cannot start with the shadow run's file. A cluster of several hosts does not form
// until the others have switched too, and the remaining keepalived would have no standby meanwhile.
func shadowNextSteps(cfg *config.Config, file string) string {
	const heading = "next, if quorate chose the owners that you want (docs/migrate.md)"
	if cfg.Election == config.ElectVRRP {
		return formatNextSteps(heading, "# on one router at a time, starting with the keepalived backup:",
			switchToQuorate, "quorate status", "quorate vrrp")
	}
	file = shell.Quote([]string{file})
	importAlone := fmt.Sprintf("quorate import %s=/etc/keepalived/keepalived.conf --cluster %s --peers %s",
		cfg.Node, cfg.Cluster, shell.Quote([]string{cfg.Node + "=" + cfg.Address.String()}))
	if !cfg.Witness.IsZero() {
		importAlone += " --witness WITNESS_TOKEN"
	}
	return formatNextSteps(heading,
		"# 1. Only on the keepalived backup (shown for "+cfg.Node+"): import its file alone, with a priority below",
		"#    keepalived's, and repeat any edits. With the file of all nodes, it could not take over yet.",
		"cp "+file+" all-nodes.yaml",
		importAlone+" --vrrp-priority 50 > "+file,
		switchToQuorate,
		"quorate status",
		"# 2. On the same host, make quorate the owner:",
		importAlone+" > owner.yaml",
		"quorate apply owner.yaml",
		"# 3. On each other host:",
		switchToQuorate,
		"quorate status --wait 2m",
		"# 4. On the first host, activate the file of all nodes:",
		"cp all-nodes.yaml "+file,
		"quorate apply "+file+" && systemctl reload quorate")
}
