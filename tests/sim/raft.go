package sim

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// Raft timing, matching election/raftnode.
const (
	raftHeartbeat  = 100 * time.Millisecond
	minRaftTimeout = 500 * time.Millisecond
)

// raftTimeout returns the election timeout of Raft, which each host randomizes up to twice its value.
func (w *World) raftTimeout() time.Duration {
	if w.env.ExactElections {
		return raftnode.TimeoutForLease(w.env.Leases[0])
	}
	return minRaftTimeout
}

var (
	errNoLeader       = errors.New("no leader is known")
	errNoAnswer       = errors.New("no answer")
	errLeadershipLost = errors.New("the outcome is unknown: leadership was lost")
)

// raftHostState is the volatile Raft state of a host that raftmodel does not track.
type raftHostState struct {
	lastLeaderContact time.Duration           // when this follower last received from a leader
	electionTimeout   time.Duration           // time without a leader before the host campaigns
	acked             [maxHosts]time.Duration // on the leader: when each follower last replied
	notifiedLeader    raftmodel.Leader
	askedToLead       bool // the leader has requested the next campaign
	leaderNotified    bool
	waiting           []proposal
	applying          bool // a call to Apply is scheduled
	commit            uint64
	// The lease clock times that a leader passes to election.MayChangeVoters.
	setCommitted, termCommitted election.Instant
	voters                      election.VoterLog
}

// A proposal is a log entry whose outcome a caller is waiting for.
type proposal struct {
	pos    raftmodel.Position
	config bool // a configuration change, which completes on commit; a command completes on apply
	done   func(error)
}

func (w *World) initRaft(ids []fsm.InstanceID) {
	w.raft = raftmodel.New(ids...)
	w.raft.Trailing = w.env.Trailing
	w.raft.OnVoters = func(s int, log election.VoterLog) {
		h := w.hosts[s]
		if log.LastCommitted && (!h.raftState.voters.LastCommitted || log.Last.Index != h.raftState.voters.Last.Index) {
			h.raftState.setCommitted = h.clock()
		}
		h.raftState.voters = log
		h.post(core.VotersChanged{Log: log})
	}
}

// startRaft starts the Raft server and the heartbeat timer of a new process.
func (p *process) startRaft(left []core.InheritedAddr) raftmodel.Started {
	p.raftState = raftHostState{lastLeaderContact: p.w.now, electionTimeout: p.host.randomElectionTimeout()}
	s := p.w.raft.Start(p.i)
	p.raftState.voters = s.Voters
	p.afterIfAlive(p.w.jitter(0, raftHeartbeat), p.tickRaft)
	// A restarted leader tries to regain leadership.
	if p.wasLeader && core.RestartUnnoticed(left, p.clock()) {
		p.w.campaignSoon(p.host)
	}
	// The leader's next retry reaches the host.
	p.afterIfAlive(p.w.jitter(5*time.Millisecond, 50*time.Millisecond), func() {
		if l := p.w.leader(); l != nil && l != p.host {
			p.w.replicateSoon(l, p.host, false)
		}
	})
	return s
}

// randomElectionTimeout returns how long the host waits for a leader before its next campaign.
func (h *host) randomElectionTimeout() time.Duration {
	timeout := h.w.raftTimeout()
	if h.w.env.NoJitter { // stagger the hosts even without jitter
		return timeout + timeout*time.Duration(h.i)/6
	}
	return h.w.jitter(timeout, 2*timeout)
}

// stopRaft stops h's Raft server when its process exits, and fails its pending proposals.
func (w *World) stopRaft(h *host) {
	h.wasLeader = w.raft.IsUp(h.i) && w.raft.IsLeader(h.i)
	if w.raft.IsUp(h.i) {
		w.raft.Crash(h.i)
	}
	for _, p := range h.raftState.waiting {
		p.done(errNoAnswer)
	}
	h.raftState.waiting = nil
}

// resumeRaft reports the current leader to a thawed process and resumes applying committed entries.
func (w *World) resumeRaft(h *host) {
	if h.agent != nil {
		h.notifyLeader()
		w.applySoon(h)
	}
}

// tickRaft runs once per heartbeat interval. A leader sends heartbeats, and a follower campaigns if
// its election timeout has expired.
func (p *process) tickRaft() {
	if !p.alive {
		return
	}
	if !p.frozen && p.agent != nil {
		p.runRaftTick()
	}
	p.w.after(p.w.jitter(raftHeartbeat*9/10, raftHeartbeat*11/10), p.tickRaft)
}

