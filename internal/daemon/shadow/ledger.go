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
const maxListEntries = 500

// maxSenders limits how many senders are remembered for one group, because anybody on the LAN can forge adverts from any number of
// them.
const maxSenders = 64

// A Group is what is known about one group at one time.
type Group struct {
	Name      string
	Addresses []string
	// Here has the devices of this host, such as eth0, on which another program has put addresses of the group.
	LocalInterfaces []string
	// Would is the node that would have the group. It is empty if no node would, or if another router would (with a router of its
	// own). Known says whether that is decided at all.
	PredictedOwner string
	Decided        bool
	Reason         string
	// Priority is the priority that the node's adverts would have, and Interval the time between them.
	Priority uint8
	Interval time.Duration
}

// Listen returns how long an Active router may be silent at most.
func (g Group) MaxSilence() time.Duration { return 4 * g.Interval }

// A Heard is one advert for a group. Priority 0 means that the sender gives up the group.
type Advert struct {
	From     netip.Addr
	Priority uint8
	Interval time.Duration
}

// These are the verdicts after a look at a group.
const (
	VerdictUnknown = "open"    // not known yet
	VerdictAgreed  = "agreed"  // the node that would have the group has it
	VerdictDiffers = "differs" // another host has it
	VerdictNobody  = "nobody"  // no host was heard to have it
)

// A Ledger has the records of all groups. Only one goroutine at a time may call its methods.
type Ledger struct {
	node       string
	standalone bool
	nodeName   func(netip.Addr) string
	startedAt  time.Time
	groups     map[string]*groupRecord
	order      []*groupRecord
}

// New returns an empty Ledger. alone says that the node is a router of its own and knows no other node. name returns the node
// that has an address, or an empty string if that is not known.
func New(startedAt time.Time, node string, standalone bool, nodeName func(netip.Addr) string) *Ledger {
	return &Ledger{node: node, standalone: standalone, nodeName: nodeName, startedAt: startedAt, groups: map[string]*groupRecord{}}
}

// A group has the records of one group, with who has it and who would have it, as of the last look.
type groupRecord struct {
	GroupReport
	senders       map[netip.Addr]*sender
	comparedAt    time.Time
	timeByVerdict map[string]time.Duration // by the verdict
}

// A sender claims to be Active. This host is one too, without an address, while it has addresses of the group.
type sender struct {
	Advert
	first, last time.Time // when it began to send, and when it sent last
}

// beside reports whether both can be Active for one virtual router. There is one for each address family.
func (s *sender) competesWith(o *sender) bool {
	return s != o && (!s.From.IsValid() || !o.From.IsValid() || s.From.Is4() == o.From.Is4())
}

// gaveWay reports whether the other sender has taken over from this one, which is silent since then.
func (s *sender) wasReplacedBy(o *sender) bool {
	return s.competesWith(o) && (o.first.After(s.last) || o.last.Sub(s.last) > s.Interval*3/2)
}

func (l *Ledger) record(name string) *groupRecord {
	g := l.groups[name]
	if g == nil {
		g = &groupRecord{senders: map[netip.Addr]*sender{}, timeByVerdict: map[string]time.Duration{}, GroupReport: GroupReport{Group: name, Verdict: VerdictUnknown,
			Routers: []Router{}, Differences: []Difference{}, Changes: []Change{}, Decisions: []Decision{}, Overlaps: []Overlap{}}}
		l.groups[name] = g
		l.order = append(l.order, g)
	}
	return g
}

// Hear records an advert.
func (l *Ledger) RecordAdvert(now time.Time, name string, advert Advert) {
	g := l.record(name)
	if advert.Priority == 0 {
		delete(g.senders, advert.From)
		return
	}
	r := Router{Address: advert.From.String(), Node: l.nodeName(advert.From), Priority: advert.Priority}
	if i := slices.IndexFunc(g.Routers, func(o Router) bool { return o.Address == r.Address }); i >= 0 {
		r.Priority = max(r.Priority, g.Routers[i].Priority)
		g.Routers[i] = r
	} else if len(g.Routers) < maxListEntries {
		g.Routers = append(g.Routers, r)
	}
	g.updateSender(now, advert)
}

func (g *groupRecord) updateSender(now time.Time, advert Advert) {
	s := g.senders[advert.From]
	if s == nil && len(g.senders) >= maxSenders {
		return
	}
	if s == nil || now.Sub(s.last) > s.Interval*3/2 {
		s = &sender{first: now}
		g.senders[advert.From] = s
	}
	s.Advert, s.last = advert, now
}

// Gone records that another program has removed an address of the group from this host.
func (l *Ledger) RecordAddressRemoved(group string) { delete(l.record(group).senders, netip.Addr{}) }

// note appends to a list, or counts the value as left out if the list is full.
func appendBounded[T any](g *groupRecord, list *[]T, v T) {
	if len(*list) < maxListEntries {
		*list = append(*list, v)
		return
	}
	g.Omitted++
}

