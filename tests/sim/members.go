package sim

import (
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// changeMembers injects a membership fault. It either runs one of two scripted sequences of voter
// changes, or makes h request to join and tries to revoke its vote.
func (x *Chaos) changeMembers(h *host) {
	l := x.leader()
	if l == nil || !x.state(l).Formed() {
		return
	}
	switch x.rng.IntN(5) {
	case 0, 1:
		x.withNonLeaderOwner(x.rollBackVoterChange)
	case 2, 3:
		x.withNonLeaderOwner(x.joinTwoAndPartition)
	default:
		if x.requestJoin(l, h); h != l {
			x.revokeVote(l, h)
		}
	}
}

// withNonLeaderOwner picks a random group, moves leadership away from its owner if necessary, and
// calls do once the leader has been in office for a short time.
func (x *Chaos) withNonLeaderOwner(do func(l, owner *host, group string)) {
	owner, group := x.randomOwner()
	if owner == nil {
		return
	}
	l := x.leader()
	if l == owner {
		for _, h := range x.voters(l) {
			if h != owner && x.campaign(h.i, raftmodel.Forced) {
				l = h
				break
			}
		}
	}
	x.afterUnlessHealed(x.jitter(20*time.Millisecond, 40*time.Millisecond), func() {
		if l != owner && l.isRunning() && x.raft.IsLeader(l.i) {
			do(l, owner, group)
		}
	})
}

// requestJoin sends a join request from h to the leader l, unless h is already a member.
func (x *Chaos) requestJoin(l, h *host) {
	if _, known := x.state(l).Nodes[h.node.ID]; h.isRunning() && !known {
		l.post(core.JoinRequested{Node: h.node})
	}
}

// revokeVote makes the leader l demote or remove the voter h, and reports whether the entry was
// appended. It keeps the normal spacing between voter changes, and requires that l reaches a
// majority without h, since l might otherwise never commit again. The node keeps running, and the
// leader later restores its vote.
func (x *Chaos) revokeVote(l, h *host) bool {
	if !l.mayChangeVoters() || !x.hasMajorityWithout(l, h) {
		return false
	}
	revoke := x.raft.Remove
	if x.chance(0.5) {
		revoke = x.raft.Demote
	}
	if _, err := revoke(l.i, h.i); err != nil {
		return false
	}
	x.tracef("n%d takes n%d's vote away: %v", l.i+1, h.i+1, x.raft.Configuration(l.i))
	x.replicateAll(l)
	return true
}

func (x *Chaos) hasMajorityWithout(l, without *host) bool {
	remaining := 0
	reachable := 0
	for _, h := range x.voters(l) {
		if h == without {
			continue
		}
		if remaining++; h == l || x.now-l.lastReceived[h.i] < x.lease {
			reachable++
		}
	}
	return reachable > remaining/2
}

// voters returns the hosts that are voters according to the given host's log.
func (x *Chaos) voters(of *host) []*host {
	var out []*host
	for _, h := range x.hosts {
		if x.raft.Configuration(of.i).Voters.Has(h.i) {
			out = append(out, h)
		}
	}
	return out
}

// rollBackVoterChange makes the leader append a voter change only to its own log, and partitions it
// together with the owner. The remaining hosts elect a new leader, which makes a different voter
// change and reassigns the group (lease.md, V5).
func (x *Chaos) rollBackVoterChange(l, owner *host, group string) {
	voters := x.voters(l)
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
	x.tracef("ROLL BACK: n%d cut off with the owner n%d, n%d follows", l.i+1, owner.i+1, next.i+1)
	x.healNetwork()
	x.isolate(l.i)
	x.unblock(l.i, owner.i)
	x.unblock(owner.i, l.i)
	x.blockStreams(l.i, owner.i)
	x.revokeVote(l, gone)
	x.afterUnlessHealed(x.jitter(5*time.Millisecond, 20*time.Millisecond), func() {
		x.campaign(next.i, raftmodel.Forced)
	})
	x.afterUnlessHealed(x.jitter(25*time.Millisecond, 60*time.Millisecond), func() {
		x.isolatePair(l, owner)
		x.pollUntil(6*x.lease, func() bool {
			return next.isRunning() && x.raft.IsLeader(next.i) && x.revokeVote(next, l)
		}, func() {
			x.pollUntil(2*x.lease, func() bool { return next.isRunning() && x.move(group, next) }, func() {})
		})
	})
}

// joinTwoAndPartition grows the cluster from three voters to five, and partitions the owner
// together with one voter. Those two are a majority of the old voter set, while the rest are a
// majority of the new one.
func (x *Chaos) joinTwoAndPartition(l, owner *host, group string) {
	voters := x.voters(l)
	if len(x.hosts) < 5 || len(voters) != 3 || !x.raft.Configuration(l.i).Voters.Has(owner.i) {
		return
	}
	var ally *host
	for _, h := range voters {
		if h != l && h != owner {
			ally = h
		}
	}
	x.tracef("JOIN IN HASTE: the owner n%d, with n%d, against n%d", owner.i+1, ally.i+1, l.i+1)
	x.healNetwork()
	hasVoters := func(n int) bool {
		return l.isRunning() && x.raft.IsLeader(l.i) && len(x.voters(l)) >= n && x.raft.Voters(l.i).LastCommitted
	}
	split := func() { x.isolatePair(owner, ally) }
	if x.chance(0.5) { // the owner does not see the voter changes
		for _, h := range x.hosts {
			x.blockStreams(owner.i, h.i)
			x.requestJoin(l, h)
		}
		x.pollUntil(12*x.lease, func() bool { return hasVoters(5) }, split)
		return
	}
	// The other voters have no record of the owner's lease, and the voter changes take less than
	// one lease.
	for _, h := range x.hosts {
		if h != ally {
			x.blockDatagrams(owner.i, h.i)
		}
	}
	x.afterUnlessHealed(x.lease*5/4, func() {
		for _, h := range x.hosts {
			x.requestJoin(l, h)
		}
	})
	x.pollUntil(8*x.lease, func() bool { return hasVoters(4) }, split)
	x.pollUntil(12*x.lease, func() bool { return hasVoters(5) && x.move(group, l) }, func() {})
}

// isolatePair partitions a and b from all other hosts, but not from each other.
func (x *Chaos) isolatePair(a, b *host) {
	x.isolate(a.i)
	x.isolate(b.i)
	x.unblock(a.i, b.i)
	x.unblock(b.i, a.i)
}

// pollUntil checks cond every millisecond and calls do once it is true. It gives up after timeout,
// or when the fault phase ends.
func (x *Chaos) pollUntil(timeout time.Duration, cond func() bool, do func()) {
	if timeout <= 0 || x.healed {
		return
	}
	if cond() {
		do()
		return
	}
	x.afterUnlessHealed(time.Millisecond, func() { x.pollUntil(timeout-time.Millisecond, cond, do) })
}
