package fsm

import (
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// MaxGroupName is the maximum length of a group name in bytes. It is limited because lease
// datagrams carry group names.
const MaxGroupName = 63

// Limits on the values in a cluster configuration.
const (
	maxDelay            = time.Hour // preempt delay, check interval and hook timeout
	maxKeepFor          = 24 * time.Hour
	maxWeight           = 1000 // group weight for placement spread
	maxScore            = 254  // a node's priority or score for a group
	maxRiseFall         = 100  // a health check's rise and fall counts
	maxTextLen          = 4096 // bytes in one string, such as a path or an argument
	maxArgs             = 256  // elements in a program's argv
	maxAffinityGroups   = 100  // entries in a group's apart or together list
	maxInterfaceNameLen = 15   // bytes; the Linux limit
	minTimeout          = 10 * time.Millisecond
	minInterval         = 100 * time.Millisecond
	maxTimeout          = 10 * time.Minute
)

// Check validates the configuration and returns the first problem, wrapped in ErrBadDocument.
func (d Document) Check() error {
	for p := range d.AllProblems() {
		return problemError{p.Problem}
	}
	return nil
}

// A problemError is an ErrBadDocument that concerns one key.
type problemError struct{ problem Problem }

func (e problemError) Error() string { return fmt.Sprintf("%s: %s", ErrBadDocument, e.problem) }
func (e problemError) Unwrap() error { return ErrBadDocument }

// ConfigKey returns the path of the offending key, which the API passes on to its clients.
func (e problemError) ConfigKey() string { return e.problem.Path }

// Problems returns every validation error in the configuration, each with the offending key. All
// nodes must reach the same verdict on a log entry, so the rules depend on the configuration alone.
// They do not cover whether the named nodes exist (see State.CheckNodes), whether programs and
// interfaces exist, or whether regular expressions compile, since those results can differ between
// hosts and versions.
func (d Document) Problems() []Problem {
	var problems []Problem
	for p := range d.AllProblems() {
		problems = append(problems, p.Problem)
	}
	return problems
}

// AllProblems is like Problems, and also returns the code of each problem. It yields them one at a
// time, so that a caller need not store more than it reports.
func (d Document) AllProblems() iter.Seq[CodedProblem] {
	return func(yield func(CodedProblem) bool) { d.validate(section{sink: &problemSink{yield: yield}}) }
}

func (d Document) validate(root section) {
	if d.MaxHold <= 0 {
		root.addProblem("lease", d.MaxHold, "the maximum lease must be greater than 0")
	}
	checks := map[string]int{}
	groups := map[string]int{}
	for i, c := range d.Checks {
		root.registerName("checks", c.Name, checks, i)
		c.validate(root.child("checks." + c.Name))
	}
	for i, g := range d.Groups {
		root.registerName("vips", g.Name, groups, i)
	}
	d.Hooks.validate(root.child("hooks"))
	seen := seenPaths{} // values that must be unique across all groups
	for _, g := range d.Groups {
		s := root.child("vips." + g.Name)
		g.validate(s, seen)
		d.validateBeforeActive(s, &g)
		s.checkRefs("checks", g.Checks, checks, "health check")
	}
	d.validateAffinity(root, groups)
	d.validateOwnerOnlyUse(root)
}

// registerName records the index i of a group or health check under its name. It reports a problem
// if the name is empty, too long or already in use.
func (s section) registerName(key, name string, indexes map[string]int, i int) {
	if _, dup := indexes[name]; name == "" || len(name) > MaxGroupName || dup {
		s.child(key).addProblem(name, "", "must have a unique name of 1 to %d bytes", MaxGroupName)
	}
	indexes[name] = i
}

// checkRefs validates a list of references to groups or health checks. Each name must exist in
// indexes and appear only once.
func (s section) checkRefs(key string, names []string, indexes map[string]int, noun string) {
	seen := seenPaths{}
	for i, name := range names {
		item := s.item(key, i)
		if _, ok := indexes[name]; !ok {
			item.addProblem("", name, "no %s with this name is defined", noun)
		}
		item.checkUnique(ProblemDuplicate, seen, name, noun+" is listed twice")
	}
}

// CheckNodes returns an error for the first node that d refers to but that is neither in the
// cluster nor named by the active configuration. That configuration can name a node that has yet to
// join, as during a migration from keepalived. Apply does not call CheckNodes, because a
// configuration remains valid after one of its nodes is removed.
func (s *State) CheckNodes(d Document) error {
	active := map[string]uint8{}
	for _, g := range s.Document.Groups {
		maps.Copy(active, g.Priority)
	}
	members := s.nodeNames()
	for _, g := range d.Groups {
		for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
			if _, named := active[name]; !named && !members[name] {
				return fmt.Errorf("%w: group %q: priority is set for unknown node %q; the cluster's nodes are %s",
					ErrBadDocument, g.Name, name, strings.Join(slices.Sorted(maps.Keys(members)), ", "))
			}
		}
	}
	return nil
}

