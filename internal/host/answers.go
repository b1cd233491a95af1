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
	askEvery, askSoon = 5 * time.Second, time.Second
	// askedAtOnce is how many addresses are asked in a turn. More have to wait for theirs.
	askedAtOnce = 8
	// silentTurns is in how many turns one after the other an address must be silent, so that a takeover or a busy host is no alarm.
	silentTurns = 3
)

// A question is for an address by one epoch of its group. After a change of owner it is another one.
type question struct {
	addr  netip.Addr
	epoch uint64
	owner hello.Tag
}

// AskOthers returns a task that asks for the groups of other nodes.
func (l *LAN) AskOthers(status func(context.Context) (core.Status, error)) func(context.Context) error {
	return func(ctx context.Context) error {
		silent := map[question]int{} // in how many turns
		for turn, pause := 0, askEvery; syncx.After(ctx, pause); turn++ {
			st, err := status(ctx)
			if h := l.hellos.Load(); err == nil && h != nil {
				silent = h.askOthers(ctx, st, silent, turn)
			}
			if pause = syncx.Soon(askEvery); len(silent) > 0 {
				pause = askSoon
			}
		}
		return nil
	}
}

// askOthers takes one turn, and returns which addresses were silent in how many. Those are asked again in each.
func (h *hellos) askOthers(ctx context.Context, st core.Status, before map[question]int, turn int) map[question]int {
	var all []question
	tags, silent := tagsOf(st), map[question]int{}
	for _, v := range st.VIPs {
		for _, text := range v.Addresses {
			if p, err := netip.ParsePrefix(text); err == nil && v.Owner != st.Node && v.Open && v.Announce == "" {
				all = append(all, question{p.Addr(), v.Epoch, tags[v.Owner]})
			}
		}
	}
	for i, q := range all {
		if before[q] == 0 && (i+turn*askedAtOnce)%len(all) >= askedAtOnce {
			continue
		}
		if link := h.pairedOn(q); link != "" {
			if _, _, found, err := h.lan.kernel.Probe(ctx, link, []netip.Addr{q.addr}, 1, 0, hello.AnswerWithin); !found && err == nil {
				silent[q] = before[q] + 1
			}
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.on {
		p.Silent = nil
		for q, turns := range silent {
			if turns >= silentTurns && p.has(q.addr) {
				p.Silent = append(p.Silent, q.addr)
			}
		}
	}
	return silent
}

// has reports whether an address of a group is for this device.
func (p *greeted) has(a netip.Addr) bool {
	return slices.ContainsFunc(p.Networks, func(n netip.Prefix) bool { return n.Addr() == a })
}

// pairedOn returns the device for an address if frames pass there between this host and the owner. It is empty if they do not.
func (h *hellos) pairedOn(q question) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for link, p := range h.on {
		if p.has(q.addr) && p.Pairs(q.owner, h.lan.now()) {
			return link
		}
	}
	return ""
}

func tagsOf(st core.Status) map[string]hello.Tag {
	out := map[string]hello.Tag{}
	for _, m := range st.Members {
		if id, err := fsm.ParseInstanceID(m.Instance); err == nil {
			out[m.Name] = hello.TagOf(id)
		}
	}
	return out
}

// Describe adds to a status which nodes get no answer from a group.
func (l *LAN) Describe(st *core.Status) {
	if l == nil {
		return
	}
	h := l.hellos.Load()
	if h == nil {
		return
	}
	missing, tags := map[netip.Addr][]hello.Tag{}, tagsOf(*st)
	h.mu.Lock()
	for _, p := range h.on {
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
