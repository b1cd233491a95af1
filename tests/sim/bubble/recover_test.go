package bubble

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// forgetBound limits the time from the start of the witness until it forgets a silent cluster that
// was recovered without it: ten seconds of silence, and the next registration.
const forgetBound = 13 * time.Second

// abandonAtWitness does what `quorate recover` does at the shared witness, on the stopped host h.
func (c *testCluster) abandonAtWitness(h *host) (forgotten bool, err error) {
	c.await(h.name()+" to exit", stopBound, h.proc.exited)
	c.net.setPower(h.addr.Addr(), true)
	stack := c.net.newTCPStack(h.addr.Addr(), &gate{})
	defer stack.end()
	st := h.proc.member.Raft().State()
	req := witness.RecoveryRequest{
		Cluster:   st.Cluster,
		Keys:      string(c.keys.ForWitness(c.witness.token.ID()).Text()),
		LeaseWait: election.AddDriftMargin(st.Document.MaxHold),
	}
	return witness.Abandon(context.Background(), stack, c.witness.token, req, func(time.Duration) {})
}

// TestRecoverRefusesBesideRunningHost tries to recover one host of a pair while the other, which it
// cannot reach, is in contact with the witness. That host must stay able to serve.
func TestRecoverRefusesBesideRunningHost(t *testing.T) {
	tier.Long(t)
	for _, tt := range []struct {
		name                           string
		lease                          time.Duration
		moved, drained, witnessRestart bool
	}{
		{name: "same address"},
		{name: "new address", moved: true},
		{name: "the other host owns nothing", drained: true},
		{name: "the witness has just started", witnessRestart: true},
		{name: "long lease", lease: time.Minute, witnessRestart: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, w := newPair(t, 1)
				c.lease = tt.lease
				bound := voteBound + 10*tt.lease
				c.form()
				c.run(bound)
				c.awaitThreeVoters()
				h, other := c.hosts[0], c.hosts[1]
				otherID := other.proc.member.Self().ID
				h.proc.kill(true)
				c.settle(bound)
				drain := func(on bool) {
					cmd := fsm.Command{Drain: &fsm.Drain{Node: otherID, Drained: on}}
					if err := other.proc.member.Raft().Propose(context.Background(), cmd); err != nil {
						c.fail("Propose(drain = %t) on %s = %v, want nil", on, other.name(), err)
					}
					c.run(5 * time.Second)
				}
				if tt.drained {
					drain(true)
				}
				if tt.moved {
					h.renumber()
				}
				if tt.witnessRestart {
					w.kill()
					c.run(bound)
					w.start()
				}

				_, err := c.abandonAtWitness(h)

				var active *witness.ActiveError
				if !errors.As(err, &active) || active.Node != otherID {
					c.fail("Abandon() = %v, want an ActiveError that names %s", err, other.name())
				}
				if tt.drained {
					drain(false)
				}
				c.settle(bound)
				c.killAll()
			})
		})
	}
}

// TestLostHostReturnsAfterRecovery starts the lost host of a pair again after the other one was
// recovered. It reaches only the witness, which must not give it a majority of the old cluster.
func TestLostHostReturnsAfterRecovery(t *testing.T) {
	for _, tt := range []struct {
		name           string
		downInRecovery bool // the witness starts only after the recovered host
		restarts       bool // the witness restarts after the recovery
	}{
		{name: "the witness keeps running"},
		{name: "the witness restarts", restarts: true},
		{name: "the witness misses the recovery", downInRecovery: true},
		{name: "the witness misses the recovery and restarts", downInRecovery: true, restarts: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.restarts {
				tier.Long(t)
			}
			forEachPair(t, func(c *testCluster, w *sharedWitness) {
				c.form()
				c.awaitThreeVoters()
				c.run(5 * time.Second)
				lost := c.owner()
				survivor := c.hosts[1-lost.i]
				survivor.proc.kill(true)
				lost.proc.kill(true)
				c.blockPair(survivor, lost)
				if tt.downInRecovery {
					w.kill()
				}
				c.recover(survivor)
				if !tt.downInRecovery {
					if tt.restarts {
						w.kill()
						w.start()
					}
					lost.start() // before the recovered host registers with the witness
					c.run(voteBound)
					if c.checker.holder(vips[0]) != nil {
						c.fail("%s serves the old cluster with the witness, want the VIP down", lost.name())
					}
				}
				survivor.start()
				c.settle(settleBound)
				if tt.downInRecovery {
					w.start()
					if tt.restarts {
						c.run(forgetBound / 2)
						w.kill()
						w.start()
					}
					c.run(forgetBound)
					lost.start()
				}
				c.run(voteBound)
				if owner := c.owner(); owner != survivor {
					c.fail("owner after %s has returned = %s, want %s", lost.name(), owner.name(), survivor.name())
				}
			})
		})
	}
}

// TestRecoveredHostReturnsToServingCluster recovers a host that reaches neither the other host nor
// the witness, which keep serving. The recovered cluster cannot serve and is superseded. The
// witness must keep its vote in the old cluster, even through a later power cut of the other host.
func TestRecoveredHostReturnsToServingCluster(t *testing.T) {
	tier.Long(t)
	for _, tt := range []struct {
		name string
		lead time.Duration // how long the recovered host reaches only the witness
	}{
		{name: "the whole network returns"},
		{name: "the witness is reached first", lead: 2 * forgetBound},
	} {
		t.Run(tt.name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, w *sharedWitness) {
				c.form()
				c.awaitThreeVoters()
				c.run(5 * time.Second)
				serving := c.owner()
				h := c.hosts[1-serving.i]
				if err := h.proc.member.Agent().Drain(context.Background(), h.name(), true, "test"); err != nil {
					c.fail("Drain(%s) failed: %v", h.name(), err)
				}
				c.run(5 * time.Second)
				h.proc.kill(true)
				c.settle(settleBound)
				c.blockPair(h, serving)
				c.net.setBlocked(h.addr.Addr(), w.at.Addr(), true)
				if forgotten, err := c.abandonAtWitness(h); forgotten || err != nil {
					c.fail("Abandon() without a path to the witness = %t, %v; want false, nil", forgotten, err)
				}
				c.recoverDataDir(h)
				h.start()
				c.run(5 * time.Second)
				wantServing := func(after string) {
					if c.checker.holder(vips[0]) != serving.kernel {
						c.fail("%s does not hold the VIP after %s, want it to serve", serving.name(), after)
					}
				}

				c.net.setBlocked(h.addr.Addr(), w.at.Addr(), false)
				c.run(tt.lead)
				c.net.healAll()
				c.await(h.name()+" to be superseded", voteBound, func() bool {
					return h.status().State == nodestatus.NodeSuperseded
				})
				c.run(forgetBound)
				wantServing("the recovered host has returned")

				serving.proc.kill(true)
				c.run(forgetBound)
				h.proc.kill(true)
				h.start()
				c.run(forgetBound)
				c.net.setBlocked(serving.addr.Addr(), w.at.Addr(), true) // it reaches h before it has a leader
				serving.start()
				c.run(5 * time.Second)
				c.net.healAll()
				c.run(voteBound)
				wantServing("a power cut")
				if state := serving.status().State; state == nodestatus.NodeRemoved {
					c.fail("state of %s = %s, want a superseded cluster's removals ignored", serving.name(), state)
				}
			})
		})
	}
}
