package fsm

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// MaxGroupName is the longest name of a group, in bytes. Every lease datagram has the names.
const MaxGroupName = 63

// Bounds of what a document says.
const (
	maxDelay    = time.Hour // of preempt, and the longest interval and hook
	maxKept     = 24 * time.Hour
	maxWeight   = 1000 // of a group, for placement spread
	maxScore    = 254  // of a node for a group
	maxCount    = 100  // of rise and fall
	maxText     = 4096 // bytes of any one text, such as a path or an argument
	maxArgs     = 256  // words of a program's argv
	maxCompany  = 100  // groups that one names to be apart from, or together with
	maxDevice   = 15   // bytes of a device's name, what Linux takes
	minTimeout  = 10 * time.Millisecond
	minInterval = 100 * time.Millisecond
	maxTimeout  = 10 * time.Minute
)

// Check returns the first rule that the document breaks, as an ErrBadDocument.
func (d Document) Check() error {
	if all := d.Problems(); len(all) > 0 {
		return fmt.Errorf("%w: %s", ErrBadDocument, all[0])
	}
	return nil
}

// Problems returns the rules that the document breaks, each with the key that breaks it. These are the rules that need nothing
// but the document, because all nodes must judge an entry of the log alike. So they do not say whether the nodes in it exist
// (CheckNodes), nor whether programs and devices exist or regular expressions are valid, which may differ between hosts and
// versions.
func (d Document) Problems() []Problem {
	var found []Problem
	top := section{found: &found}
	if d.MaxHold <= 0 {
		top.bad("lease", d.MaxHold, "the bound on leases must be more than 0")
	}
	checks, groups := map[string]int{}, map[string]int{}
	for i, c := range d.Checks {
		top.name("checks", c.Name, checks, i)
		c.check(top.at("checks." + c.Name))
	}
	for i, g := range d.Groups {
		top.name("vips", g.Name, groups, i)
	}
	d.Hooks.check(top.at("hooks"))
	before := written{} // of what must belong to one group only
	for _, g := range d.Groups {
		s := top.at("vips." + g.Name)
		g.check(s, before)
		s.names("checks", g.Checks, checks, "check")
	}
	d.checkCompany(top, groups)
	return found
}

// name notes where a group or check stands, by its name. No other one may have that name.
func (s section) name(key, name string, places map[string]int, i int) {
	if _, twice := places[name]; name == "" || len(name) > MaxGroupName || twice {
		s.at(key).bad(name, "", "must have a name of its own, 1 to %d bytes long", MaxGroupName)
	}
	places[name] = i
}

// names checks a list of names of groups or checks. Each of them must exist, and may be in the list only once.
func (s section) names(key string, names []string, places map[string]int, what string) {
	before := written{}
	for i, name := range names {
		at := s.item(key, i)
		if _, ok := places[name]; !ok {
			at.bad("", name, "no %s of this name in the file", what)
		}
		at.once(before, name, what+" written twice")
	}
}

// CheckNodes returns an error for the first node that the document names and the state does not have. Apply does not call it,
// because a document stays valid when one of its nodes is removed.
func (s *State) CheckNodes(d Document) error {
	known := map[string]bool{}
	for _, n := range s.Nodes {
		known[n.Name] = true
	}
	for _, g := range d.Groups {
		for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
			if !known[name] {
				return fmt.Errorf("%w: group %q: priority for node %q, which the cluster does not have; its nodes are %s",
					ErrBadDocument, g.Name, name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
			}
		}
	}
	return nil
}

// check checks a group, and whatever no two groups may have in common.
func (g Group) check(s section, before written) {
	if len(g.Addresses) == 0 {
		s.bad("addresses", "", "must name at least one address")
	}
	for i, a := range g.OnLinks() {
		s.item("addresses", i).at("address").once(before, a, "address written twice")
	}
	if g.VMAC && g.VRRP.ID == 0 {
		s.bad("vmac", true, "a virtual MAC address is made of the VRRP id (RFC 9568, section 7.3), and the group has none")
	}
	if g.Routed() {
		g.checkRouted(s)
	}
	g.VRRP.check(s.at("vrrp"), g.Advertised())
	g.checkKept(s)
	choice(s, "placement", g.Placement, 0, PlacementSpread)
	choice(s, "when_all_fail", g.WhenAllFail, 0, AllFailRelease)
	choice(s, "on_quorum_loss", g.OnQuorumLoss, 0, QuorumLossHold)
	between(s, "weight", g.Weight, 0, maxWeight)
	between(s, "preempt", g.Preempt.Delay, 0, maxDelay)
	if g.Preempt.Delay > 0 && !g.Preempt.Yes {
		s.bad("preempt", g.Preempt.Delay, "is a delay of no preemption")
	}
	for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
		if name == "" || g.Priority[name] > maxScore {
			s.bad("priority."+name, g.Priority[name], "must be a node's name and 0 to %d", maxScore)
		}
	}
	devices := written{}
	for i, t := range g.TrackInterfaces {
		at := s.item("track_interfaces", i)
		at.device("name", t.Interface)
		between(at, "weight", t.Weight, -maxScore, maxScore)
		at.at("name").once(devices, t.Interface, "device written twice")
	}
	g.checkReach(s, before)
	g.Hooks.check(s.at("hooks"))
}