func (h *host) runRaftTick() {
	w := h.w
	switch {
	case w.raft.IsLeader(h.i):
		if !h.hasQuorumContact() && !h.isRaftBlocked() {
			w.raft.ExpireTimeout(h.i)
			h.raftState.lastLeaderContact = w.now
			h.resolveProposals()
			h.notifyLeader()
			return
		}
		for _, o := range w.hosts {
			if o != h {
				w.replicateSoon(h, o, false)
			}
		}
		w.maybeCompact(h)
	case h.isRaftBlocked():
	case w.now-h.raftState.lastLeaderContact > h.raftState.electionTimeout:
		w.raft.ExpireTimeout(h.i)
		h.notifyLeader()
		w.campaign(h.i, raftmodel.Ordinary)
		h.raftState.lastLeaderContact = w.now
		h.raftState.electionTimeout = h.randomElectionTimeout()
	default:
		w.maybeCompact(h)
	}
}

func (h *host) hasQuorumContact() bool {
	n := 0
	voters := h.w.raft.Configuration(h.i).Voters
	for i := range h.w.hosts {
		if voters.Has(i) && (i == h.i || h.w.now-h.raftState.acked[i] < h.w.raftTimeout()) {
			n++
		}
	}
	return n > voters.Len()/2
}

func (w *World) maybeCompact(h *host) {
	if w.chance(w.env.Snapshots) && w.raft.Compact(h.i) {
		w.tracef("n%d snapshot", h.i+1)
	}
}

// raftReachable reports whether a Raft message gets from one host to another and both are running.
func (w *World) raftReachable(from, to int) bool {
	return w.passesStreams(from, to) && w.hosts[to].isRunning() && w.hosts[from].isRunning()
}

// sendRaftRequest reports whether a host has a working Raft connection to another, apart from the
// faults that raftReachable covers.
func (w *World) sendRaftRequest(from, to *host) bool {
	isAllowed := w.mayDialRaft(from, to) && from.mayUseRaftWith(to) && to.mayUseRaftWith(from)
	return isAllowed && w.useConnection(from, to)
}

// campaignSoon starts a forced election on h after the time that such a request takes.
func (w *World) campaignSoon(h *host) {
	h.afterIfAlive(w.jitter(8*time.Millisecond, 20*time.Millisecond), func() { w.campaign(h.i, raftmodel.Forced) })
}

// campaign makes host i run for leader, and reports whether it won.
func (w *World) campaign(i int, mode raftmodel.Campaign) bool {
	h := w.hosts[i]
	isHandover := h.raftState.askedToLead
	h.raftState.askedToLead = false
	if !h.isRunning() || w.raft.IsLeader(i) || w.nonCandidates.Has(i) {
		return false
	}
	if w.env.ExactElections && h.isSharedWitness() || !h.tryRaftWrite() {
		return false
	}
	won := w.raft.Elect(i, mode, func(from, to int) bool {
		if from == i && !w.sendRaftRequest(h, w.hosts[to]) {
			return false
		}
		return w.raftReachable(from, to) && w.hosts[to].tryRaftWrite()
	})
	for _, o := range w.hosts { // voters may have moved to a new term
		if o.agent != nil {
			o.resolveProposals()
			o.notifyLeader()
		}
		if won && w.env.ExactElections && w.raft.Term(o.i) == w.raft.Term(i) { // a vote restarts the timer
			o.raftState.lastLeaderContact = w.now
		}
	}
	if !won {
		w.fetchBacklogSoon(h, mode)
		return false
	}
	w.monitor.elections++
	if isHandover {
		w.monitor.handovers++
	}
	w.tracef("n%d leads term %d", i+1, w.raft.Term(i))
	for o := range h.raftState.acked {
		h.raftState.acked[o] = w.now
	}
	h.raftState.termCommitted = 0
	h.notifyLeader()
	// Cannot fail on a new leader.
	_, _ = w.appendCommand(i, fsm.Command{Lead: &fsm.Lead{Node: h.node.ID}})
	return true
}

// notifyLeader tells the agent about the leader known to its Raft server, if that has changed.
func (h *host) notifyLeader() {
	if h.agent == nil {
		return
	}
	l := h.knownLeader()
	if h.raftState.leaderNotified && l == h.raftState.notifiedLeader {
		return
	}
	h.raftState.notifiedLeader = l
	h.raftState.leaderNotified = true
	ev := core.LeaderChanged{Self: l.Self, Term: l.Term}
	if l.Server >= 0 {
		ev.ID = h.w.raft.ID(l.Server)
	}
	h.post(ev)
	if h.w.env.WitnessBacklog && !h.isSharedWitness() { // a follower with a leader does not ask
		h.post(core.WitnessBacklogChanged{Complete: ev.Self || ev.ID.IsZero()})
	}
}

