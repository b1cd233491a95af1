// Package shadow keeps the records of a node in shadow mode. For each group it compares the host
// that actually holds the VIPs with the node that would hold them if quorate replaced the current
// failover software, and it summarises the results in a Report.
//
// The package reads no clock. Callers pass the time, which must be monotonic.
package shadow

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
)

// maxListEntries limits the length of each list in a report, because a node can run in shadow mode
// for weeks.
const maxListEntries = 500

// maxSenders limits the number of advert senders tracked for one group, because any host on the LAN
// can forge adverts from arbitrarily many addresses.
const maxSenders = 64

// A Group is a snapshot of one group, and the input to Ledger.Compare.
type Group struct {
	Name      string
	Addresses []string
	// LocalInterfaces lists the interfaces of this host, such as eth0, on which another program has
	// installed the group's addresses.
	LocalInterfaces []string
	// PredictedOwner is the node that would hold the group under quorate. It is empty if no node
	// would or, in standalone mode, if another router would. Decided reports whether quorate has
	// made a decision yet.
	PredictedOwner string
	Decided        bool
	Reason         string
	// Priority and Interval are the priority and the interval that this node's adverts would have.
	Priority uint8
	Interval time.Duration
}

// MaxSilence returns the longest time that an active router can go without sending an advert.
func (g Group) MaxSilence() time.Duration { return 4 * g.Interval }

// An Advert is a VRRP advertisement received for a group. Priority 0 means that the sender is
// giving up the group.
type Advert struct {
	From     netip.Addr
	Priority uint8
	Interval time.Duration
}

// These are the possible verdicts of Ledger.Compare.
const (
	VerdictUnknown = "open"    // not known yet
	VerdictAgreed  = "agreed"  // the predicted owner holds the group
	VerdictDiffers = "differs" // another host holds the group
	VerdictNobody  = "nobody"  // no host was seen to hold the group
)

// A Ledger holds the records of all groups. It is not safe for concurrent use.
type Ledger struct {
	node       string
	standalone bool
	nodeName   func(netip.Addr) string
	startedAt  time.Time
	groups     map[string]*groupRecord
	order      []*groupRecord
}

// New returns an empty Ledger for the named node. standalone means that the node is a plain VRRP
// router and knows no other nodes. nodeName returns the name of the node with a given address, or
// "" if it is unknown.
func New(startedAt time.Time, node string, standalone bool, nodeName func(netip.Addr) string) *Ledger {
	return &Ledger{
		node:       node,
		standalone: standalone,
		nodeName:   nodeName,
		startedAt:  startedAt,
		groups:     map[string]*groupRecord{},
	}
}

// A groupRecord holds one group's history, and its actual and predicted owners as of the last
// comparison.
type groupRecord struct {
	GroupReport
	senders       map[netip.Addr]*sender
	comparedAt    time.Time
	timeByVerdict map[string]time.Duration // total time spent under each verdict
}

// A sender is a VRRP router that claims to be active. While this host has any of the group's
// addresses, it is also recorded as a sender, with the zero netip.Addr as its address.
type sender struct {
	Advert
	first, last time.Time // when the current series of adverts began, and the latest advert
}

// competesWith reports whether s and o are different senders that can be active for the same
// virtual router. Each address family has its own virtual router.
func (s *sender) competesWith(o *sender) bool {
	if s == o {
		return false
	}
	familiesKnown := s.From.IsValid() && o.From.IsValid()
	return !familiesKnown || s.From.Is4() == o.From.Is4()
}

// wasReplacedBy reports whether the VRRP router o has taken over from s, and s has sent no advert
// since then.
func (s *sender) wasReplacedBy(o *sender) bool {
	return s.competesWith(o) && (o.first.After(s.last) || o.last.Sub(s.last) > s.Interval*3/2)
}

func (l *Ledger) record(name string) *groupRecord {
	g := l.groups[name]
	if g == nil {
		g = &groupRecord{
			senders:       map[netip.Addr]*sender{},
			timeByVerdict: map[string]time.Duration{},
			GroupReport: GroupReport{
				Group:       name,
				Verdict:     VerdictUnknown,
				Routers:     []Router{},
				Differences: []Difference{},
				Changes:     []Change{},
				Decisions:   []Decision{},
				Overlaps:    []Overlap{},
			},
		}
		l.groups[name] = g
		l.order = append(l.order, g)
	}
	return g
}

// RecordAdvert records an advert received for the named group.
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
	s.Advert = advert
	s.last = now
}

// RecordAddressRemoved records that another program has removed an address of the group from this
// host.
func (l *Ledger) RecordAddressRemoved(group string) { delete(l.record(group).senders, netip.Addr{}) }

// appendBounded appends v to the list, or counts it as omitted if the list is full.
func appendBounded[T any](g *groupRecord, list *[]T, v T) {
	if len(*list) < maxListEntries {
		*list = append(*list, v)
		return
	}
	g.Omitted++
}

