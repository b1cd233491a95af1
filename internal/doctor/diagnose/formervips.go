package diagnose

import (
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/vipctl"
)

// manyFormerVIPs is the number of former VIPs from which the status warns. It leaves room in the fence's list
// for the largest configuration.
const manyFormerVIPs = 60000

// formerVIPFindings warns that former VIPs have filled the list of this node's fence, or soon will.
func formerVIPFindings(s nodestatus.Status) (out findingList) {
	former := s.FormerVIPs
	if former == nil || former.Count < manyFormerVIPs {
		return nil
	}
	state := "has room for only"
	consequence := ""
	if former.Full {
		state = "is full at"
		consequence = ", so this node cannot block a new VIP, or hold its group"
	}
	out.addAbout(s.Node, finding.FormerVIP, finding.Warning,
		"on "+s.Node+", unblock those that will never be VIPs again, which `quorate doctor` lists: "+unblockCommand,
		"the fence of %s still blocks %d former VIPs, and its list %s %d addresses%s",
		s.Node, former.Count, state, vipctl.MaxBlockedVIPs, consequence)
	return out
}

// unblockCommand ends the blocking of a former VIP.
const unblockCommand = "`ip link add unblock type bridge && ip address add ADDRESS dev unblock && " +
	"ip route flush table local dev unblock && sleep 3; ip link del unblock`"
