package sim

import (
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// changeMembers injects a membership fault. It either runs one of two scripted sequences of voter
// changes, or makes h request to join and tries to revoke its vote.
func (c *Chaos) changeMembers(h *host) {
	l := c.leader()
	if l == nil || !c.state(l).Formed() {
		return
	}
	switch c.rng.IntN(5) {
	case 0, 1:
		c.withNonLeaderOwner(c.rollBackVoterChange)
	case 2, 3:
		c.withNonLeaderOwner(c.joinTwoAndPartition)
	default:
		c.requestJoin(l, h)
		if h != l {
			c.revokeVote(l, h)
		}
	}
}

// withNonLeaderOwner picks a random group, moves leadership away from its owner if necessary, and
// calls do once the leader has been in office for a short time.
func (c *Chaos) withNonLeaderOwner(do func(l, owner *host, group string)) {
	owner, group := c.randomOwner()
	if owner == nil {
		return
	}
	l := c.leader()
	if l == owner {
		for _, h := range c.voters(l) {
			if h != owner && c.campaign(h.i, raftmodel.Forced) {
				l = h
				break
			}
		}
	}
	c.afterUnlessHealed(c.jitter(20*time.Millisecond, 40*time.Millisecond), func() {
		if l != owner && l.isRunning() && c.raft.IsLeader(l.i) {
			do(l, owner, group)
		}
	})
}

// requestJoin sends a join request from h to the leader l, unless h is already a member.
func (c *Chaos) requestJoin(l, h *host) {
	if _, known := c.state(l).Nodes[h.node.ID]; h.isRunning() && !known {
		l.post(core.JoinRequested{Node: h.node})
	}
}

// removeOn runs `quorate remove --force` for h on the host by, unless fewer than three nodes would remain.
func (w *World) removeOn(by, h *host) {
	if !by.isRunning() || len(by.knownState().Nodes) <= 3 {
		return
	}
	cmd, err := by.agent.Core().Controller.Remove(core.Removal{Node: h.node.Name, Force: true})
	w.tracef("OPERATOR on n%d removes n%d: %v", by.i+1, h.i+1, err)
	if err == nil {
		w.propose(by, cmd, func(error) {})
	}
}

// revokeVote makes the leader l demote or remove the voter h, and reports whether the entry was
// appended. It keeps the normal spacing between voter changes, and requires that l reaches a
// majority without h, since l might otherwise never commit again. The node keeps running, and the
// leader later restores its vote.
func (c *Chaos) revokeVote(l, h *host) bool {
	if !l.mayChangeVoters() || !c.hasMajorityWithout(l, h) {
		return false
	}
	revoke := c.raft.Remove
	if c.chance(0.5) {
		revoke = c.raft.Demote
	}
	if _, err := revoke(l.i, h.i); err != nil {
		return false
	}
	c.revoked = c.revoked.With(h.i)
	c.tracef("n%d revokes the vote of n%d: %v", l.i+1, h.i+1, c.raft.Configuration(l.i))
	c.replicateAll(l)
	return true
}

// restoreServer keeps h in the Raft configuration for as long as h is a member. Only revokeVote takes
// a member out of the configuration, so the daemon adds each member only once per term.
func (c *Chaos) restoreServer(h *host) {
	c.after(time.Second, func() { c.restoreServer(h) })
	l := c.leader()
	if l == nil {
		return
	}
	if _, isMember := c.state(l).Nodes[h.node.ID]; !isMember {
		return
	}
	if _, err := c.raft.AddNonvoter(l.i, h.i); err == nil {
		c.tracef("n%d adds n%d again: %v", l.i+1, h.i+1, c.raft.Configuration(l.i))
		c.replicateAll(l)
	}
}

func (c *Chaos) hasMajorityWithout(l, without *host) bool {
	remaining := 0
	reachable := 0
	for _, h := range c.voters(l) {
		if h == without {
			continue
		}
		remaining++
		if h == l || c.now-l.lastReceived[h.i] < c.lease {
			reachable++
		}
	}
	return reachable > remaining/2
}

// voters returns the hosts that are voters according to the given host's log.
func (c *Chaos) voters(of *host) []*host {
	var out []*host
	for _, h := range c.hosts {
		if c.raft.Configuration(of.i).Voters.Has(h.i) {
			out = append(out, h)
		}
	}
	return out
}

// rollBackVoterChange makes the leader append a voter change only to its own log, and partitions it
// together with the owner. The remaining hosts elect a new leader, which makes a different voter
// change and reassigns the group (lease.md, V5).
func (c *Chaos) rollBackVoterChange(l, owner *host, group string) {
	voters := c.voters(l)
	if len(voters) < 4 || !l.mayChangeVoters() {
		return
	}
	var rest []*host
	for _, h := range voters {
		if h != l && h != owner && h.isRunning() {
			rest = append(rest, h)
		}
	}
	if len(rest) < 2 {
		return
	}
	next := rest[0]
	gone := rest[1]
	c.tracef("ROLL BACK: n%d is partitioned with the owner n%d, n%d becomes the leader", l.i+1, owner.i+1, next.i+1)
	c.healNetwork()
	c.isolate(l.i)
	c.unblock(l.i, owner.i)
	c.unblock(owner.i, l.i)
	c.blockStreams(l.i, owner.i)
	c.revokeVote(l, gone)
	c.afterUnlessHealed(c.jitter(5*time.Millisecond, 20*time.Millisecond), func() {
		c.campaign(next.i, raftmodel.Forced)
	})
	c.afterUnlessHealed(c.jitter(25*time.Millisecond, 60*time.Millisecond), func() {
		c.isolatePair(l, owner)
		c.pollUntil(6*c.lease, func() bool {
			return next.isRunning() && c.raft.IsLeader(next.i) && c.revokeVote(next, l)
		}, func() {
			c.pollUntil(2*c.lease, func() bool { return next.isRunning() && c.move(group, next) }, func() {})
		})
	})
}

// joinTwoAndPartition grows the cluster from three voters to five, and partitions the owner
// together with one voter. Those two are a majority of the old voter set, while the rest are a
// majority of the new one.
func (c *Chaos) joinTwoAndPartition(l, owner *host, group string) {
	voters := c.voters(l)
	if len(c.hosts) < 5 || len(voters) != 3 || !c.raft.Configuration(l.i).Voters.Has(owner.i) {
		return
	}
	var ally *host
	for _, h := range voters {
		if h != l && h != owner {
			ally = h
		}
	}
	c.tracef("TWO JOINS: the owner n%d and n%d are partitioned from n%d", owner.i+1, ally.i+1, l.i+1)
	c.healNetwork()
	hasVoters := func(n int) bool {
		return l.isRunning() && c.raft.IsLeader(l.i) && len(c.voters(l)) >= n && c.raft.Voters(l.i).LastCommitted
	}
	split := func() { c.isolatePair(owner, ally) }
	if c.chance(0.5) { // the owner does not see the voter changes
		for _, h := range c.hosts {
			c.blockStreams(owner.i, h.i)
			c.requestJoin(l, h)
		}
		c.pollUntil(12*c.lease, func() bool { return hasVoters(5) }, split)
		return
	}
	// The other voters have no record of the owner's lease, and the voter changes take less than
	// one lease.
	for _, h := range c.hosts {
		if h != ally {
			c.blockDatagrams(owner.i, h.i)
		}
	}
	c.afterUnlessHealed(c.lease*5/4, func() {
		for _, h := range c.hosts {
			c.requestJoin(l, h)
		}
	})
	c.pollUntil(8*c.lease, func() bool { return hasVoters(4) }, split)
	c.pollUntil(12*c.lease, func() bool { return hasVoters(5) && c.move(group, l) }, func() {})
}

// isolatePair partitions a and b from all other hosts, but not from each other.
func (c *Chaos) isolatePair(a, b *host) {
	c.isolate(a.i)
	c.isolate(b.i)
	c.unblock(a.i, b.i)
	c.unblock(b.i, a.i)
}

// pollUntil checks cond every millisecond and calls do once it is true. It gives up after timeout,
// or when the fault phase ends.
func (c *Chaos) pollUntil(timeout time.Duration, cond func() bool, do func()) {
	if timeout <= 0 || c.healed {
		return
	}
	if cond() {
		do()
		return
	}
	c.afterUnlessHealed(time.Millisecond, func() { c.pollUntil(timeout-time.Millisecond, cond, do) })
}
