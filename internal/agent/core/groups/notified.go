package groups

import (
	"net/netip"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A notifiedState records the group state last reported to the hooks and the log, to avoid
// duplicate notifications.
type notifiedState struct {
	state nodestatus.GroupState // the state last reported to hooks; empty if none
	rerun bool                  // the hooks must run again for the same state
	// Why this host stopped serving the group; empty if it has resumed since.
	closeReason string
}

// A conflict records that a probe found another host using one of the group's addresses.
type conflict struct {
	ongoing     bool // as far as is known, the other host still uses the address
	addr        netip.Addr
	mac         string
	loggedEpoch uint64 // the assignment for which the conflict was logged
}

func (c *conflict) String() string { return c.addr.String() + " is at " + c.mac }

// requestRerun makes the hooks run again for the same state, if they have run before.
func (n *notifiedState) requestRerun() { n.rerun = n.state != "" }
