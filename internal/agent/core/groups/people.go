package groups

import (
	"net/netip"

	"github.com/quorate/quorate/internal/agent/core"
)

// people has what people were told about a group by hooks and the log, so that nothing is said twice.
type notifiedState struct {
	state       core.GroupState // the state that hooks were told last; empty if they were not told any
	rerun       bool            // hooks have to be told that once more
	closeReason string          // why this host let go of the group; empty if the group was opened after that
}

// A conflict is an address of the group that another host was found to have.
type conflict struct {
	ongoing     bool // as far as is known, that host still has it
	addr        netip.Addr
	mac         string
	loggedEpoch uint64 // in which people were told
}

func (c *conflict) String() string { return c.addr.String() + " is at " + c.mac }

// repeat makes hooks run once more with the same state, if they were told any.
func (p *notifiedState) requestRerun() { p.rerun = p.state != "" }
