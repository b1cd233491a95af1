package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// A script is a sequence of faults that random runs almost never produce, and in which a single
// safety rule prevents two owners. Only the timing is random.
type script struct {
	name string
	env  func(*Env)
	play func(*arena)
}

// An arena is a World in which a script takes a group away from its owner.
type arena struct {
	*World
	lease     time.Duration
	late      float64 // fraction of datagrams that runWithDelays delays
	owner     *host
	successor *host // the intended next owner
	third     *host // another voter
}

// TestAmbush runs each fault script with many seeds. TestMutants uses the scripts to detect
// specific disabled safety rules.
func TestAmbush(t *testing.T) {
	for _, m := range scripts {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			played := 0
			runs := (numSeeds() + 23) / 24
			for i := range runs {
				seed := *chaosFirst + uint64(i)
				a, ok := runAmbush(m, seed, false)
				a.decisions.Save(t, seed, fmt.Sprintf("go test ./tests/sim -v -seeds 1 -first %d", seed))
				if ok {
					played++
				}
				if v := a.monitor.violations; len(v) > 0 {
					traced, _ := runAmbush(m, seed, testing.Verbose())
					for _, line := range traced.monitor.trace {
						t.Log(line)
					}
					t.Fatalf("seed %d: %s", seed, v[0])
				}
			}
			if runs >= 20 && played < runs/2 {
				t.Fatalf("only %d of %d runs settled in time to play the script, want at least half", played, runs)
			}
		})
	}
}

// runAmbush plays a script with one seed. It returns false if the cluster did not settle first.
func runAmbush(m script, seed uint64, trace bool) (*arena, bool) {
	const lease = 250 * time.Millisecond
	env := FaultFreeEnv(3)
	env.Leases = []time.Duration{lease}
	env.ExtremeDrift = true
	env.ProbeTime = time.Millisecond
	env.Document = makeDocument(4*lease, 0)
	if m.env != nil {
		m.env(&env)
	}
	a := &arena{World: New(env, seed), lease: env.Leases[0], late: 0.9}
	defer a.Close()
	a.monitor.tracing = trace
	for range 40 {
		a.Run(a.lease)
		if a.Holder(0) != nil && a.now > 4*a.lease {
			break
		}
	}
	a.owner = a.Holder(0)
	if a.owner == nil || a.unsettledReason() != "" {
		return a, false
	}
	a.successor = a.randomFounderExcept(a.owner)
	a.third = a.randomFounderExcept(a.owner, a.successor)
	a.Run(a.jitter(0, a.lease))
	a.tracef("AMBUSH %s: of n%d by n%d", m.name, a.owner.i+1, a.successor.i+1)
	m.play(a)
	for range 16 {
		if len(a.monitor.violations) == 0 {
			a.Run(a.lease / 4)
		}
	}
	return a, true
}

// randomFounderExcept returns a random founding host other than the given ones.
func (a *arena) randomFounderExcept(not ...*host) *host {
	for {
		h := a.hosts[a.rng.IntN(a.env.Founders)]
		taken := false
		for _, n := range not {
			taken = taken || n == h
		}
		if !taken {
			return h
		}
	}
}

// makeLeader makes h the leader, and waits until it can commit.
func (a *arena) makeLeader(h *host) {
	a.campaign(h.i, raftmodel.Forced)
	a.Run(40 * time.Millisecond)
}

// runUpTo advances the simulation by a random time below limit.
func (a *arena) runUpTo(limit time.Duration) { a.Run(a.jitter(0, limit)) }

// awaitRestart waits until a restarting host has applied the log and released the leases of its
// previous run.
func (a *arena) awaitRestart(h *host) {
	for range 50 {
		a.Run(time.Millisecond)
		if h.isRunning() && a.raft.State(h.i).Formed() {
			break
		}
		if l := a.leader(); l != nil && h.isRunning() {
			a.replicateAll(l)
		}
	}
	a.Run(a.jitter(200*time.Microsecond, 1500*time.Microsecond))
}

// isolateAfterRestart lets a restarting host send only its first few datagrams, which may include a
// release, and then isolates it.
func (a *arena) isolateAfterRestart(h *host) {
	for !h.alive {
		a.Run(100 * time.Microsecond)
	}
	h.trap = &trap{point: beforeSend, skip: a.rng.IntN(10), do: func() { a.isolate(h.i) }}
	a.awaitRestart(h)
	a.isolate(h.i)
}

