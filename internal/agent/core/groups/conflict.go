package groups

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

const (
	// conflictBackoff is how long an address conflict makes this host ineligible for the group.
	// While this node remains the owner, it probes again sooner. That delay is reprobeDelayPerGroup
	// times the number of groups with a conflict, and at least minReprobeDelay.
	conflictBackoff      = 10 * time.Second
	minReprobeDelay      = time.Second
	reprobeDelayPerGroup = 20 * time.Millisecond
)

// A conflictWatch tracks whether a host outside the cluster uses one of the group's addresses.
type conflictWatch struct {
	*groupEnv

	// isFree is true if no such host uses the addresses, because a node of the cluster was seen to hold
	// them. A takeover can then skip both the probe and the listening for an external VRRP router.
	isFree bool
	// isProbed is true if a probe has found no conflict. The listening continues nevertheless, because
	// an Active router need not answer for its addresses at once.
	isProbed bool
	conflict
}

// A conflict records that a probe found another host using one of the group's addresses.
type conflict struct {
	ongoing     bool // as far as is known, the other host still uses the address
	addr        netip.Addr
	mac         string
	loggedEpoch uint64 // the assignment for which the conflict was logged
}

func (c *conflict) String() string { return c.addr.String() + " is at " + c.mac }

// markFree and markProbed let the next takeover skip the probe, and requireProbe undoes that.
func (c *conflictWatch) markFree()     { c.isFree = true }
func (c *conflictWatch) markProbed()   { c.isProbed = true }
func (c *conflictWatch) requireProbe() { c.isFree, c.isProbed = false, false }

// forgetProbe undoes only markProbed.
func (c *conflictWatch) forgetProbe() { c.isProbed = false }

// clear forgets the conflict that the last probe found.
func (c *conflictWatch) clear() { c.conflict = conflict{} }

// record records that another host uses one of the group's addresses, and returns when to
// probe again. Probes are repeated because that host might drop the address at any time, which
// would leave the VIP unserved. The consequence argument is appended to the log message.
func (c *conflictWatch) record(ev core.Probed, consequence string) election.Instant {
	if c.loggedEpoch != c.lifecycle.epoch {
		c.LogForGroup(core.Error, "address conflict: another host is using the VIP; "+consequence, "address", ev.Addr,
			"mac", ev.MAC)
	}
	c.conflict = conflict{true, ev.Addr, ev.MAC, c.lifecycle.epoch}
	cost := time.Duration(0)
	for _, o := range c.groups.table.byName {
		if o.conflict.ongoing {
			cost += reprobeDelayPerGroup
		}
	}
	return c.shared.Now.Add(min(max(minReprobeDelay, cost), conflictBackoff))
}
