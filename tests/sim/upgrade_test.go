package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// An upgrade upgrades the nodes of a cluster at format version 1, one at a time.
type upgrade struct {
	*cluster
	supported map[fsm.InstanceID]uint8         // newest format version that each node supports
	isolated  *host                            // the isolated host, or nil
	lastSeen  map[fsm.InstanceID]time.Duration // when gossip last saw each node
	refused   int                              // number of refused configuration changes
}

// raise imitates cluster.raiseFormatVersion on the leader. Gossip needs a few seconds to notice an
// unreachable node, so the format version can rise while a node is isolated.
func (u *upgrade) raise() {
	for _, h := range u.hosts {
		if h.isRunning() && h != u.isolated {
			u.lastSeen[h.node.ID] = u.now
		}
	}
	if l := u.leader(); l != nil && l != u.isolated {
		st := u.state(l)
		level := st.CommonLevel(func(id fsm.InstanceID) (uint8, bool) {
			return u.supported[id], u.now-u.lastSeen[id] < 3*time.Second
		})
		if level > st.Level {
			u.submitCommand(fsm.Command{Raise: &fsm.Raise{Level: level}})
		}
	}
	u.after(u.jitter(0, time.Second), u.raise)
}

// isolateOwner cuts off the host that holds the VIP, if there is one.
func (u *upgrade) isolateOwner() {
	if u.isolated = u.Holder(0); u.isolated != nil {
		u.isolate(u.isolated.i)
	}
}

// apply toggles on_quorum_loss: hold as an operator would. The leader may refuse the change.
func (u *upgrade) apply() {
	l := u.leader()
	if l == nil || l == u.isolated || !l.isRunning() {
		return
	}
	doc := makeDocument(u.env.Document.MaxHold, 0)
	if u.state(l).Document.Groups[0].OnQuorumLoss != fsm.QuorumLossHold {
		doc.Groups[0].OnQuorumLoss = fsm.QuorumLossHold
	}
	cmd, err := l.agent.Core().Controller.Apply(doc, 0, "root")
	if err != nil {
		u.refused++
		return
	}
	u.submitCommand(cmd)
}

// TestUpgradeWhileOwnersHoldOn upgrades a cluster from format version 1 while owners are
// partitioned and configuration changes enable and disable on_quorum_loss: hold. Two nodes may
// serve a VIP only if the configurations of both allow it.
func TestUpgradeWhileOwnersHoldOn(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	both := 0
	refused := 0
	late := 0
	// Run more seeds than usual if a situation has not occurred yet.
	for seed := uint64(0); seed < uint64(scaledRuns(40)) || seed < 40 && min(both, refused, late) == 0; seed++ {
		env := FaultFreeEnv(3 + 2*int(seed%2))
		env.Level = 1
		env.ProbeTime = time.Millisecond
		env.Document.Groups[0].OnQuorumLoss = fsm.QuorumLossHold
		u := &upgrade{
			cluster:   newCluster(t, env, seed),
			supported: map[fsm.InstanceID]uint8{},
			lastSeen:  map[fsm.InstanceID]time.Duration{},
		}
		for _, h := range u.hosts {
			u.supported[h.node.ID] = 1
		}
		u.Run(3 * time.Second)
		u.raise()
		next := u.rng.Perm(len(u.hosts))
		for range 40 {
			switch n := u.rng.IntN(10); {
			case n < 3 && u.isolated == nil:
				u.isolateOwner()
			case n < 5:
				u.isolated = nil
				u.healNetwork()
			case n < 7 && len(next) > 0:
				h := u.hosts[next[0]]
				next = next[1:]
				u.supported[h.node.ID] = fsm.Level
				h.restart(u.jitter(0, time.Second))
				// By chance alone, an owner is rarely isolated just before the format version rises.
				if len(next) == 0 && u.isolated == nil && seed%4 == 1 {
					u.isolateOwner()
				}
			default:
				u.apply()
			}
			// Below format version 4, a partition that begins just before a configuration change
			// goes unnoticed.
			u.Run(u.jitter(2*testLease, 2*time.Second))
			if u.countServing() > 1 {
				both++
			}
			if l := u.leader(); l != nil && u.state(l).Level > 1 && u.isolated != nil && u.state(u.isolated).Level == 1 {
				late++
			}
		}
		u.isolated = nil
		u.healNetwork()
		for _, i := range next {
			u.supported[u.hosts[i].node.ID] = fsm.Level
			u.hosts[i].restart(0)
			u.Run(2 * time.Second)
		}
		u.Run(5 * time.Second)
		if st := u.state(u.leader()); st.Level != fsm.Level || len(st.HeldOn) > 0 || u.countServing() != 1 {
			u.fail("after the upgrade: format version = %d, unconfirmed holders = %v, hosts serving = %d; want %d, none and 1",
				st.Level, st.HeldOn, u.countServing(), fsm.Level)
		}
		refused += u.refused
		u.finish()
		u.Close()
	}
	t.Logf("two owners: %d, refused changes: %d, owners isolated during the version raise: %d", both, refused, late)
	if both == 0 || refused == 0 || late == 0 {
		t.Errorf("two owners: %d, refused changes: %d, owners isolated during the raise: %d; want each covered",
			both, refused, late)
	}
}