// AbsentNodes returns the sorted names that the priorities of d list, but that no node of the cluster has.
func (s *State) AbsentNodes(d Document) []string {
	members := s.nodeNames()
	absent := map[string]bool{}
	for i := range d.Groups {
		for name := range d.Groups[i].Priority {
			if !members[name] {
				absent[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(absent))
}

func (s *State) nodeNames() map[string]bool {
	names := map[string]bool{}
	for _, n := range s.Nodes {
		names[n.Name] = true
	}
	return names
}

// validate reports the problems of a group. seen holds the addresses, routes and rules of earlier
// groups, which this group must not repeat.
func (g Group) validate(s section, seen seenPaths) {
	if len(g.Addresses) == 0 {
		s.addCodedProblem(ProblemNoAddresses, "addresses", "", "must contain at least one address")
	}
	for i, a := range g.ScopedAddrs() {
		s.item("addresses", i).child("address").checkUnique(ProblemDuplicate, seen, a, "duplicate address")
	}
	if g.VMAC && g.VRRP.ID == 0 {
		s.addCodedProblem(ProblemVMACWithoutVRRP, "vmac", true, "requires vrrp.id, from which the virtual MAC address "+
			"is derived (RFC 9568, section 7.3)")
	}
	if g.VMAC && g.VRRP.Interface != "" {
		s.addCodedProblem(ProblemVMACWithAdvertInterface, "vmac", true, "cannot be combined with vrrp.interface, "+
			"because switches learn the virtual MAC address from the adverts on the VIPs' own link")
	}
	if g.UsesBGP() {
		g.validateRouted(s)
	}
	g.VRRP.validate(s.child("vrrp"), g.VRRPAddrs())
	g.validateKeepFor(s)
	g.validateKeepOnFailover(s)
	checkEnum(s, "placement", g.Placement, 0, PlacementSpread)
	checkEnum(s, "when_all_fail", g.WhenAllFail, 0, AllFailRelease)
	checkEnum(s, "on_quorum_loss", g.OnQuorumLoss, 0, QuorumLossHold)
	checkRange(s, "weight", g.Weight, 0, maxWeight)
	checkRange(s, "preempt", g.Preempt.Delay, 0, maxDelay)
	if g.Preempt.Delay > 0 && !g.Preempt.Yes {
		s.addProblem("preempt", g.Preempt.Delay, "has a delay although preemption is disabled")
	}
	for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
		if name == "" || g.Priority[name] > maxScore {
			s.addProblem("priority."+name, g.Priority[name], "must map a node name to a priority from 0 to %d",
				maxScore)
		}
	}
	tracked := seenPaths{}
	for i, t := range g.TrackInterfaces {
		item := s.item("track_interfaces", i)
		item.checkInterfaceName("name", t.Interface)
		checkRange(item, "weight", t.Weight, -maxScore, maxScore)
		item.child("name").checkUnique(ProblemDuplicate, tracked, t.Interface, "duplicate interface")
	}
	g.validateNetwork(s, seen)
	g.Hooks.validate(s.child("hooks"))
}

// validateKeepFor checks that keep_connections is in range and compatible with the group's other
// settings.
func (g Group) validateKeepFor(s section) {
	if g.KeepFor == 0 {
		return
	}
	checkRange(s, "keep_connections", g.KeepFor, time.Second, maxKeepFor)
	reject := func(msg string) { s.addProblem("keep_connections", g.KeepFor, "%s", msg) }
	if g.KeepConnections {
		reject("cannot be combined with reset_connections: false; remove one of the two")
	}
	if g.UsesBGP() {
		reject("cannot be combined with announce: bgp, because relaying connections requires a shared LAN")
	}
	if g.VMAC {
		reject("cannot be combined with vmac, because relaying connections requires the VIPs on the hosts' own interfaces")
	}
}

// validateKeepOnFailover checks the range of keep_connections_on_failover, and that the group has
// the relay and the single owner on which it depends.
func (g Group) validateKeepOnFailover(s section) {
	const key = "keep_connections_on_failover"
	if g.KeepOnFailover == 0 {
		return
	}
	checkRange(s, key, g.KeepOnFailover, time.Second, time.Minute)
	if g.KeepFor < g.KeepOnFailover {
		s.addProblem(key, g.KeepOnFailover, "must not be longer than keep_connections")
	}
	if g.OnQuorumLoss == QuorumLossHold {
		s.addProblem(key, g.KeepOnFailover, "cannot be combined with on_quorum_loss: hold, under which a lost owner "+
			"may still be serving")
	}
}

// validateRouted rejects the settings that a group announced by BGP cannot use.
func (g Group) validateRouted(s section) {
	if g.VRRP.ID != 0 {
		s.addCodedProblem(ProblemBGPWithVRRP, "vrrp", g.VRRP.ID, "cannot be combined with announce: bgp, because VRRP "+
			"requires a shared LAN")
	}
	for i, p := range g.Addresses {
		if p.Bits() != p.Addr().BitLen() {
			s.item("addresses", i).child("address").addCodedProblem(ProblemBGPPrefixLength, "", p.String(),
				"must have the prefix length /%d, because it is announced as a host route", p.Addr().BitLen())
		}
	}
}

// validateAffinity validates the apart and together lists. Groups that are together, directly or
// transitively, are placed as one unit. They therefore must not also be apart, and must have the
// same placement and preempt settings.
func (d Document) validateAffinity(top section, indexes map[string]int) {
	roots := d.AffinityRoots()
	linkLocal := d.linkLocalRoots()
	for i, g := range d.Groups {
		s := top.child("vips." + g.Name)
		first := d.Groups[roots[i]]
		format := togetherMismatchFormat
		if linkLocal[i] == linkLocal[roots[i]] {
			format = linkLocalMismatchFormat
		}
		s.checkGroupRefs("apart", g, g.Apart, indexes, ProblemApartFromSelf, "a group cannot be apart from itself")
		s.checkGroupRefs("together", g, g.Together, indexes, ProblemTogetherWithSelf,
			"a group cannot list itself in together")
		for j, name := range g.Apart {
			if k, ok := indexes[name]; ok && k != i && roots[k] == roots[i] {
				s.item("apart", j).addCodedProblem(ProblemApartAndTogether, "", name,
					"must also be together with %s, directly or through other groups", g.Name)
			}
		}
		if g.placement() != first.placement() {
			s.addCodedProblem(ProblemPolicyMismatch, "placement", g.placement(), format, first.Name, first.placement())
		}
		if g.Preempt != first.Preempt {
			s.addCodedProblem(ProblemPolicyMismatch, "preempt", g.Preempt.configValue(), format, first.Name,
				first.Preempt.configValue())
		}
	}
}

const (
	togetherMismatchFormat  = "must match group %s (%s), because the two groups move together"
	linkLocalMismatchFormat = "must match group %s (%s), because the two groups share a link-local address and " +
		"therefore move together"
)

// checkGroupRefs validates the apart or together list of g, which must not contain g itself.
func (s section) checkGroupRefs(
	key string, g Group, names []string, indexes map[string]int, selfRefCode ProblemCode, selfRefMsg string,
) {
	if len(names) > maxAffinityGroups {
		s.addProblem(key, len(names), "must list at most %d groups", maxAffinityGroups)
	}
	if i := slices.Index(names, g.Name); i >= 0 {
		s.item(key, i).addCodedProblem(selfRefCode, "", g.Name, "%s", selfRefMsg)
	}
	s.checkRefs(key, names, indexes, "group")
}

// AffinityRoots partitions the groups into sets that must share a node, and returns, for each
// group, the index of the first group in its set. The sets are the transitive closure of
// Group.Together, ignoring unknown names. Groups that share a link-local address are always in the
// same set. An unconstrained group maps to its own index.
func (d Document) AffinityRoots() []int { return d.findRoots(true) }

// AffinitySets returns the sets of AffinityRoots, in the order of their first groups.
func (d Document) AffinitySets() [][]*Group {
	sets := make([][]*Group, len(d.Groups))
	for i, root := range d.AffinityRoots() {
		sets[root] = append(sets[root], &d.Groups[i])
	}
	return slices.DeleteFunc(sets, func(set []*Group) bool { return set == nil })
}

// AffinitySetOf returns the set in AffinitySets that contains the named group, or nil if there is no such group.
func (d Document) AffinitySetOf(group string) []*Group {
	set, _ := slicesx.Find(d.AffinitySets(), func(set []*Group) bool {
		return slices.ContainsFunc(set, func(g *Group) bool { return g.Name == group })
	})
	return set
}

// linkLocalRoots partitions the groups into sets and returns the index of the first group in each
// group's set. Unlike AffinityRoots, it joins only groups that have the same link-local address on
// different links.
//
// One node must own all such groups. Voters compare addresses without their links, because two
// hosts may use different interface names for the same LAN. If two nodes owned such groups, each
// would wait for the other to release the address.
//
//quorate:rule shared-link-local-has-one-owner
func (d Document) linkLocalRoots() []int { return d.findRoots(false) }

func (d Document) findRoots(includeTogether bool) []int {
	parent := make([]int, len(d.Groups))
	anyTogether := false
	for i := range d.Groups {
		parent[i] = i
		anyTogether = anyTogether || len(d.Groups[i].Together) > 0
	}
	indexes := map[string]int{}
	if includeTogether && anyTogether {
		for i := range d.Groups {
			indexes[d.Groups[i].Name] = i
		}
	}
	find := func(i int) int {
		for parent[i] != i {
			parent[i] = parent[parent[i]]
			i = parent[i]
		}
		return i
	}
	union := func(i, j int) {
		a, b := find(i), find(j)
		parent[max(a, b)] = min(a, b)
	}
	first := map[netip.Addr]int{}
	for i := range d.Groups {
		g := &d.Groups[i]
		for _, p := range g.Addresses {
			if a := p.Addr(); IsIPv6LinkLocal(a) {
				if _, shared := first[a]; !shared {
					first[a] = i
				}
				union(i, first[a])
			}
		}
		for _, name := range g.Together {
			if j, ok := indexes[name]; ok {
				union(i, j)
			}
		}
	}
	for i := range parent {
		parent[i] = find(i)
	}
	return parent
}

// placement returns the group's placement policy, which defaults to PlacementLeader.
func (g Group) placement() Placement { return max(g.Placement, PlacementLeader) }

// weight returns the group's weight for placement spread, which defaults to 1.
func (g Group) weight() int { return max(g.Weight, 1) }