// Look compares what is with what would be, and reports whether something is new that can be told. It must be called once a second for
// each group.
func (l *Ledger) Compare(now time.Time, def Group) (r GroupReport, changed bool) {
	g := l.record(def.Name)
	g.Addresses, g.Priority = def.Addresses, def.Priority
	if len(def.LocalInterfaces) > 0 {
		g.updateSender(now, Advert{Interval: time.Minute}) // much longer than the time between two looks
	} else {
		l.RecordAddressRemoved(def.Name)
	}
	verdict, actual, since := l.evaluate(now, g, def)
	g.accumulateTime(now)
	if verdict == g.Verdict && actual == g.ActualOwner && def.PredictedOwner == g.PredictedOwner {
		return g.GroupReport, false
	}
	if actual != g.ActualOwner {
		appendBounded(g, &g.Changes, Change{At: since, From: g.ActualOwner, To: actual, PredictedOwner: def.PredictedOwner})
	}
	if def.PredictedOwner != g.PredictedOwner {
		appendBounded(g, &g.Decisions, Decision{At: now, From: g.PredictedOwner, To: def.PredictedOwner, Reason: def.Reason})
	}
	g.Verdict, g.ActualOwner, g.PredictedOwner = verdict, actual, def.PredictedOwner
	if g.isMismatch() {
		appendBounded(g, &g.Differences, Difference{At: now, Until: now, ActualOwner: actual, PredictedOwner: def.PredictedOwner})
	}
	return g.GroupReport, verdict != VerdictUnknown
}

func (g *groupRecord) isMismatch() bool {
	return g.Verdict == VerdictDiffers || g.Verdict == VerdictNobody
}

// spend adds the time since the last look to the total of that look's verdict.
func (g *groupRecord) accumulateTime(now time.Time) {
	if !g.comparedAt.IsZero() {
		g.timeByVerdict[g.Verdict] += now.Sub(g.comparedAt)
	}
	if n := len(g.Differences); n > 0 && g.isMismatch() && g.Differences[n-1].Until.Equal(g.comparedAt) {
		g.Differences[n-1].Until = now
	}
	g.comparedAt = now
}

// judge finds out who has the group, and whether that is the node that would have it. since is when the last of them took it, if that was
// after the last look.
func (l *Ledger) evaluate(now time.Time, g *groupRecord, def Group) (verdict, actual string, since time.Time) {
	maps.DeleteFunc(g.senders, func(_ netip.Addr, s *sender) bool { return now.Sub(s.last) > 4*s.Interval })
	all := slices.SortedFunc(maps.Values(g.senders), func(a, b *sender) int { return a.From.Compare(b.From) })
	active := slices.DeleteFunc(slices.Clone(all), func(s *sender) bool { return slices.ContainsFunc(all, s.wasReplacedBy) })
	since = now
	var overlap Overlap
	var texts, nodes []string
	for _, s := range active {
		node, suffix := l.nodeName(s.From), fmt.Sprintf(" (priority %d)", s.Priority)
		text := s.From.String() + suffix
		if !s.From.IsValid() {
			node = l.node
			text = fmt.Sprintf("%s (this host, on %s)", node, humanize.Join(def.LocalInterfaces))
		} else if node != "" {
			text = fmt.Sprintf("%s (%s, priority %d)", node, s.From, s.Priority)
		}
		if s.first.After(g.comparedAt) {
			since = s.first
		}
		if slices.ContainsFunc(active, s.competesWith) {
			overlap.Hosts = append(overlap.Hosts, text)
			overlap.At, overlap.Until = later(overlap.At, s.first), later(overlap.Until, s.last)
		}
		if last := len(texts) - 1; last >= 0 && strings.HasSuffix(texts[last], suffix) { // perhaps one router, with an address for each family
			texts[last] = strings.TrimSuffix(texts[last], suffix) + " and " + text
		} else if !slices.Contains(nodes, node) || node == "" {
			texts = append(texts, text)
		}
		nodes = append(nodes, node)
	}
	if n := len(g.Overlaps); n > 0 && g.Overlaps[n-1].At.Equal(overlap.At) {
		g.Overlaps[n-1] = overlap
	} else if overlap.Hosts != nil {
		appendBounded(g, &g.Overlaps, overlap)
	}
	actual = strings.Join(texts, " and ")
	nodes = slices.Compact(nodes)
	switch {
	case !def.Decided, len(nodes) == 0 && now.Sub(l.startedAt) < def.MaxSilence():
		return VerdictUnknown, actual, since
	case len(nodes) == 0:
		return VerdictNobody, actual, since
	case overlap.Hosts == nil && len(nodes) == 1 && (nodes[0] == def.PredictedOwner || l.standalone && def.PredictedOwner == "" && nodes[0] != l.node):
		return VerdictAgreed, actual, since
	}
	return VerdictDiffers, actual, since
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Really returns who had the group at the last look, or an empty string if nobody was heard.
func (l *Ledger) ActualOwner(name string) string { return l.record(name).ActualOwner }

// Report returns all records as of now.
func (l *Ledger) Report(now time.Time) Report {
	r := Report{Node: l.node, Election: "raft", From: l.startedAt, Until: now, Groups: []GroupReport{}}
	if l.standalone {
		r.Election = "vrrp"
	}
	for _, g := range l.order {
		if g.comparedAt.IsZero() { // it was heard of, and is none of ours any more
			continue
		}
		slices.SortFunc(g.Routers, func(a, b Router) int {
			return cmp.Or(int(b.Priority)-int(a.Priority), cmp.Compare(a.Address, b.Address))
		})
		g.AgreedMS, g.DifferedMS, g.NobodyMS = election.Millis(g.timeByVerdict[VerdictAgreed]), election.Millis(g.timeByVerdict[VerdictDiffers]), election.Millis(g.timeByVerdict[VerdictNobody])
		r.Groups = append(r.Groups, g.GroupReport)
	}
	return r
}
