// Package shadow keeps the records of a node that only watches: who really has each group, and who would have it if quorate
// replaced the program that runs now.
//
// It reads no clock. Its callers pass the time, from a clock that never goes back.
package shadow

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/humanize"
)

// maxNotes limits each list in a report, because a shadow may run for weeks.
const maxNotes = 500

// maxSenders limits how many senders are remembered for one group, because anybody on the LAN can forge adverts from any number of
// them.
const maxSenders = 64

// A Group is what is known about one group at one time.
type Group struct {
	Name      string
	Addresses []string
	// Here has the devices of this host, such as eth0, on which another program has put addresses of the group.
	Here []string
	// Would is the node that would have the group. It is empty if no node would, or if another router would (with a router of its
	// own). Known says whether that is decided at all.
	Would  string
	Known  bool
	Reason string
	// Priority is the priority that the node's adverts would have, and Interval the time between them.
	Priority uint8
	Interval time.Duration
}

// Listen returns how long an Active router may be silent at most.
func (g Group) Listen() time.Duration { return 4 * g.Interval }

// A Heard is one advert for a group. Priority 0 means that the sender gives up the group.
type Heard struct {
	From     netip.Addr
	Priority uint8
	Interval time.Duration
}

// These are the verdicts after a look at a group.
const (
	Open    = "open"    // not known yet
	Agreed  = "agreed"  // the node that would have the group has it
	Differs = "differs" // another host has it
	Nobody  = "nobody"  // no host was heard to have it
)

// A Ledger has the records of all groups. Only one goroutine at a time may call its methods.
type Ledger struct {
	node   string
	alone  bool
	name   func(netip.Addr) string
	began  time.Time
	groups map[string]*group
	order  []*group
}

// New returns an empty Ledger. alone says that the node is a router of its own and knows no other node. name returns the node
// that has an address, or an empty string if that is not known.
func New(began time.Time, node string, alone bool, name func(netip.Addr) string) *Ledger {
	return &Ledger{node: node, alone: alone, name: name, began: began, groups: map[string]*group{}}
}

// A group has the records of one group, with who has it and who would have it, as of the last look.
type group struct {
	GroupReport
	senders map[netip.Addr]*sender
	looked  time.Time
	spent   map[string]time.Duration // by the verdict
}

// A sender claims to be Active. This host is one too, without an address, while it has addresses of the group.
type sender struct {
	Heard
	first, last time.Time // when it began to send, and when it sent last
}

// beside reports whether both can be Active for one virtual router. There is one for each address family.
func (s *sender) beside(o *sender) bool {
	return s != o && (!s.From.IsValid() || !o.From.IsValid() || s.From.Is4() == o.From.Is4())
}

// gaveWay reports whether the other sender has taken over from this one, which is silent since then.
func (s *sender) gaveWay(o *sender) bool {
	return s.beside(o) && (o.first.After(s.last) || o.last.Sub(s.last) > s.Interval*3/2)
}

func (l *Ledger) group(name string) *group {
	g := l.groups[name]
	if g == nil {
		g = &group{senders: map[netip.Addr]*sender{}, spent: map[string]time.Duration{}, GroupReport: GroupReport{Group: name, Verdict: Open,
			Heard: []Router{}, Differences: []Difference{}, Changes: []Change{}, Decisions: []Decision{}, TwoHosts: []TwoHosts{}}}
		l.groups[name] = g
		l.order = append(l.order, g)
	}
	return g
}

// Hear records an advert.
func (l *Ledger) Hear(now time.Time, name string, h Heard) {
	g := l.group(name)
	if h.Priority == 0 {
		delete(g.senders, h.From)
		return
	}
	r := Router{Address: h.From.String(), Node: l.name(h.From), Priority: h.Priority}
	if i := slices.IndexFunc(g.Heard, func(o Router) bool { return o.Address == r.Address }); i >= 0 {
		r.Priority = max(r.Priority, g.Heard[i].Priority)
		g.Heard[i] = r
	} else if len(g.Heard) < maxNotes {
		g.Heard = append(g.Heard, r)
	}
	g.hear(now, h)
}

func (g *group) hear(now time.Time, h Heard) {
	s := g.senders[h.From]
	if s == nil && len(g.senders) >= maxSenders {
		return
	}
	if s == nil || now.Sub(s.last) > s.Interval*3/2 {
		s = &sender{first: now}
		g.senders[h.From] = s
	}
	s.Heard, s.last = h, now
}

// Gone records that another program has removed an address of the group from this host.
func (l *Ledger) Gone(group string) { delete(l.group(group).senders, netip.Addr{}) }

// note appends to a list, or counts the value as left out if the list is full.
func note[T any](g *group, list *[]T, v T) {
	if len(*list) < maxNotes {
		*list = append(*list, v)
		return
	}
	g.Left++
}

