package host

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/hello"
)

// The other nodes ask the LAN for the addresses of a group, as clients do, and tell each other by their hellos which of them do not answer. That
// means something only between two nodes that hear each other there. It never decides who owns a group.

const (
	// askEvery is the time between two turns, and askSoon that while an address is silent.
	vipProbeInterval, vipReprobeInterval = 5 * time.Second, time.Second
	// askedAtOnce is how many addresses are asked in a turn. More have to wait for theirs.
	maxVIPProbesPerRound = 8
	// silentTurns is in how many turns one after the other an address must be silent, so that a takeover or a busy host is no alarm.
	unansweredThreshold = 3
)

// A question is for an address by one epoch of its group. After a change of owner it is another one.
type probeTarget struct {
	addr  netip.Addr
	epoch uint64
	owner hello.Tag
}

// AskOthers returns a task that asks for the groups of other nodes.
func (l *LAN) ProbeRemoteVIPs(status func(context.Context) (core.Status, error)) func(context.Context) error {
	return func(ctx context.Context) error {
		failures := map[probeTarget]int{} // in how many turns
		for round, pause := 0, vipProbeInterval; syncx.Sleep(ctx, pause); round++ {
			st, err := status(ctx)
			if h := l.hellos.Load(); err == nil && h != nil {
				failures = h.probeVIPs(ctx, st, failures, round)
			}
			if pause = syncx.AlignedDelay(vipProbeInterval); len(failures) > 0 {
				pause = vipReprobeInterval
			}
		}
		return nil
	}
}

// askOthers takes one turn, and returns which addresses were silent in how many. Those are asked again in each.
func (h *helloRunner) probeVIPs(ctx context.Context, st core.Status, prevFailures map[probeTarget]int, round int) map[probeTarget]int {
	var targets []probeTarget
	tags, failures := helloTagsByNode(st), map[probeTarget]int{}
	for _, v := range st.VIPs {
		for _, text := range v.Addresses {
			if p, err := netip.ParsePrefix(text); err == nil && v.Owner != st.Node && v.Open && v.Announce == "" {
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

// has reports whether an address of a group is for this device.
func (p *helloPort) carriesVIP(a netip.Addr) bool {
	return slices.ContainsFunc(p.Networks, func(n netip.Prefix) bool { return n.Addr() == a })
}

// pairedOn returns the device for an address if frames pass there between this host and the owner. It is empty if they do not.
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

func helloTagsByNode(st core.Status) map[string]hello.Tag {
	out := map[string]hello.Tag{}
	for _, m := range st.Members {
		if id, err := fsm.ParseInstanceID(m.Instance); err == nil {
			out[m.Name] = hello.TagOf(id)
		}
	}
	return out
}

// Describe adds to a status which nodes get no answer from a group.
func (l *LAN) AnnotateStatus(st *core.Status) {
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
