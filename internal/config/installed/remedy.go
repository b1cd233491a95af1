package installed

// A remedy identifies the fix for a warning.
type remedy uint8

const (
	_ remedy = iota
	fixLeaveHome
	fixLeaveTmp
	fixTestService
	fixRemoveCommand
	fixReplaceStop
	fixExitStatus
	fixNoShell
	fixPermissions
	fixJobMode
)

const (
	hintMove     = "move it to /usr/local/bin, or set "
	hintEditUnit = " with `systemctl edit quorate`"

	unlessBalancer = ", unless keepalived still runs as a load balancer"
)

var hints = map[remedy]string{
	fixLeaveHome:     hintMove + protectHome + "=no" + hintEditUnit,
	fixLeaveTmp:      hintMove + privateTmp + "=no" + hintEditUnit,
	fixTestService:   "test the service behind the VIP instead, or remove the health check" + unlessBalancer,
	fixRemoveCommand: "remove that command" + unlessBalancer,
	fixReplaceStop:   "replace that command with `exit 1`",
	fixExitStatus: "make it exit with a nonzero status when the service is down, " +
		"or use an http, tcp or process health check",
	fixNoShell:     "run pgrep without a shell, or use a process health check",
	fixJobMode:     "use systemctl --job-mode=ignore-dependencies; see docs/hooks.md#reboots-and-systemd",
	fixPermissions: "change its owner or mode, or move the program to /usr/local/bin",
}