// Look compares what is with what would be, and reports whether something is new that can be told. It must be called once a second for
// each group.
func (l *Ledger) Look(now time.Time, def Group) (r GroupReport, changed bool) {
	g := l.group(def.Name)
	g.Addresses, g.Priority = def.Addresses, def.Priority
	if len(def.Here) > 0 {
		g.hear(now, Heard{Interval: time.Minute}) // much longer than the time between two looks
	} else {
		l.Gone(def.Name)
	}
	verdict, really, since := l.judge(now, g, def)
	g.spend(now)
	if verdict == g.Verdict && really == g.Really && def.Would == g.Would {
		return g.GroupReport, false
	}
	if really != g.Really {
		note(g, &g.Changes, Change{At: since, From: g.Really, To: really, Would: def.Would})
	}
	if def.Would != g.Would {
		note(g, &g.Decisions, Decision{At: now, From: g.Would, To: def.Would, Reason: def.Reason})
	}
	g.Verdict, g.Really, g.Would = verdict, really, def.Would
	if g.apart() {
		note(g, &g.Differences, Difference{At: now, Until: now, Really: really, Would: def.Would})
	}
	return g.GroupReport, verdict != Open
}

func (g *group) apart() bool { return g.Verdict == Differs || g.Verdict == Nobody }

// spend adds the time since the last look to the total of that look's verdict.
func (g *group) spend(now time.Time) {
	if !g.looked.IsZero() {
		g.spent[g.Verdict] += now.Sub(g.looked)
	}
	if n := len(g.Differences); n > 0 && g.apart() && g.Differences[n-1].Until.Equal(g.looked) {
		g.Differences[n-1].Until = now
	}
	g.looked = now
}

// judge finds out who has the group, and whether that is the node that would have it. since is when the last of them took it, if that was
// after the last look.
func (l *Ledger) judge(now time.Time, g *group, def Group) (verdict, really string, since time.Time) {
	maps.DeleteFunc(g.senders, func(_ netip.Addr, s *sender) bool { return now.Sub(s.last) > 4*s.Interval })
	all := slices.SortedFunc(maps.Values(g.senders), func(a, b *sender) int { return a.From.Compare(b.From) })
	active := slices.DeleteFunc(slices.Clone(all), func(s *sender) bool { return slices.ContainsFunc(all, s.gaveWay) })
	since = now
	var two TwoHosts
	var texts, nodes []string
	for _, s := range active {
		node, suffix := l.name(s.From), fmt.Sprintf(" (priority %d)", s.Priority)
		text := s.From.String() + suffix
		if !s.From.IsValid() {
			node = l.node
			text = fmt.Sprintf("%s (this host, on %s)", node, humanize.All(def.Here))
		} else if node != "" {
			text = fmt.Sprintf("%s (%s, priority %d)", node, s.From, s.Priority)
		}
		if s.first.After(g.looked) {
			since = s.first
		}
		if slices.ContainsFunc(active, s.beside) {
			two.Who = append(two.Who, text)
			two.At, two.Until = later(two.At, s.first), later(two.Until, s.last)
		}
		if last := len(texts) - 1; last >= 0 && strings.HasSuffix(texts[last], suffix) { // perhaps one router, with an address for each family
			texts[last] = strings.TrimSuffix(texts[last], suffix) + " and " + text
		} else if !slices.Contains(nodes, node) || node == "" {
			texts = append(texts, text)
		}
		nodes = append(nodes, node)
	}
	if n := len(g.TwoHosts); n > 0 && g.TwoHosts[n-1].At.Equal(two.At) {
		g.TwoHosts[n-1] = two
	} else if two.Who != nil {
		note(g, &g.TwoHosts, two)
	}
	really = strings.Join(texts, " and ")
	nodes = slices.Compact(nodes)
	switch {
	case !def.Known, len(nodes) == 0 && now.Sub(l.began) < def.Listen():
		return Open, really, since
	case len(nodes) == 0:
		return Nobody, really, since
	case two.Who == nil && len(nodes) == 1 && (nodes[0] == def.Would || l.alone && def.Would == "" && nodes[0] != l.node):
		return Agreed, really, since
	}
	return Differs, really, since
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Really returns who had the group at the last look, or an empty string if nobody was heard.
func (l *Ledger) Really(name string) string { return l.group(name).Really }

// Report returns all records as of now.
func (l *Ledger) Report(now time.Time) Report {
	r := Report{Node: l.node, Election: "raft", From: l.began, Until: now, Groups: []GroupReport{}}
	if l.alone {
		r.Election = "vrrp"
	}
	for _, g := range l.order {
		if g.looked.IsZero() { // it was heard of, and is none of ours any more
			continue
		}
		slices.SortFunc(g.Heard, func(a, b Router) int {
			return cmp.Or(int(b.Priority)-int(a.Priority), cmp.Compare(a.Address, b.Address))
		})
		g.AgreedMS, g.DifferedMS, g.NobodyMS = election.Millis(g.spent[Agreed]), election.Millis(g.spent[Differs]), election.Millis(g.spent[Nobody])
		r.Groups = append(r.Groups, g.GroupReport)
	}
	return r
}