// awaitRestartAsOwner is like awaitRestart, but also moves the group back to h in case h was
// declared lost.
func (a *arena) awaitRestartAsOwner(h *host) {
	a.awaitRestart(h)
	a.Run(a.lease / 2)
	a.move("web", h)
}

// runWithDelays advances the simulation by during, and meanwhile delays most datagrams by up to
// latest.
func (a *arena) runWithDelays(latest, during time.Duration) {
	a.net.quality.Late = a.late
	a.net.quality.Latest = latest
	a.Run(during)
	a.net.quality = a.env.Net
}

// partition blocks all traffic between two hosts.
func (a *arena) partition(x, y *host) { a.blockPair(x.i, y.i) }

func (a *arena) moveToSuccessor() { a.move("web", a.successor) }

var scripts = []script{
	{name: "late answer after a release", play: playLateAnswerAfterRelease},
	{name: "late full answer after a release", env: (*Env).useSplitRenewals, play: playLateAnswerAfterRelease},
	{name: "late answer to an earlier process", play: func(a *arena) {
		a.makeLeader(a.successor)
		a.runWithDelays(a.lease*3/5, a.jitter(a.lease/2, a.lease))
		a.owner.restart(a.jitter(500*time.Microsecond, 3*time.Millisecond))
		a.isolateAfterRestart(a.owner)
		a.moveToSuccessor()
	}},
	{name: "late answer to an earlier boot", play: playLateAnswerAfterReboot},
	{name: "late full answer to an earlier boot", env: (*Env).useSplitRenewals, play: playLateAnswerAfterReboot},
	{name: "late release of an earlier epoch", play: func(a *arena) {
		a.makeLeader(a.third)
		a.move("web", a.third)
		a.runWithDelays(2*a.lease, a.lease)
		a.move("web", a.owner)
		a.Run(a.jitter(30*time.Millisecond, 100*time.Millisecond))
		a.partition(a.owner, a.successor)
		a.Run(a.jitter(10*time.Millisecond, 2*a.lease))
		a.isolate(a.owner.i)
		a.moveToSuccessor()
	}},
	{name: "the owner has a slewed clock", play: func(a *arena) {
		a.makeLeader(a.successor)
		a.owner.beginSlew(-0.1)
		a.runUpTo(a.lease / 6)
		a.isolate(a.owner.i)
		a.moveToSuccessor()
	}},
	{name: "the clock of an isolated owner is slewed as its lease ends", env: longLease, play: func(a *arena) {
		a.makeLeader(a.successor)
		a.Run(a.jitter(a.lease, 2*a.lease))
		a.isolate(a.owner.i)
		a.moveToSuccessor()
		a.Run(a.jitter(a.lease/3, a.lease*9/10))
		a.owner.beginSlew(-0.1)
	}},
	{name: "the owner's clock is corrected by 0.3 s", play: playCorrected},
	{name: "a longer hold is not on the disk", play: func(a *arena) {
		a.makeLeader(a.successor)
		a.env.DiskFails = 1
		a.owner.lease = 3 * a.lease
		a.owner.restart(time.Millisecond)
		a.awaitRestartAsOwner(a.owner)
		a.Run(a.jitter(2*a.lease, 4*a.lease))
		a.partition(a.owner, a.successor)
		a.Run(a.jitter(2*a.lease, 4*a.lease))
		a.env.DiskFails = 0
		a.isolate(a.owner.i)
		a.third.restart(time.Millisecond)
		a.Run(a.jitter(0, a.lease))
		a.moveToSuccessor()
	}},
	{name: "a shorter lease after a restart", play: func(a *arena) {
		a.makeLeader(a.successor)
		a.owner.lease = 3 * a.lease
		a.owner.restart(time.Millisecond)
		a.awaitRestart(a.owner)
		a.Run(4 * a.lease)
		a.owner.lease = a.lease
		a.owner.restart(time.Millisecond)
		a.awaitRestart(a.owner)
		a.Run(a.jitter(a.lease/3, a.lease))
		a.isolate(a.owner.i)
		a.moveToSuccessor()
	}},
	{
		name: "addresses in other groups after a restart",
		env:  func(e *Env) { e.Document = makeDocument(e.Document.MaxHold, 2) },
		play: playSwapped,
	},
	{name: "a slewed clock before the log is replayed", env: longLease, play: playSlewBeforeReplay},
	{name: "the kernel rejects fence writes", env: func(e *Env) { e.FenceFails = 0.2 }, play: func(a *arena) {
		for range 6 {
			a.move("web", a.hosts[a.rng.IntN(3)])
			a.Run(a.jitter(0, 2*a.lease))
		}
	}},
	{name: "a voter set that was rolled back", env: func(e *Env) {
		e.Hosts = 4
		e.Founders = 4
	}, play: playRolledBack},
	{name: "two changes of the voter set", env: func(e *Env) {
		e.Hosts = 5
		e.Founders = 3
	}, play: playTwoChanges},
	{name: "a snapshot that comes late", env: longTrailingLog, play: playLateSnapshot},
	{name: "a log that is not replayed yet", env: longTrailingLog, play: playUnreplayed},
	{name: "two changes past the owner's log", env: func(e *Env) {
		e.Hosts = 5
		e.Founders = 3
	}, play: playPastTheLog},
}

