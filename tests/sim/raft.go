package sim

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// The times of Raft, as election/raftnode has them.
const (
	raftHeartbeat = 100 * time.Millisecond
	raftTimeout   = 500 * time.Millisecond // and up to twice that
)

var (
	errNoLeader       = errors.New("no leader is known")
	errNoAnswer       = errors.New("no answer")
	errLeadershipLost = errors.New("the outcome is unknown: the leader lost its place")
)

// A raftSide is what a host's Raft keeps besides its log.
type raftHostState struct {
	lastLeaderContact time.Duration           // when a leader was heard, as a follower
	electionTimeout   time.Duration           // until it stands for election
	acked             [maxHosts]time.Duration // as the leader: when a follower answered
	notifiedLeader    raftmodel.Leader
	leaderNotified    bool
	waiting           []proposal
	applying          bool // an applying is under way
	commit            uint64
	// What MayChangeVoters asks of a leader, by its own clock.
	setCommitted, termCommitted election.Instant
	voters                      election.VoterLog
}

// A proposal is an entry whose outcome somebody waits for.
type proposal struct {
	pos    raftmodel.Position
	config bool // over when committed; a command is over when applied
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

// startRaft opens the log of a process.
func (p *process) startRaft(left []core.InheritedAddr) raftmodel.Started {
	p.raftState = raftHostState{lastLeaderContact: p.w.now, electionTimeout: p.host.randomElectionTimeout()}
	s := p.w.raft.Start(p.i)
	p.raftState.voters = s.Voters
	p.afterIfAlive(p.w.jitter(0, raftHeartbeat), p.tickRaft)
	if p.wasLeader && core.RestartUnnoticed(left, p.clock()) { // who led asks for its place
		p.w.campaignSoon(p.host)
	}
	p.afterIfAlive(p.w.jitter(5*time.Millisecond, 50*time.Millisecond), func() { // who leads is trying to reach it
		if l := p.w.leader(); l != nil && l != p.host {
			p.w.replicateSoon(l, p.host, false)
		}
	})
	return s
}

// patience is how long a host waits for a leader, this time.
func (h *host) randomElectionTimeout() time.Duration {
	if h.w.env.NoJitter { // still, not all at once
		return raftTimeout + raftTimeout*time.Duration(h.i)/6
	}
	return h.w.jitter(raftTimeout, 2*raftTimeout)
}

// closeRaft ends it, with the process.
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

// raftThawed: what is committed can be applied again.
func (w *World) resumeRaft(h *host) {
	if h.agent != nil {
		h.notifyLeader()
		w.applySoon(h)
	}
}

// tickRaft sends the leader's heartbeats, and has a follower stand that hears none.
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
		if !h.hasQuorumContact() {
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
	case w.now-h.raftState.lastLeaderContact > h.raftState.electionTimeout:
		w.raft.ExpireTimeout(h.i)
		h.notifyLeader()
		w.campaign(h.i, raftmodel.Ordinary)
		h.raftState.lastLeaderContact, h.raftState.electionTimeout = w.now, h.randomElectionTimeout()
	default:
		w.maybeCompact(h)
	}
}