// checkKept checks whether open connections can go on at the old host.
func (g Group) checkKept(s section) {
	if g.KeepFor == 0 {
		return
	}
	between(s, "keep_connections", g.KeepFor, time.Second, maxKept)
	bad := func(why string) { s.bad("keep_connections", g.KeepFor, "%s", why) }
	if g.KeepConnections {
		bad("reset_connections: false leaves them alone: choose one of the two")
	}
	if g.Routed() {
		bad("needs a LAN that the hosts have in common, and the group is announced by bgp")
	}
	if g.VMAC {
		bad("needs addresses on the hosts' own devices, and the group has vmac")
	}
}

// checkRouted checks what a group that routers lead to cannot have.
func (g Group) checkRouted(s section) {
	if g.VRRP.ID != 0 {
		s.bad("vrrp", g.VRRP.ID, "VRRP is for routers on one LAN, and the group is announced by bgp")
	}
	for i, p := range g.Addresses {
		if p.Bits() != p.Addr().BitLen() {
			s.item("addresses", i).at("address").bad("", p.String(), "must be a single address, /%d, since it is a route of its own", p.Addr().BitLen())
		}
	}
}

// check checks the programs of hooks.
func (h Hooks) check(s section) {
	h.each(s.program)
	if h.Any() {
		between(s, "timeout", h.Timeout, minTimeout, maxDelay)
	}
}

// checkCompany checks which groups have to be apart or together. Groups that are together, directly or through others, are placed
// as one unit. So they must not be apart, and must agree on how the unit is placed.
func (d Document) checkCompany(top section, places map[string]int) {
	head, tied := d.Heads(), d.tied()
	for i, g := range d.Groups {
		s, one, together := top.at("vips."+g.Name), d.Groups[head[i]], together
		if tied[i] == tied[head[i]] {
			together = sharing
		}
		s.others("apart", g, g.Apart, places, "a group cannot be apart from itself")
		s.others("together", g, g.Together, places, "a group is together with itself anyway")
		for j, name := range g.Apart {
			if k, ok := places[name]; ok && k != i && head[k] == head[i] {
				s.item("apart", j).bad("", name, "is to be together with %s as well, directly or by way of other groups", g.Name)
			}
		}
		if g.placement() != one.placement() {
			s.bad("placement", g.placement(), together, one.Name, one.placement())
		}
		if g.Preempt != one.Preempt {
			s.bad("preempt", g.Preempt.word(), together, one.Name, one.Preempt.word())
		}
	}
}

const (
	together = "must be as that of group %s, %s: the two are together and move as one"
	sharing  = "must be as that of group %s, %s: the two have a link-local address in common, which one node has on all links, and move as one"
)

// others checks a list of groups to which another one refers.
func (s section) others(key string, g Group, names []string, places map[string]int, self string) {
	if len(names) > maxCompany {
		s.bad(key, len(names), "must be at most %d groups", maxCompany)
	}
	if i := slices.Index(names, g.Name); i >= 0 {
		s.item(key, i).bad("", g.Name, "%s", self)
	}
	s.names(key, names, places, "group")
}

// Heads returns for each group the first of those groups with which it is together, directly or through others. A group that is
// alone has itself. Names that no group has are skipped. Groups with a link-local address in common are always together: see tied.
func (d Document) Heads() []int { return d.heads(true) }

// tied returns the same for groups that have a link-local address in common, on different links. One node has to own all of them.
// Voters compare addresses without their links, because two hosts may call one LAN by two names. If two nodes owned such groups,
// each would wait until the other one has let go.
//
//quorate:rule one-node-on-all-links
func (d Document) tied() []int { return d.heads(false) }

func (d Document) heads(together bool) []int {
	head := make([]int, len(d.Groups))
	place := make(map[string]int, len(d.Groups))
	for i, g := range d.Groups {
		head[i], place[g.Name] = i, i
	}
	find := func(i int) int {
		for head[i] != i {
			head[i] = head[head[i]]
			i = head[i]
		}
		return i
	}
	join := func(i, j int) {
		a, b := find(i), find(j)
		head[max(a, b)] = min(a, b)
	}
	first := map[netip.Addr]int{}
	for i, g := range d.Groups {
		for _, p := range g.Addresses {
			if a := p.Addr(); OneLink(a) {
				if _, shared := first[a]; !shared {
					first[a] = i
				}
				join(i, first[a])
			}
		}
		for _, name := range g.Together {
			if j, ok := place[name]; ok && together {
				join(i, j)
			}
		}
	}
	for i := range head {
		head[i] = find(i)
	}
	return head
}

// placement returns the group's policy, or the default.
func (g Group) placement() Placement { return max(g.Placement, PlacementLeader) }

// weight returns how much the group counts for placement spread.
func (g Group) weight() int { return max(g.Weight, 1) }