// playRolledBack plays V5 of lease.md: the deposed leader has a voter set that no other node has,
// and the owner reaches only that node.
func playRolledBack(a *arena) {
	deposed := a.third
	fourth := a.randomFounderExcept(a.owner, a.successor, a.third)
	a.makeLeader(deposed)
	a.awaitVoterChangeAllowed(deposed)
	a.isolate(deposed.i)
	if _, err := a.raft.Demote(deposed.i, fourth.i); err != nil {
		return
	}
	a.campaign(a.successor.i, raftmodel.Forced)
	a.awaitVoterChangeAllowed(a.successor)
	a.healNetwork()
	a.split([]*host{deposed, a.owner}, []*host{a.successor, fourth})
	if _, err := a.raft.Remove(a.successor.i, deposed.i); err == nil {
		a.replicateAll(a.successor)
	}
	a.Run(a.jitter(10*time.Millisecond, 30*time.Millisecond))
	a.moveToSuccessor()
}

// playTwoChanges adds two voters, which then form a majority with the successor.
func playTwoChanges(a *arena) {
	a.makeLeader(a.successor)
	a.awaitVoterChangeAllowed(a.successor)
	a.partition(a.owner, a.successor)
	a.joinSpareHosts(2 * a.lease)
	a.split([]*host{a.owner, a.third}, []*host{a.successor, a.hosts[3], a.hosts[4]})
	a.moveToSuccessor()
}

// playPastTheLog is like playTwoChanges, but no Raft traffic reaches the owner, so its log has
// neither change however long they take.
func playPastTheLog(a *arena) {
	a.makeLeader(a.successor)
	a.blockRaft(a.owner)
	a.joinSpareHosts(60 * a.lease)
	a.split([]*host{a.owner, a.third}, []*host{a.successor, a.hosts[3], a.hosts[4]})
	a.moveToSuccessor()
}

// playLateAnswerAfterRelease delays the replies to an owner that releases its group, and at once
// requests it again.
func playLateAnswerAfterRelease(a *arena) {
	a.makeLeader(a.successor)
	a.runWithDelays(a.lease*4/5, a.jitter(a.lease/3, a.lease))
	a.owner.setCarrier(false)
	a.Run(a.jitter(2*time.Millisecond, 6*time.Millisecond))
	a.isolate(a.owner.i)
	a.owner.setCarrier(true)
	a.runUpTo(10 * time.Millisecond)
	a.moveToSuccessor()
}

// playLateAnswerAfterReboot delays the replies to an owner that reboots, and whose clock then reads
// about the same as before.
func playLateAnswerAfterReboot(a *arena) {
	a.makeLeader(a.successor)
	a.runWithDelays(a.lease*3/5, a.jitter(a.lease/2, a.lease))
	a.owner.setCarrier(false) // makes the owner send a release
	a.Run(a.jitter(2*time.Millisecond, 4*time.Millisecond))
	read := a.owner.clock()
	a.owner.reboot()
	back := a.jitter(0, 3*a.lease) - a.lease
	a.owner.clockOffset += read.Sub(a.owner.clock()) - back
	a.owner.noCarrier = [numLinks]bool{}
	a.owner.start()
	a.isolateAfterRestart(a.owner)
	a.moveToSuccessor()
}

