package node

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/lease"
)

// An ending says how far a clean end of the process has come. The node says that it stops, lets the leader name other
// owners, lets its groups go as that happens, hands over the leadership, tells the others once more, and ends.
type shutdownState struct {
	startedAt  election.Instant
	idleAt     election.Instant // when the node let go of its last group; zero if it still has one
	repeatAt   election.Instant // when the releases are due to be repeated
	servedAt   election.Instant // when all groups were last seen to have another owner that is alive
	handedOver bool
	done       bool
}

const (
	// stopPatience is how long a stopping node goes on serving while it waits for other owners to be named.
	reassignTimeout = 2 * time.Second
	// handOver is how long a stopping leader waits for its successor.
	handOverTimeout = 300 * time.Millisecond
)

func (c *Clustered) beginShutdown() {
	if c.Stopping {
		return
	}
	c.Stopping = true
	c.shutdown.startedAt, c.shutdown.servedAt = c.Now, c.Now
	c.RenewSoon()
	c.Log(core.Info, "stopping: groups go to other nodes first")
	c.Decide()
}

// stopStep takes the next step of a clean end when it is due.
func (c *Clustered) advanceShutdown() {
	s := &c.shutdown
	if !c.Stopping || s.done {
		return
	}
	if !c.ReleasingAll && (c.Since(s.startedAt) >= reassignTimeout || !c.hasTakeoverCandidate()) {
		c.StartReleasingAll()
		c.groups.MarkAllGroupsDirty()
		c.groups.AdvanceDirty()
	}
	if !c.hasReleasedAll() {
		s.idleAt = 0
		c.abortRelaysIfUnserved()
		return
	}
	if s.idleAt == 0 {
		s.idleAt, s.repeatAt = c.Now, c.Now.Add(lease.FinalReleaseInterval)
	}
	if !s.handedOver && c.Leader.Self {
		if next, ok := c.Successor(); ok {
			c.Emit(core.RequestCampaign{Node: next})
		}
		s.handedOver = true
	}
	if c.Now < c.lingerUntil() {
		if c.Now >= s.repeatAt {
			s.repeatAt = c.Now.Add(lease.FinalReleaseInterval)
			c.groups.RepeatReleases()
		}
		return
	}
	c.StartReleasingAll()
	s.done = true
	c.Emit(core.Done{})
}

// hurry ends the open connections for which a stopping node waits, if a group has had no other owner for a while. A node that stops
// takes no group, so it may be that nobody answers until it is back.
func (c *Clustered) abortRelaysIfUnserved() {
	if !slices.ContainsFunc(c.State.Document.Groups, func(g fsm.Group) bool {
		owner := c.GroupOwner(g.Name)
		return owner == c.Self.ID || !c.IsAlive(owner)
	}) {
		c.shutdown.servedAt = c.Now
	} else if c.Since(c.shutdown.servedAt) > reassignTimeout+4*c.Lease && !c.groups.SkipConnectionWait {
		c.Log(core.Warn, "stopping now, because a group has no other owner: open connections are reset")
		c.groups.SkipConnectionWait = true
		c.groups.MarkAllGroupsDirty()
		c.groups.AdvanceDirty()
	}
}

// someoneElse reports whether another node would get any of this node's groups.
func (c *Clustered) hasTakeoverCandidate() bool {
	return c.HasQuorum() && slices.ContainsFunc(fsm.Place(c.State, c.View()), func(a fsm.Assign) bool {
		return c.GroupOwner(a.Group) == c.Self.ID
	})
}

// allLetGo reports whether this node holds no group any more, and is not the named owner of one.
func (c *Clustered) hasReleasedAll() bool {
	return (c.ReleasingAll || !c.OwnsAnyGroup(c.Self.ID)) && c.groups.AllGroupsIdle()
}

// lingerUntil returns when the node may end. By then the nodes that can hear it know the releases, and repeat them (see
// farewell.go). A leader also gives its successor a moment.
func (c *Clustered) lingerUntil() election.Instant {
	until := c.shutdown.idleAt
	if c.Leader.Self && c.shutdown.handedOver && len(c.VoterLog.Last.Voters) > 1 {
		until = until.Add(handOverTimeout)
	}
	return max(until, c.groups.RepeatReleasesUntil(c.shutdown.startedAt, lease.FinalReleaseDuration))
}

// endDue returns when the next step of the end is due, or zero if none is.
func (c *Clustered) nextShutdownStep() election.Instant {
	switch s := &c.shutdown; {
	case !c.Stopping || s.done:
		return 0
	case s.idleAt != 0:
		return max(min(c.lingerUntil(), s.repeatAt), c.Now+1)
	case !c.ReleasingAll:
		return s.startedAt.Add(reassignTimeout)
	}
	return 0
}

// Abandon lets go of everything at once, because a part of the process has failed and the process ends. It shuts the
// fence and begins to remove the addresses, and waits for nobody. It does not tell the other nodes, so they wait until
// the lease is over.
func (c *Clustered) Abandon(now election.Instant) []core.Effect {
	c.BeginStep(now)
	c.StartReleasingAll()
	c.groups.CloseAllNow(false)
	return c.Effects
}
