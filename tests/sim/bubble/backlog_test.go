package bubble

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A machine is a host or the shared witness, as far as its power supply is concerned.
type machine struct {
	name     string
	powerOff func()
	powerOn  func()
}

func (c *testCluster) machines() []machine {
	all := []machine{{"the witness", c.witness.kill, c.witness.start}}
	for _, h := range c.hosts {
		all = append(all, machine{h.name(), func() { h.proc.kill(true) }, h.start})
	}
	c.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// TestAnyTwoVotesServe cuts the power of two hosts and a shared witness in a random order, while the
// others keep committing. One of the three does not return, and the other two must serve every VIP.
func TestAnyTwoVotesServe(t *testing.T) {
	for s := range seedRange(numSeeds()) {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := newPair(t, s)
				if s%3 == 0 {
					c.lease = 3 * time.Second // as in an imported pair
				}
				if s%2 == 0 {
					c.randomizeDisks()
				}
				c.form()
				for range 2 {
					c.awaitThreeVoters()
					c.blackOut()
					c.returnAllButOne()
				}
				c.killAll()
			})
		})
	}
}

// blackOut switches all machines off, from at once to seconds apart.
func (c *testCluster) blackOut() {
	c.run(c.jitter(0, 8*time.Second))
	switch h := c.hosts[c.rng.IntN(2)]; c.rng.IntN(6) {
	case 0:
		c.campaign(h)
	case 1:
		c.move(h)
	case 2:
		c.blockPair(c.hosts[0], c.hosts[1])
	case 3:
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		_, err := h.proc.member.RotateKey(ctx)
		cancel()
		c.checker.tracef("key rotation on %s: %v", h.name(), err)
	}
	for _, m := range c.machines() {
		for _, h := range c.hosts {
			c.proposeInBackground(h, c.rng.IntN(4))
		}
		c.run(c.jitter(0, time.Duration(c.oneOf(0.002, 0.05, 1, 8)*float64(time.Second))))
		m.powerOff()
	}
	c.net.healAll()
	c.run(time.Second)
}

// proposeInBackground makes h propose n commands without effect. They fail unless h is the leader.
func (c *testCluster) proposeInBackground(h *host, n int) {
	member := h.proc.member
	for range n {
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			_ = member.Raft().Propose(ctx, fsm.Command{Drain: &fsm.Drain{Node: member.Self().ID}})
		}()
	}
}

// returnAllButOne requires two machines to serve by themselves. The third returns only afterwards.
func (c *testCluster) returnAllButOne() {
	c.t.Helper()
	all := c.machines()
	for _, m := range all[1:] {
		c.run(c.jitter(0, 3*time.Second))
		m.powerOn()
	}
	c.await("the VIPs to be up without "+all[0].name, voteBound, func() bool { return c.unsettled() == "" })
	c.run(c.jitter(0, 2*time.Second))
	all[0].powerOn()
	c.settle(settleBound)
}

// leaveBehind powers off the standby of a pair, and lets the owner commit an entry with the witness.
func (c *testCluster) leaveBehind() (stale, last *host) {
	c.t.Helper()
	c.form()
	last = c.owner()
	stale = c.otherHost(last)
	c.prepare(last)
	stale.proc.kill(true)
	c.commitEntry(last)
	c.run(5 * time.Second)
	return stale, last
}

// swap powers off the host last and the witness, and starts the host stale and the witness.
func (c *testCluster) swap(stale, last *host) {
	last.proc.kill(true)
	c.witness.kill()
	c.run(time.Second)
	c.witness.start()
	stale.start()
}

func (h *host) hasProblem(code nodestatus.Code) bool {
	return slices.ContainsFunc(h.status().ProblemDetails, func(p nodestatus.Problem) bool { return p.Code == code })
}

// TestOutdatedHostWaitsForPeer checks the limit that remains if the witness has no room for the backlog.
// Both hosts must report it, and the outdated one must wait for the other.
func TestOutdatedHostWaitsForPeer(t *testing.T) {
	forEachPair(t, func(c *testCluster, w *sharedWitness) {
		w.diskFull.Store(true)
		stale, last := c.leaveBehind()
		if !last.hasProblem(nodestatus.CodeBacklogIncomplete) {
			c.fail("problems of the leader = %q, want %s", last.status().Problems, nodestatus.CodeBacklogIncomplete)
		}
		c.swap(stale, last)
		c.run(voteBound)
		const hint = "start quorate on the other host"
		problems := strings.Join(stale.status().Problems, "\n")
		if served := c.checker.holder(vips[0]) != nil; served || !strings.Contains(problems, hint) {
			c.fail("with only the outdated host running: VIP served = %v, problems = %q; want false and the hint %q",
				served, problems, hint)
		}
		last.start()
		c.settle(settleBound)
		c.awaitThreeVoters()
		if problems := strings.Join(stale.status().Problems, "\n"); strings.Contains(problems, "start quorate") {
			c.fail("problems after both hosts are back = %q, want no hint to start quorate", problems)
		}
	})
}

// TestOutdatedHostIsNotToldToRecover checks that a host that can catch up from the witness never advises
// `quorate recover`, which would lose entries.
func TestOutdatedHostIsNotToldToRecover(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		stale, last := c.leaveBehind()
		if last.hasProblem(nodestatus.CodeBacklogIncomplete) {
			c.fail("problems of the leader = %q, want none about the backlog", last.status().Problems)
		}
		c.swap(stale, last)
		c.await("the outdated host to serve", voteBound, func() bool {
			if stale.hasProblem(nodestatus.CodeLogIncomplete) {
				c.fail("problems of the outdated host = %q, want none about its log", stale.status().Problems)
			}
			c.run(100 * time.Millisecond)
			return c.unsettled() == ""
		})
	})
}