// playLateSnapshot uses a late snapshot to roll the third voter back to before the successor was
// assigned, while the old owner is still sending renewals.
func playLateSnapshot(a *arena) {
	if !a.handOver() {
		return
	}
	snapshot := a.raft.Snapshot(a.third.i)
	_, applied := a.raft.InstallSnapshot(a.successor.i, a.raft.Term(a.successor.i), a.third.i, snapshot, true)
	a.handleApplied(a.third, applied)
	a.blockRaft(a.third)
	a.setDatagramsBlocked(a.owner, a.third, false)
	a.Run(2 * a.lease)
}

// playUnreplayed is like playLateSnapshot, but the voter restarts from the old snapshot, and
// catches up only after it could have confirmed the old owner.
func playUnreplayed(a *arena) {
	if !a.handOver() {
		return
	}
	a.third.restart(time.Millisecond)
	a.blockRaft(a.third)
	a.setDatagramsBlocked(a.owner, a.third, false)
	a.Run(a.jitter(5*a.lease/4, 2*a.lease))
	a.setStreamsBlocked(a.third, a.successor, false)
	a.Run(a.lease)
}

// handOver moves the group to the successor without the owner noticing. The voter that both use
// takes a snapshot first. handOver reports whether the successor then holds the group.
func (a *arena) handOver() bool {
	a.makeLeader(a.successor)
	a.raft.Compact(a.third.i)
	a.blockRaft(a.owner)
	a.partition(a.owner, a.successor)
	a.setDatagramsBlocked(a.owner, a.third, true) // otherwise the owner would learn of its successor
	a.moveToSuccessor()
	for range 100 {
		a.Run(a.lease / 20)
		if a.Holder(0) == a.successor {
			a.runUpTo(a.lease)
			return true
		}
	}
	return false
}

// playSwapped swaps the VIPs of two groups while their owner restarts. The owner adopts both VIPs
// but gets no confirmation. It releases one group, and is then isolated while it holds the other.
func playSwapped(a *arena) {
	a.makeLeader(a.successor)
	a.owner.kill()
	st := a.state(a.successor)
	_, _ = a.appendCommand(a.successor.i, fsm.Command{
		Replace: &fsm.Replace{Seen: st.Document.Revision, Document: makeDocument(st.Document.MaxHold, 1)},
	}) // cannot fail on the leader
	a.Run(a.jitter(10*time.Millisecond, 20*time.Millisecond))
	a.net.interceptor = &interceptor{}
	a.net.interceptor.addRule(actionDrop, "renewal", a.owner.node.Name, "*")
	a.owner.start()
	a.awaitRestart(a.owner)
	a.move("web", a.successor)
	a.Run(a.jitter(5*time.Millisecond, 40*time.Millisecond))
	a.isolate(a.owner.i)
	a.move("db", a.successor)
}

func longTrailingLog(e *Env) { e.Trailing = 100 }

// blockRaft blocks all streams to and from h. Datagrams still pass.
func (a *arena) blockRaft(h *host) {
	for _, o := range a.hosts {
		a.setStreamsBlocked(h, o, h != o)
	}
}

func (a *arena) setDatagramsBlocked(x, y *host, blocked bool) {
	a.net.datagramsBlocked[x.i][y.i] = blocked
	a.net.datagramsBlocked[y.i][x.i] = blocked
}

func (a *arena) setStreamsBlocked(x, y *host, blocked bool) {
	a.net.streamsBlocked[x.i][y.i] = blocked
	a.net.streamsBlocked[y.i][x.i] = blocked
}

// awaitVoterChangeAllowed waits until the leader l may change the voters.
func (a *arena) awaitVoterChangeAllowed(l *host) {
	for range 20 {
		if l.isRunning() && l.mayChangeVoters() {
			return
		}
		a.Run(a.lease)
	}
}

// split partitions two sets of hosts from each other.
func (a *arena) split(some, others []*host) {
	for _, x := range some {
		for _, y := range others {
			a.partition(x, y)
		}
	}
}

// joinSpareHosts asks the leader to add all hosts that are not founders, and waits until they are
// voters or the timeout expires.
func (a *arena) joinSpareHosts(timeout time.Duration) {
	for _, h := range a.hosts[a.env.Founders:] {
		a.block(a.owner.i, h.i)
		a.successor.post(core.JoinRequested{Node: h.node})
	}
	for end := a.now + timeout; a.now < end && a.raft.Configuration(a.successor.i).Voters.Len() < len(a.hosts); {
		a.Run(time.Millisecond)
	}
	a.tracef("voters: %b", a.raft.Configuration(a.successor.i).Voters)
}
