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
type ending struct {
	since    election.Instant
	idleAt   election.Instant // when the node let go of its last group; zero if it still has one
	sayAt    election.Instant // when the releases are due to be repeated
	servedAt election.Instant // when all groups were last seen to have another owner that is alive
	handed   bool
	done     bool
}

const (
	// stopPatience is how long a stopping node goes on serving while it waits for other owners to be named.
	stopPatience = 2 * time.Second
	// handOver is how long a stopping leader waits for its successor.
	handOver = 300 * time.Millisecond
)

func (c *Clustered) beginStop() {
	if c.Stopping {
		return
	}
	c.Stopping = true
	c.end.since, c.end.servedAt = c.Now, c.Now
	c.AskSoon()
	c.Say(core.Info, "stopping: groups go to other nodes first")
	c.Decide()
}

// stopStep takes the next step of a clean end when it is due.
func (c *Clustered) stopStep() {
	s := &c.end
	if !c.Stopping || s.done {
		return
	}
	if !c.LettingGo && (c.Since(s.since) >= stopPatience || !c.someoneElse()) {
		c.LetGo()
		c.groups.TouchAll()
		c.groups.TurnTouched()
	}
	if !c.allLetGo() {
		s.idleAt = 0
		c.hurry()
		return
	}
	if s.idleAt == 0 {
		s.idleAt, s.sayAt = c.Now, c.Now.Add(lease.FarewellEvery)
	}
	if !s.handed && c.Leader.Self {
		if next, ok := c.Successor(); ok {
			c.Do(core.AskCampaign{Node: next})
		}
		s.handed = true
	}
	if c.Now < c.lingerUntil() {
		if c.Now >= s.sayAt {
			s.sayAt = c.Now.Add(lease.FarewellEvery)
			c.groups.RepeatReleases()
		}
		return
	}
	c.LetGo()
	s.done = true
	c.Do(core.Done{})
}

// hurry ends the open connections for which a stopping node waits, if a group has had no other owner for a while. A node that stops
// takes no group, so it may be that nobody answers until it is back.
func (c *Clustered) hurry() {
	if !slices.ContainsFunc(c.State.Document.Groups, func(g fsm.Group) bool {
		owner := c.OwnerOf(g.Name)
		return owner == c.Self.ID || !c.Alive(owner)
	}) {
		c.end.servedAt = c.Now
	} else if c.Since(c.end.servedAt) > stopPatience+4*c.Lease && !c.groups.Hurries {
		c.Say(core.Warn, "stopping now, because a group has no other owner: open connections are reset")
		c.groups.Hurries = true
		c.groups.TouchAll()
		c.groups.TurnTouched()
	}
}

// someoneElse reports whether another node would get any of this node's groups.
func (c *Clustered) someoneElse() bool {
	return c.HearsMost() && slices.ContainsFunc(fsm.Place(c.State, c.View()), func(a fsm.Assign) bool {
		return c.OwnerOf(a.Group) == c.Self.ID
	})
}

// allLetGo reports whether this node holds no group any more, and is not the named owner of one.
func (c *Clustered) allLetGo() bool {
	return (c.LettingGo || !c.Owns(c.Self.ID)) && c.groups.Idle()
}

// lingerUntil returns when the node may end. By then the nodes that can hear it know the releases, and repeat them (see
// farewell.go). A leader also gives its successor a moment.
func (c *Clustered) lingerUntil() election.Instant {
	until := c.end.idleAt
	if c.Leader.Self && c.end.handed && len(c.Log.Last.Voters) > 1 {
		until = until.Add(handOver)
	}
	return max(until, c.groups.ToldUntil(c.end.since, lease.FarewellTime))
}

// endDue returns when the next step of the end is due, or zero if none is.
func (c *Clustered) endDue() election.Instant {
	switch s := &c.end; {
	case !c.Stopping || s.done:
		return 0
	case s.idleAt != 0:
		return max(min(c.lingerUntil(), s.sayAt), c.Now+1)
	case !c.LettingGo:
		return s.since.Add(stopPatience)
	}
	return 0
}

// Abandon lets go of everything at once, because a part of the process has failed and the process ends. It shuts the
// fence and begins to remove the addresses, and waits for nobody. It does not tell the other nodes, so they wait until
// the lease is over.
func (c *Clustered) Abandon(now election.Instant) []core.Effect {
	c.Next(now)
	c.LetGo()
	c.groups.Abandon(false)
	return c.Out
}