func (h *host) hasQuorumContact() bool {
	n, voters := 0, h.w.raft.Configuration(h.i).Voters
	for i := range h.w.hosts {
		if voters.Has(i) && (i == h.i || h.w.now-h.raftState.acked[i] < raftTimeout) {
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

// responds reports whether a host's Raft answers another's.
func (w *World) raftReachable(from, to int) bool {
	return w.passesStreams(from, to) && w.hosts[to].isRunning() && w.hosts[from].isRunning()
}

// campaignSoon is a campaign by request, with the time that one takes.
func (w *World) campaignSoon(h *host) {
	h.afterIfAlive(w.jitter(8*time.Millisecond, 20*time.Millisecond), func() { w.campaign(h.i, raftmodel.Forced) })
}

// campaign has a host stand for election.
func (w *World) campaign(i int, mode raftmodel.Campaign) bool {
	h := w.hosts[i]
	if !h.isRunning() || w.raft.IsLeader(i) {
		return false
	}
	won := w.raft.Elect(i, mode, w.raftReachable)
	for _, o := range w.hosts { // those who voted have a new term
		if o.agent != nil {
			o.resolveProposals()
			o.notifyLeader()
		}
	}
	if !won {
		return false
	}
	w.tracef("n%d leads term %d", i+1, w.raft.Term(i))
	for o := range h.raftState.acked {
		h.raftState.acked[o] = w.now
	}
	h.raftState.termCommitted = 0
	h.notifyLeader()
	_, _ = w.appendCommand(i, fsm.Command{Lead: &fsm.Lead{Node: h.node.ID}}) // it leads, so it can
	return true
}

// tellLeader tells the agent whom Raft takes for the leader, if that changed.
func (h *host) notifyLeader() {
	if h.agent == nil {
		return
	}
	l := h.w.raft.Leader(h.i)
	if h.raftState.leaderNotified && l == h.raftState.notifiedLeader {
		return
	}
	h.raftState.notifiedLeader, h.raftState.leaderNotified = l, true
	ev := core.LeaderChanged{Self: l.Self, Term: l.Term}
	if l.Server >= 0 {
		ev.ID = h.w.raft.ID(l.Server)
	}
	h.post(ev)
}

// append has a leader take a command into its log and send it.
func (w *World) appendCommand(l int, cmd fsm.Command) (raftmodel.Position, error) {
	pos, err := w.raft.Append(l, cmd)
	if err == nil {
		w.replicateAll(w.hosts[l])
	}
	return pos, err
}

// spread sends what the leader's log has to everybody.
func (w *World) replicateAll(l *host) {
	for _, o := range w.hosts {
		if o != l {
			w.replicateSoon(l, o, true)
		}
	}
	w.propagateCommit(l)
}

// replicateSoon has an exchange take place after the time that it takes.
func (w *World) replicateSoon(l, f *host, entries bool) {
	delay := w.jitter(200*time.Microsecond, time.Millisecond)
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

// replicate is one exchange between a leader and a follower.
func (w *World) replicate(l, f *host) {
	if !w.raftReachable(l.i, f.i) || !w.raft.IsLeader(l.i) {
		return
	}
	upTo := uint64(0)
	if w.chance(w.env.Lag) {
		upTo = w.raft.CommitIndex(f.i) + uint64(w.rng.IntN(4))
	}
	answered := w.passesStreams(f.i, l.i)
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

// advance has a leader make use of what was committed: it applies it, and tells the
// others at once.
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

// sendSnapshot brings a follower up that the log alone cannot. The message can come
// a second time, later.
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
			w.tracef("n%d takes n%d's snapshot, index %d", f.i+1, l.i+1, applied[0].State.Index)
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

// applySoon has a server apply what it knows to be committed.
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
		if err != nil { // the library panics there
			w.tracef("n%d falls over its log: %v", h.i+1, err)
			h.restart(10 * time.Millisecond)
			return
		}
		h.resolveProposals()
		w.applySoon(h)
	})
}

// applied hands the agent what its state machine did, and answers the proposers.
func (w *World) handleApplied(h *host, all []raftmodel.Applied) {
	for _, a := range all {
		w.checkEpochs(h, a)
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

// settle answers those who wait for entries that are decided.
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

// propose takes a command to the leader that the host knows, and its answer back.
func (w *World) propose(from *host, cmd fsm.Command, done func(error)) {
	l := w.raft.Leader(from.i)
	if l.Server < 0 {
		done(errNoLeader)
		return
	}
	lead := w.hosts[l.Server]
	there, back := time.Duration(0), time.Duration(0)
	if lead != from {
		there, back = w.jitter(100*time.Microsecond, time.Millisecond), w.jitter(100*time.Microsecond, time.Millisecond)
	}
	w.after(there, func() {
		if !w.raftReachable(from.i, lead.i) {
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

// change makes a change of the members on this node, which leads.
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