// appendCommand appends cmd to the log of the leader l and starts replicating it.
func (w *World) appendCommand(l int, cmd fsm.Command) (raftmodel.Position, error) {
	if w.raft.IsLeader(l) && !w.hosts[l].tryRaftWrite() {
		return raftmodel.Position{}, errTimeout
	}
	pos, err := w.raft.Append(l, cmd)
	if err == nil {
		w.replicateAll(w.hosts[l])
	}
	return pos, err
}

// replicateAll schedules replication of the leader's log to all other hosts.
func (w *World) replicateAll(l *host) {
	for _, o := range w.hosts {
		if o != l {
			w.replicateSoon(l, o, true)
		}
	}
	w.propagateCommit(l)
}

// replicateSoon schedules a call of replicate after a network delay, plus an fsync if the message
// carries entries.
func (w *World) replicateSoon(l, f *host, entries bool) {
	delay := w.jitter(200*time.Microsecond, time.Millisecond) + l.connectionDelay(f)
	if entries {
		delay += w.fsyncLatency()
	}
	p := l.process
	w.after(delay, func() {
		if p.alive {
			w.replicate(l, f)
		}
	})
}

// replicate performs one AppendEntries exchange between the leader l and the follower f.
func (w *World) replicate(l, f *host) {
	if !w.raftReachable(l.i, f.i) || !w.raft.IsLeader(l.i) || !w.sendRaftRequest(l, f) {
		return
	}
	if w.isFollowerBlocked(l, f) {
		w.sendBareHeartbeat(l, f)
		return
	}
	upTo := uint64(0)
	if w.chance(w.env.Lag) {
		upTo = w.raft.CommitIndex(f.i) + uint64(w.rng.IntN(4))
	}
	answered := w.passesStreams(f.i, l.i) && !l.isRaftBlocked()
	term := w.raft.Term(l.i)
	sent := w.raft.Replicate(l.i, f.i, upTo, answered)
	switch sent {
	case raftmodel.Accepted:
		f.raftState.lastLeaderContact = w.now
	case raftmodel.NeedsSnapshot:
		f.raftState.lastLeaderContact = w.now
		w.sendSnapshot(l, f, term)
	}
	if answered && (sent == raftmodel.Accepted || sent == raftmodel.NeedsSnapshot) {
		l.raftState.acked[f.i] = w.now
	}
	f.resolveProposals()
	f.notifyLeader()
	l.notifyLeader()
	w.applySoon(f)
	w.propagateCommit(l)
}

// propagateCommit applies newly committed entries on the leader, and immediately sends the new
// commit index to the followers.
func (w *World) propagateCommit(l *host) {
	l.resolveProposals()
	commit := w.raft.CommitIndex(l.i)
	if commit == l.raftState.commit || !w.raft.IsLeader(l.i) {
		return
	}
	l.raftState.commit = commit
	w.applySoon(l)
	for _, o := range w.hosts {
		if o != l {
			w.replicateSoon(l, o, false)
		}
	}
}

// sendSnapshot sends the leader's snapshot to a follower that cannot catch up from the log. A
// duplicate may arrive later.
func (w *World) sendSnapshot(l, f *host, term uint64) {
	snap := w.raft.Snapshot(l.i)
	if snap == nil {
		return
	}
	install := func() {
		if !w.raftReachable(l.i, f.i) {
			return
		}
		_, applied := w.raft.InstallSnapshot(l.i, term, f.i, snap, w.passesStreams(f.i, l.i))
		if len(applied) > 0 {
			w.tracef("n%d installs the snapshot of n%d, index %d", f.i+1, l.i+1, applied[0].State.Index)
		}
		w.handleApplied(f, applied)
		f.notifyLeader()
		l.notifyLeader()
	}
	w.after(w.jitter(time.Millisecond, 10*time.Millisecond), install)
	if w.chance(w.env.StaleSnapshots) {
		w.after(w.jitter(10*time.Millisecond, 1500*time.Millisecond), install)
	}
}