// TestSnapshotCompletesBacklog checks each fault that leaves a gap in the backlog, or makes it large. The
// leader must repair the backlog by itself, and then stay idle.
func TestSnapshotCompletesBacklog(t *testing.T) {
	commitLarge := func(c *testCluster, leader *host, size int) {
		// The state machine rejects the command, but the entry is committed.
		_ = leader.proc.member.Raft().Propose(context.Background(),
			fsm.Command{Assign: &fsm.Assign{Group: strings.Repeat("x", size)}})
	}
	faults := map[string]func(c *testCluster, leader *host){
		"an entry is too large to seal": func(c *testCluster, leader *host) {
			commitLarge(c, leader, backlog.MaxEntryData)
		},
		"the entries exceed the limit": func(c *testCluster, leader *host) {
			for range 10 {
				commitLarge(c, leader, backlog.MaxSize/8)
			}
		},
		"the disk is full for a while": func(c *testCluster, leader *host) {
			c.witness.diskFull.Store(true)
			c.editDocument(leader, func(doc *fsm.Document) { doc.Checks = bulkyChecks() })
			c.run(10 * time.Second)
			c.wantIdle(time.Minute)
			c.witness.diskFull.Store(false)
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(c *testCluster, w *sharedWitness) {
				stale, last := c.leaveBehind()
				fault(c, last)
				c.run(20 * time.Second)
				c.wantIdle(time.Minute)
				c.wantSnapshots(1)
				c.swap(stale, last)
				c.settle(voteBound)

				last.start()
				c.run(20 * time.Second)
				c.wantSnapshots(0)
			})
		})
	}
}

func (c *testCluster) wantSnapshots(want int) {
	c.t.Helper()
	files, _ := filepath.Glob(filepath.Join(c.witness.dir, "clusters", "*", "*backlog-*")) // the pattern is valid
	if len(files) != want {
		c.fail("the witness stores the snapshots %q, want %d", files, want)
	}
}

// lagBehind blocks TCP between the hosts, so that the standby runs but receives no entries.
func (c *testCluster) lagBehind() (lagging, leader *host) {
	c.t.Helper()
	c.form()
	leader = c.owner()
	lagging = c.otherHost(leader)
	c.prepare(leader)
	c.net.blockStreams(leader.addr.Addr(), lagging.addr.Addr())
	c.commitEntry(leader)
	return lagging, leader
}

// TestLaggingHostCountsWithBacklog checks that the status relies on a running host that lacks entries if
// and only if the witness keeps them, and that the host then takes over in time.
func TestLaggingHostCountsWithBacklog(t *testing.T) {
	for _, diskFull := range []bool{false, true} {
		t.Run(fmt.Sprintf("disk full: %t", diskFull), func(t *testing.T) {
			forEachPair(t, func(c *testCluster, w *sharedWitness) {
				w.diskFull.Store(diskFull)
				lagging, leader := c.lagBehind()
				c.run(200 * time.Millisecond)
				members := leader.status().Members
				i := slices.IndexFunc(members, func(m nodestatus.MemberStatus) bool { return m.Name == lagging.name() })
				tolerates := diagnose.FaultTolerance(members) == 1
				if m := members[i]; !m.Lagging || m.BacklogOnWitness == diskFull || tolerates == diskFull {
					c.fail("the leader reports behind = %t, backlog_on_witness = %t and fault tolerance = %t; "+
						"want true, %t and %t", m.Lagging, m.BacklogOnWitness, tolerates, !diskFull, !diskFull)
				}
				if !diskFull {
					c.loseOwner(leader, powerCut, takeoverBound)
				}
			})
		})
	}
}

// TestStaleHostStartsCutFromLeader checks that a host that starts without the latest entries, and reaches
// only the witness, takes over when the other host cannot serve.
func TestStaleHostStartsCutFromLeader(t *testing.T) {
	skipWithRaceDetector(t)
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		stale, last := c.leaveBehind()
		c.blockPair(stale, last)
		stale.start()
		gap := c.gap(20 * time.Second)
		if formed := stale.proc.member.Raft().State().Formed(); gap > 5*time.Millisecond || !formed {
			c.fail("after the start the VIP was down for %v, and the host has a state: %t; want no outage and a state",
				gap, formed)
		}
		c.wantIdle(time.Minute)
		c.release(last)
		c.await("the restarted host to take over", takeoverBound, func() bool {
			return c.checker.holder(vips[0]) == stale.kernel
		})
	})
}

// TestRotationWaitsForLaggingHost checks that a key rotation keeps the old key while a host lacks entries
// that the witness stores under that key.
func TestRotationWaitsForLaggingHost(t *testing.T) {
	forEachPair(t, func(c *testCluster, _ *sharedWitness) {
		c.form()
		leader := c.owner()
		lagging := c.otherHost(leader)
		c.prepare(leader)
		lagging.drive.syncTime.Store(int64(20 * time.Second))
		c.commitEntry(leader)
		for range 2 { // the second attempt begins by dropping all keys but one
			_, err := leader.proc.member.RotateKey(context.Background())
			if want := "missing on " + lagging.name(); err == nil || !strings.Contains(err.Error(), want) {
				c.fail("RotateKey() while a host lags = %v, want an error with %q", err, want)
			}
		}
		leader.proc.kill(true)
		lagging.proc.kill(true)
		lagging.drive.syncTime.Store(0)
		lagging.start()
		c.settle(voteBound)

		leader.start()
		c.settle(settleBound)
		c.run(5 * time.Second)
		if _, err := lagging.proc.member.RotateKey(context.Background()); err != nil {
			c.fail("RotateKey() after all hosts have caught up = %v, want nil", err)
		}
	})
}
