package groups

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file is this host's side of the leases: what this node asks for, the answers, and which groups it has let go.

// voters are told which groups this host has let go.
type voters interface {
	Release([]election.GroupRelease)
	// Void makes all questions void that were asked until now.
	Void()
}

// States returns what the renewal says about the groups: those that this node asks for, and those that it cannot hold.
func (h *Groups) States() []election.GroupState {
	if h.Enrolled { // nodes of earlier versions take no renewal of such a witness that names groups
		return nil
	}
	var out []election.GroupState
	if !h.Idle() { // otherwise there is seldom anything to say
		out = make([]election.GroupState, 0, len(h.byName))
	}
	for _, g := range h.all() {
		s := g.state()
		if s.Phase != election.PhaseIdle || s.Unfit != 0 || s.Adjust != 0 {
			out = append(out, s)
		}
		if dark, ok := h.heardDark(g); ok {
			out = append(out, dark)
		}
	}
	return out
}

// StateOf returns what the renewal says about a group, and CauseOf tells people why this host cannot hold it.
func (h *Groups) StateOf(name string) (s election.GroupState) {
	if g := h.byName[name]; g != nil {
		s = g.state()
	}
	return s
}

func (h *Groups) CauseOf(name string) (cause string) {
	if g := h.byName[name]; g != nil {
		cause = g.cause()
	}
	return cause
}

func (g *situation) state() election.GroupState {
	s := election.GroupState{Group: g.name, Epoch: g.epoch, Phase: election.PhaseIdle, Since: g.Since(g.since)}
	s.Unfit, s.Adjust = g.fitness()
	switch {
	case !g.asks(), g.phase == waiting && g.groups.isolated:
	case g.phase == active:
		s.Phase, s.Since = election.PhaseOpen, g.openFor()
	case g.yielded():
		s.Phase = election.PhaseYielded
	default:
		s.Phase = election.PhaseWaiting
	}
	return s
}

// WatchIsolation suspends the lease requests of the groups that are not open while this node receives
// from no majority, and releases those groups. If only the inbound direction has failed, the voters
// would otherwise keep granting leases that this node cannot use, and the next owner would have to
// wait for a second lease to expire.
func (h *Groups) WatchIsolation() {
	isolated := h.Hearing.Isolated(h.Now, h.Log.Last)
	if isolated == h.isolated {
		return
	}
	h.isolated = isolated
	h.AskSoon()
	if !isolated {
		h.WatchQuorum() // before a group reopens, so that its active hook runs only once
		return
	}
	for _, g := range h.all() {
		if nothingInstalled := g.phase == waiting && g.early.gen == 0; nothingInstalled {
			g.released()
		}
	}
}

// heardDark reports a group whose owner is heard, but has not had the group open for a lease.
func (h *Groups) heardDark(g *group) (election.GroupState, bool) {
	owner := g.assigned().Owner
	heard := h.Peer(owner).Groups[g.name]
	since := heard.Since + h.Since(heard.At)
	unheld := heard.Phase == election.PhaseWaiting || heard.Phase == election.PhaseIdle && heard.Unfit != 0
	if !unheld || heard.Epoch != g.epoch || since < h.Lease || !h.Hears(owner) {
		return election.GroupState{}, false
	}
	return election.GroupState{Group: g.name, Epoch: g.epoch, Phase: election.PhaseDark, Since: since}, true
}

// Answered takes the answer of a voter, which may be this node's own.
func (h *Groups) Answered(a election.Answer) {
	for _, ga := range a.Groups {
		if g := h.byName[ga.Group]; g != nil {
			if g.permit.matters(a, ga) || len(g.joining.at) > 0 {
				g.Touch()
			}
			g.permit.answered(a, ga)
		}
	}
}

// RepeatReleases sends each release again for one lease, with its own stamp. A datagram can be lost, and a voter that missed it
// would make others wait.
func (h *Groups) RepeatReleases() {
	for _, g := range h.all() {
		if g.permit.releasedAt != 0 && h.Now < g.permit.repeatUntil {
			h.freed = append(h.freed, &g.permit)
		}
	}
	h.tellFreed()
}

// tellFreed tells the voters which groups were let go.
func (h *Groups) tellFreed() {
	var all []election.GroupRelease
	for _, g := range h.freed {
		all = append(all, election.GroupRelease{Group: g.name, At: g.releaseStamp()})
	}
	h.freed = nil
	if len(all) > 0 && h.Past.MayRelease() {
		h.voters.Release(all)
	}
}

// HeardOpen notes that another node has the group open. So its addresses need no probe.
func (h *Groups) HeardOpen(s election.GroupState) {
	if g := h.byName[s.Group]; g != nil && s.HoldsAll() {
		g.resolved.free = true
	}
}

// HeardRelease makes this node ask again at once for the groups for which it waits, because the last answers still speak of the
// old owner.
func (h *Groups) HeardRelease(r election.Release) {
	for _, released := range r.Groups {
		if g := h.byName[released.Group]; g != nil && g.phase == waiting {
			h.AskSoon()
		}
	}
	h.each((*standing).present, func(g *group) { // an address that joins an open group may have been in another one
		if g.open() && g.proof != g.epoch {
			h.AskSoon()
		}
	})
}

// ToldUntil returns until when this node itself has to repeat the releases of the groups that it has let go since an instant.
func (h *Groups) ToldUntil(since election.Instant, repeats time.Duration) (until election.Instant) {
	for _, g := range h.byName {
		if at := g.permit.releasedAt; at >= since {
			until = max(until, min(g.permit.repeatUntil, at.Add(repeats)))
		}
	}
	return until
}

// HeardOfGroup takes what another node says about a group, as far as it matters before the next tick. If that node knows a newer
// epoch, this one stops holding the group without proof.
func (h *Groups) HeardOfGroup(s election.GroupState) {
	g := h.byName[s.Group]
	if g != nil && g.permit.unproven != 0 && s.Epoch > g.epoch && g.callStale() {
		g.Touch()
		g.Say(core.Warn, "another node knows a newer epoch of a group that is held without proof", "epoch", g.epoch, "newer", s.Epoch)
	}
}

// Proven reports whether everything that is open here has the confirmation of a majority. What an earlier process left open may
// have been held without it.
//
//quorate:rule held-on-over
func (h *Groups) Proven() bool {
	return h.Past.Swept && h.Past.MayRelease() && !h.Now.Before(h.unproven.Add(h.StatedGrace()))
}

// StatedGrace returns what this node tells the voters: how long after its deadline the last frame can leave. The slowest device
// with groups decides.
//
//quorate:rule queue-stated
func (h *Groups) StatedGrace() time.Duration {
	longest := election.GraceBPF
	for _, g := range h.roster.all() {
		if !g.permit.tooLong() {
			longest = max(longest, g.permit.queue.For)
		}
	}
	return h.graceFor(longest)
}

// graceFor returns the grace for a wait in the queues. The fence's own grace contains election.GraceBPF for that, and a longer
// wait replaces this part.
func (h *Groups) graceFor(wait time.Duration) time.Duration {
	return h.Grace + max(0, wait-election.GraceBPF)
}