// applySoon schedules h to apply the entries that it knows to be committed.
func (w *World) applySoon(h *host) {
	if h.raftState.applying || !h.isRunning() || w.raft.Pending(h.i) == 0 {
		return
	}
	h.raftState.applying = true
	delay := w.jitter(20*time.Microsecond, 300*time.Microsecond)
	if w.chance(w.env.Lag) {
		delay = w.jitter(0, 400*time.Millisecond)
	}
	h.afterIfAlive(delay, func() {
		h.raftState.applying = false
		if !h.isRunning() {
			return
		}
		n := -1
		if w.chance(w.env.Lag) {
			n = 1
		}
		all, err := w.raft.Apply(h.i, n)
		w.handleApplied(h, all)
		if err != nil { // hashicorp/raft panics in this case
			w.tracef("n%d crashes while applying its log: %v", h.i+1, err)
			h.restart(10 * time.Millisecond)
			return
		}
		h.resolveProposals()
		h.stopIfOutdated()
		w.applySoon(h)
	})
}

// handleApplied checks the applied entries, posts the new states to the agent, and completes the
// matching proposals.
func (w *World) handleApplied(h *host, all []raftmodel.Applied) {
	for _, a := range all {
		w.checkEpochs(h, a)
		w.services.onApplied(a.State)
		if w.placement != nil {
			w.placement.checkApplied(h, a)
		}
		if h.raftState.termCommitted == 0 && w.raft.IsLeader(h.i) && a.State.Term == w.raft.Term(h.i) {
			h.raftState.termCommitted = h.clock()
		}
		h.post(core.Applied{State: a.State})
		for i, p := range h.raftState.waiting {
			if !p.config && p.pos == a.Position {
				h.raftState.waiting = append(h.raftState.waiting[:i:i], h.raftState.waiting[i+1:]...)
				p.done(a.Err)
				break
			}
		}
	}
}

// resolveProposals completes pending configuration changes that are committed, and fails all
// pending proposals if leadership was lost.
func (h *host) resolveProposals() {
	kept := h.raftState.waiting[:0]
	for _, p := range h.raftState.waiting {
		switch h.w.raft.Outcome(h.i, p.pos) {
		case raftmodel.Unknown:
			p.done(errLeadershipLost)
		case raftmodel.Done:
			if p.config {
				p.done(nil)
				continue
			}
			kept = append(kept, p)
		default:
			kept = append(kept, p)
		}
	}
	h.raftState.waiting = kept
}

// propose forwards cmd to the leader known to the host, and calls done when the reply arrives.
func (w *World) propose(from *host, cmd fsm.Command, done func(error)) {
	l := w.raft.Leader(from.i)
	if l.Server < 0 {
		done(errNoLeader)
		return
	}
	lead := w.hosts[l.Server]
	there := time.Duration(0)
	back := time.Duration(0)
	if lead != from {
		there = w.jitter(100*time.Microsecond, time.Millisecond) + from.connectionDelay(lead)
		back = w.jitter(100*time.Microsecond, time.Millisecond)
	}
	w.after(there, func() {
		if !w.raftReachable(from.i, lead.i) || !w.useConnection(from, lead) {
			w.after(50*time.Millisecond, func() { done(errNoAnswer) })
			return
		}
		pos, err := w.appendCommand(lead.i, cmd)
		if err != nil {
			w.after(back, func() { done(err) })
			return
		}
		lead.raftState.waiting = append(lead.raftState.waiting, proposal{pos: pos, done: func(err error) {
			w.after(back, func() {
				if w.passesStreams(lead.i, from.i) {
					done(err)
				}
			})
		}})
		w.propagateCommit(lead)
	})
}

// changeMembership performs a membership change on this node, which must be the leader, and waits
// for the outcome.
func (p raftPort) changeMembership(ctx context.Context, node fsm.Node, do membershipChange) error {
	return p.await(ctx, func(done func(error)) {
		other := p.w.hostByID(node.ID)
		if other == nil {
			done(errNoAnswer)
			return
		}
		pos, err := do(p.i, other.i)
		if errors.Is(err, raftmodel.ErrNoChange) {
			err = nil
			done(nil)
			return
		}
		if err != nil {
			done(err)
			return
		}
		p.w.tracef("n%d changes the members: %v", p.i+1, p.w.raft.Configuration(p.i))
		p.raftState.waiting = append(p.raftState.waiting, proposal{pos: pos, config: true, done: done})
		p.w.replicateAll(p.host)
	})
}

func (w *World) hostByID(id fsm.InstanceID) *host {
	for _, h := range w.hosts {
		if h.node.ID == id {
			return h
		}
	}
	return nil
}
