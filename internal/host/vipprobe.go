package host

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/hello"
)

// Standby nodes probe a group's VIPs on the LAN as a client would, and report the unanswered ones
// to each other in their hellos (periodic broadcasts on the LAN). A result is meaningful only if
// the probing node and the owner reach each other on that LAN. It is purely diagnostic and never
// affects ownership.

const (
	// vipProbeInterval is the time between two rounds of probes. vipReprobeInterval applies instead
	// while a VIP does not reply.
	vipProbeInterval, vipReprobeInterval = 5 * time.Second, time.Second
	// maxVIPProbesPerRound is how many VIPs are probed in a round, in addition to those that did
	// not reply. The rest wait for later rounds.
	maxVIPProbesPerRound = 8
	// unansweredThreshold is the number of consecutive failed probes after which a VIP is reported.
	// It keeps a failover or a busy host from raising a false alarm.
	unansweredThreshold = 3
)

// A probeTarget is a VIP together with the current owner assignment (epoch) of its group. A change
// of owner yields a new target, which resets the failure count.
type probeTarget struct {
	addr  netip.Addr
	epoch uint64
	owner hello.Tag
}

// ProbeRemoteVIPs returns a task that periodically probes the VIPs served by other nodes, until its
// context is cancelled.
func (l *LAN) ProbeRemoteVIPs(status func(context.Context) (nodestatus.Status, error)) func(context.Context) error {
	return func(ctx context.Context) error {
		failures := map[probeTarget]int{} // consecutive failed probes
		for round, pause := 0, vipProbeInterval; syncx.Sleep(ctx, pause); round++ {
			st, err := status(ctx)
			if h := l.hellos.Load(); err == nil && h != nil {
				failures = h.probeVIPs(ctx, st, failures, round)
			}
			pause = syncx.AlignedDelay(vipProbeInterval)
			if len(failures) > 0 {
				pause = vipReprobeInterval
			}
		}
		return nil
	}
}

// probeVIPs runs one round of probes and returns the number of consecutive failures for each VIP
// that did not reply. Those VIPs are probed again in every round.
func (h *helloRunner) probeVIPs(ctx context.Context, st nodestatus.Status, prevFailures map[probeTarget]int, round int) map[probeTarget]int {
	var targets []probeTarget
	tags, failures := helloTagsByNode(st), map[probeTarget]int{}
	for _, v := range st.VIPs {
		if v.Owner == st.Node || !v.Open || v.Announce != "" {
			continue
		}
		for _, text := range v.Addresses {
			if p, err := netip.ParsePrefix(text); err == nil {
				targets = append(targets, probeTarget{p.Addr(), v.Epoch, tags[v.Owner]})
			}
		}
	}
	for i, q := range targets {
		if prevFailures[q] == 0 && (i+round*maxVIPProbesPerRound)%len(targets) >= maxVIPProbesPerRound {
			continue
		}
		if link := h.linkSharedWithOwner(q); link != "" {
			if _, _, found, err := h.lan.kernel.Probe(ctx, link, []netip.Addr{q.addr}, 1, 0, hello.AnswerWithin); !found && err == nil {
				failures[q] = prevFailures[q] + 1
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.ports {
		p.Silent = nil
		for q, count := range failures {
			if count >= unansweredThreshold && p.carriesVIP(q.addr) {
				p.Silent = append(p.Silent, q.addr)
			}
		}
	}
	return failures
}

// carriesVIP reports whether the VIP belongs on this interface.
func (p *helloPort) carriesVIP(a netip.Addr) bool {
	return slices.ContainsFunc(p.Networks, func(n netip.Prefix) bool { return n.Addr() == a })
}

// linkSharedWithOwner returns the interface of the target's VIP if this host and the VIP's owner
// receive each other's hello broadcasts on it, and "" otherwise.
func (h *helloRunner) linkSharedWithOwner(target probeTarget) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for link, p := range h.ports {
		if p.carriesVIP(target.addr) && p.Pairs(target.owner, h.lan.now()) {
			return link
		}
	}
	return ""
}

func helloTagsByNode(st nodestatus.Status) map[string]hello.Tag {
	out := map[string]hello.Tag{}
	for _, m := range st.Members {
		if id, err := fsm.ParseInstanceID(m.Instance); err == nil {
			out[m.Name] = hello.TagOf(id)
		}
	}
	return out
}

// AnnotateStatus adds to each group in st the nodes whose probes of its VIPs go unanswered.
func (l *LAN) AnnotateStatus(st *nodestatus.Status) {
	if l == nil {
		return
	}
	h := l.hellos.Load()
	if h == nil {
		return
	}
	missing, tags := map[netip.Addr][]hello.Tag{}, helloTagsByNode(*st)
	h.mu.Lock()
	for _, p := range h.ports {
		for a, by := range p.Misses(l.now()) {
			missing[a] = append(missing[a], by...)
		}
		for _, a := range p.Silent {
			missing[a] = append(missing[a], tags[st.Node])
		}
	}
	h.mu.Unlock()
	if len(missing) == 0 {
		return
	}
	for i := range st.VIPs {
		v := &st.VIPs[i]
		for _, text := range v.Addresses {
			p, _ := netip.ParsePrefix(text)
			for _, m := range st.Members {
				if slices.Contains(missing[p.Addr()], tags[m.Name]) && !slices.Contains(v.Unanswered, m.Name) {
					v.Unanswered = append(v.Unanswered, m.Name)
				}
			}
		}
	}
}
