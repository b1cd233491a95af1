package sim

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// A safetyMonitor is an omniscient observer of all kernels and network links in true time. It
// collects violations, misses, outages and the trace.
type safetyMonitor struct {
	tracing    bool // record a trace
	brief      bool // omit repetitive lines from the trace
	trace      []string
	violations []string
	firstMiss  string          // with its time, or empty
	missed     map[string]bool // the messages of all misses
	claims     int             // number of announcements and adverts that left a host
	elections  int             // number of elections that were won
	handovers  int             // how many of those the previous leader had requested
	inherited  int             // number of VIPs that a process inherited from its previous run
	// For the first VIP only: the true time until which it is served if nothing changes, and the
	// duration of each outage so far.
	servedUntil time.Duration
	outages     []time.Duration
	// takeovers holds the outage that each assignment of the group "web" ended, by epoch.
	takeovers   map[uint64]time.Duration
	newestState *fsm.State // the state with the highest index that any host has applied
}

func (w *World) tracef(format string, args ...any) {
	if w.monitor.tracing {
		w.monitor.trace = append(w.monitor.trace, w.timestamp()+fmt.Sprintf(format, args...))
	}
}

// timestamp formats the current true time in milliseconds. A brief trace rounds it.
func (w *World) timestamp() string {
	if w.monitor.brief {
		return fmt.Sprintf("%6d ", w.now.Round(time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%10.3f ", float64(w.now)/float64(time.Millisecond))
}

// traceVerbosef is like tracef, but the line is omitted from a brief trace.
func (w *World) traceVerbosef(format string, args ...any) {
	if !w.monitor.brief {
		w.tracef(format, args...)
	}
}

// traceFence traces a write to the fence. A brief trace omits extensions of an open fence.
func (w *World) traceFence(h *host, addr netip.Addr, until election.Instant) {
	before := h.fence[w.addrIndex(addr)].deadline
	switch {
	case !w.monitor.tracing:
	case until == 0:
		w.tracef("n%d fence of %s closed", h.i+1, addr)
	case !w.monitor.brief || !h.clock().Before(before):
		w.tracef("n%d fence of %s open for %v", h.i+1, addr, until.Sub(h.clock()).Round(time.Millisecond))
	}
}

// violatef records a violation of safety or of another property that every run must have, unless one
// with the same message is already recorded.
func (w *World) violatef(format string, args ...any) {
	msg := fmt.Sprintf(format, args...)
	if slices.ContainsFunc(w.monitor.violations,
		func(v string) bool { return v[len(v)-min(len(v), len(msg)):] == msg }) {
		return
	}
	w.monitor.violations = append(w.monitor.violations, fmt.Sprintf("%v: %s", w.now, msg))
	w.tracef("VIOLATION %s", msg)
}

// checkExclusion checks that no other host can answer for VIP a if h can. It must be called after
// every change that may let h answer. That is sufficient, because the passage of time only closes
// fences.
func (w *World) checkExclusion(h *host, a int) {
	if !h.canAnswer(a) {
		w.trackOutages(a)
		return
	}
	if h.hasAddress(a) && !h.lifetimeFence && !h.fence[a].set {
		w.violatef("n%d has %s configured without a fence entry, want the entry written first", h.i+1, zonedAddrs[a])
	}
	for _, o := range w.hosts {
		if o != h && o.canAnswer(a) && !w.allowsDualOwners(a, h, o) {
			w.violatef("split brain: n%d and n%d can both send from %s, want at most one host",
				min(h.i, o.i)+1, max(h.i, o.i)+1, zonedAddrs[a])
		}
	}
	w.trackOutages(a)
}

// onAddressRemoved must be called after VIP a has been removed from h.
func (w *World) onAddressRemoved(h *host, a int) { w.trackOutages(a) }

// trackOutages updates the outage record if a is the first VIP.
func (w *World) trackOutages(a int) {
	if a != 0 {
		return
	}
	v := &w.monitor
	h := w.Holder(0)
	if h == nil {
		v.servedUntil = min(v.servedUntil, w.now)
		return
	}
	if v.servedUntil > 0 && v.servedUntil < w.now {
		v.outages = append(v.outages, w.now-v.servedUntil)
		epoch := h.epochs["web"]
		if _, seen := v.takeovers[epoch]; !seen && w.state(h).Assignments["web"].Owner == h.node.ID {
			v.takeovers[epoch] = w.now - v.servedUntil
		}
	}
	v.servedUntil = h.expiresAt[0]
	if !h.lifetimeFence {
		v.servedUntil = min(v.servedUntil, w.now+max(h.timeUntilFenceClock(h.fence[0].until), 1))
	}
}

// Holder returns the host that legitimately serves VIP a, or nil.
func (w *World) Holder(a int) *host {
	for _, h := range w.hosts {
		if h.holds(a) {
			return h
		}
	}
	return nil
}

// checkEpochs checks that a group's epoch never decreases within one run of a process, except when
// a late snapshot is restored.
func (w *World) checkEpochs(h *host, applied raftmodel.Applied) {
	if newest := w.monitor.newestState; newest == nil || applied.State.Index > newest.Index {
		w.monitor.newestState = applied.State
		w.decisions.Committed(w.now, applied.State)
	}
	for _, g := range applied.State.Document.Groups {
		e := applied.State.Assignments[g.Name].Epoch
		if e < h.epochs[g.Name] && e != 0 && !applied.Restored {
			w.violatef("on n%d the epoch of group %s decreased from %d to %d, want it never to decrease",
				h.i+1, g.Name, h.epochs[g.Name], e)
		}
		h.epochs[g.Name] = e
	}
}

// unsettledReason describes how the cluster differs from its desired state, in which each
// configured VIP has exactly one holder and no stale addresses or fence entries remain. It returns
// the empty string if the cluster has settled.
func (w *World) unsettledReason() string {
	l := w.leader()
	if l == nil {
		return "there is no leader"
	}
	if left := w.removedVoter(l); left != nil {
		return fmt.Sprintf("n%d was removed but is still a voter", left.i+1)
	}
	doc := w.state(l).Document
	for a, p := range Addresses {
		wanted := slices.Contains(doc.Addrs(), p.Addr())
		holders := 0
		for _, h := range w.hosts {
			switch {
			case h.holds(a):
				holders++
			case h.hasAddress(a) || h.fence[a].set:
				return fmt.Sprintf("n%d has a stale address or fence entry for %s", h.i+1, p.Addr())
			}
		}
		if wanted && holders != 1 || !wanted && holders != 0 {
			return fmt.Sprintf("%s has %d holders (in the configuration: %v), want 1 if it is configured and 0 otherwise",
				p.Addr(), holders, wanted)
		}
	}
	return w.services.unsettledReason(w.state(l))
}

// A logHandler is a slog.Handler that writes the agent's log to the trace.
type logHandler struct {
	w    *World
	host int
}

// Enabled reports whether tracing is on and level is at least Info.
func (l logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return l.w.monitor.tracing && level >= slog.LevelInfo
}

// Handle adds the record to the trace.
func (l logHandler) Handle(_ context.Context, r slog.Record) error {
	line := fmt.Sprintf("n%d %s", l.host+1, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		if a.Value.Kind() == slog.KindDuration {
			a.Value = slog.DurationValue(a.Value.Duration().Round(time.Millisecond))
		}
		line += " " + a.String()
		return true
	})
	l.w.tracef("%s", line)
	return nil
}

// WithAttrs is not used by the agent.
func (l logHandler) WithAttrs([]slog.Attr) slog.Handler { return l }

// WithGroup is not used by the agent.
func (l logHandler) WithGroup(string) slog.Handler { return l }