// Compare compares the group's actual owner with the predicted one and records any change. changed
// reports whether there is a new result worth logging. Compare must be called once a second for
// each group.
func (l *Ledger) Compare(now time.Time, def Group) (r GroupReport, changed bool) {
	g := l.record(def.Name)
	g.Addresses = def.Addresses
	g.Priority = def.Priority
	if len(def.LocalInterfaces) > 0 {
		// This host has the group's VIPs, so record it as if it had sent an advert. The interval is
		// much longer than the time between two calls to Compare, so the entry does not expire in
		// between.
		g.updateSender(now, Advert{Interval: time.Minute})
	} else {
		l.RecordAddressRemoved(def.Name)
	}
	verdict, actual, since := l.evaluate(now, g, def)
	g.accumulateTime(now)
	if verdict == g.Verdict && actual == g.ActualOwner && def.PredictedOwner == g.PredictedOwner {
		return g.GroupReport, false
	}
	if actual != g.ActualOwner {
		appendBounded(g, &g.Changes, Change{
			At:             since,
			From:           g.ActualOwner,
			To:             actual,
			PredictedOwner: def.PredictedOwner,
		})
	}
	if def.PredictedOwner != g.PredictedOwner {
		appendBounded(g, &g.Decisions, Decision{
			At:     now,
			From:   g.PredictedOwner,
			To:     def.PredictedOwner,
			Reason: def.Reason,
		})
	}
	g.Verdict = verdict
	g.ActualOwner = actual
	g.PredictedOwner = def.PredictedOwner
	if g.isMismatch() {
		appendBounded(g, &g.Differences, Difference{
			At:             now,
			Until:          now,
			ActualOwner:    actual,
			PredictedOwner: def.PredictedOwner,
		})
	}
	return g.GroupReport, verdict != VerdictUnknown
}

func (g *groupRecord) isMismatch() bool {
	return g.Verdict == VerdictDiffers || g.Verdict == VerdictNobody
}

// accumulateTime adds the time since the predicted and actual owners were last compared to the
// total for the verdict found then. If that was a mismatch, it also extends the current Difference
// up to now.
func (g *groupRecord) accumulateTime(now time.Time) {
	if !g.comparedAt.IsZero() {
		g.timeByVerdict[g.Verdict] += now.Sub(g.comparedAt)
	}
	if n := len(g.Differences); n > 0 && g.isMismatch() && g.Differences[n-1].Until.Equal(g.comparedAt) {
		g.Differences[n-1].Until = now
	}
	g.comparedAt = now
}

// evaluate determines which hosts hold the group and whether that matches the predicted owner. If a
// host took the group after the last comparison, since is the time at which it did so. Otherwise
// since equals now.
func (l *Ledger) evaluate(now time.Time, g *groupRecord, def Group) (verdict, actual string, since time.Time) {
	maps.DeleteFunc(g.senders, func(_ netip.Addr, s *sender) bool { return now.Sub(s.last) > 4*s.Interval })
	all := slices.SortedFunc(maps.Values(g.senders), func(a, b *sender) int { return a.From.Compare(b.From) })
	active := slices.DeleteFunc(slices.Clone(all), func(s *sender) bool {
		return slices.ContainsFunc(all, s.wasReplacedBy)
	})
	since = now
	var overlap Overlap
	var hosts []holder
	var nodes []string
	for _, s := range active {
		host := l.holderOf(s, def)
		if s.first.After(g.comparedAt) {
			since = s.first
		}
		if slices.ContainsFunc(active, s.competesWith) {
			overlap.Hosts = append(overlap.Hosts, host.String())
			overlap.At = later(overlap.At, s.first)
			overlap.Until = later(overlap.Until, s.last)
		}
		if host.node == "" || !slices.Contains(nodes, host.node) {
			hosts = append(hosts, host)
		}
		nodes = append(nodes, host.node)
	}
	if n := len(g.Overlaps); n > 0 && g.Overlaps[n-1].At.Equal(overlap.At) {
		g.Overlaps[n-1] = overlap
	} else if overlap.Hosts != nil {
		appendBounded(g, &g.Overlaps, overlap)
	}
	actual = describeHolders(hosts)
	nodes = slices.Compact(nodes)
	switch {
	case !def.Decided, len(nodes) == 0 && now.Sub(l.startedAt) < def.MaxSilence():
		return VerdictUnknown, actual, since
	case len(nodes) == 0:
		return VerdictNobody, actual, since
	case overlap.Hosts == nil && len(nodes) == 1 && l.matchesPrediction(nodes[0], def):
		return VerdictAgreed, actual, since
	}
	return VerdictDiffers, actual, since
}

// matchesPrediction reports whether node is the owner that quorate would have chosen for the group.
// In standalone mode an empty prediction means "another router", and so matches every node except
// this one.
func (l *Ledger) matchesPrediction(node string, def Group) bool {
	if node == def.PredictedOwner {
		return true
	}
	return l.standalone && def.PredictedOwner == "" && node != l.node
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// ActualOwner returns a description of the hosts that held the group at the last comparison, or ""
// if none was seen.
func (l *Ledger) ActualOwner(name string) string { return l.record(name).ActualOwner }

// Report returns all records up to now.
func (l *Ledger) Report(now time.Time) Report {
	r := Report{Node: l.node, Election: "raft", From: l.startedAt, Until: now, Groups: []GroupReport{}}
	if l.standalone {
		r.Election = "vrrp"
	}
	for _, g := range l.order {
		if g.comparedAt.IsZero() { // adverts were received, but the group is no longer configured
			continue
		}
		slices.SortFunc(g.Routers, func(a, b Router) int {
			return cmp.Or(int(b.Priority)-int(a.Priority), cmp.Compare(a.Address, b.Address))
		})
		g.AgreedMS = election.Millis(g.timeByVerdict[VerdictAgreed])
		g.DifferedMS = election.Millis(g.timeByVerdict[VerdictDiffers])
		g.NobodyMS = election.Millis(g.timeByVerdict[VerdictNobody])
		r.Groups = append(r.Groups, g.GroupReport)
	}
	return r
}
