package preflight

import (
	"io/fs"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/keepalived"
	"github.com/quorate/quorate/internal/unitfile"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// examineBoot returns the findings about the next boot of a host on which the daemon is running. root is the
// host's file system, unit the systemd unit that should start the daemon, and doc the active configuration.
func examineBoot(root fs.FS, unit string, doc fsm.Document) (found []Finding) {
	if unitfile.IsDisabled(root, unit) {
		found = append(found, newFinding(finding.Boot, &config.Error{
			Text: "the daemon will not start after a reboot, because " + unit + " is not enabled",
			Hint: initsys.EnableUnit(unit),
		}))
	}
	isVIP := slicesx.Set(doc.Addrs())
	shared := slices.DeleteFunc(keepalived.AddressesAtBoot(root), func(a netip.Addr) bool { return !isVIP[a] })
	if len(shared) > 0 {
		found = append(found, newFinding(finding.Boot, &config.Error{
			Text: "keepalived will start after a reboot, and compete for " + humanize.JoinTruncated(humanize.Strings(shared)),
			Hint: initsys.Keepalived.Disable() + "; if keepalived is needed for other things, remove these VIPs from " +
				"its configuration, or start it with -C",
		}))
	}
	return found
}
