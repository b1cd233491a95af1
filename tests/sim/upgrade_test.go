package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// An upgrade replaces the nodes of a cluster at level 1, one after the other.
type upgrade struct {
	*cluster
	understands map[fsm.InstanceID]uint8
	apart       *host                            // is cut off, or nil
	heard       map[fsm.InstanceID]time.Duration // when gossip last heard a node
	refused     int                              // documents
}

// raise does what the leader's cluster.raiseFormatVersion does. Gossip misses a node only some
// seconds after it fell silent, so the level can be raised while a node is cut off.
func (u *upgrade) raise() {
	for _, h := range u.hosts {
		if h.isRunning() && h != u.apart {
			u.heard[h.node.ID] = u.now
		}
	}
	if l := u.leader(); l != nil && l != u.apart {
		st := u.state(l)
		level := st.CommonLevel(func(id fsm.InstanceID) (uint8, bool) {
			return u.understands[id], u.now-u.heard[id] < 3*time.Second
		})
		if level > st.Level {
			u.submitCommand(fsm.Command{Raise: &fsm.Raise{Level: level}})
		}
	}
	u.after(u.jitter(0, time.Second), u.raise)
}

// apply puts in the document with the other word about a lost majority, as an operator does: if the
// leader takes it.
func (u *upgrade) apply() {
	l := u.leader()
	if l == nil || l == u.apart || !l.isRunning() {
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
	t.Parallel()
	both := 0
	refused := 0
	late := 0
	for seed := uint64(0); seed < uint64(some(40)) || seed < 40 && min(both, refused, late) == 0; seed++ { // on until each has happened
		env := FaultFreeEnv(3 + 2*int(seed%2))
		env.Level = 1
		env.ProbeTime = time.Millisecond
		env.Document.Groups[0].OnQuorumLoss = fsm.QuorumLossHold
		u := &upgrade{
			cluster:     newCluster(t, env, seed),
			understands: map[fsm.InstanceID]uint8{},
			heard:       map[fsm.InstanceID]time.Duration{},
		}
		for _, h := range u.hosts {
			u.understands[h.node.ID] = 1
		}
		u.Run(3 * time.Second)
		u.raise()
		next := u.rng.Perm(len(u.hosts))
		for range 40 {
			switch n := u.rng.IntN(10); {
			case n < 3 && u.apart == nil:
				if u.apart = u.Holder(0); u.apart != nil {
					u.isolate(u.apart.i)
				}
			case n < 5:
				u.apart = nil
				u.healNetwork()
			case n < 7 && len(next) > 0:
				h := u.hosts[next[0]]
				next = next[1:]
				u.understands[h.node.ID] = fsm.Level
				h.restart(u.jitter(0, time.Second))
			default:
				u.apply()
			}
			u.Run(u.jitter(2*testLease, 2*time.Second)) // below level 4 a cut that begins just before a document is not noticed
			if u.answering() > 1 {
				both++
			}
			if l := u.leader(); l != nil && u.state(l).Level > 1 && u.apart != nil && u.state(u.apart).Level == 1 {
				late++
			}
		}
		u.apart = nil
		u.healNetwork()
		for _, i := range next {
			u.understands[u.hosts[i].node.ID] = fsm.Level
			u.hosts[i].restart(0)
			u.Run(2 * time.Second)
		}
		u.Run(5 * time.Second)
		if st := u.state(u.leader()); st.Level != fsm.Level || len(st.HeldOn) > 0 || u.answering() != 1 {
			u.fail("when all is over it goes by level %d, %v may hold on, and %d answer",
				st.Level, st.HeldOn, u.answering())
		}
		refused += u.refused
		u.finish()
		u.Close()
	}
	t.Logf("two answered %d times, %d documents were refused, and %d times an owner was cut off while the level was raised",
		both, refused, late)
	if both == 0 || refused == 0 || late == 0 {
		t.Error("this tested less than it should")
	}
}
