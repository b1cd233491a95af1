package fsm

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// sharedGatewayDoc returns a configuration in which one link-local address is the gateway of
// several LANs.
func sharedGatewayDoc(change func(i int, g *Group)) Document {
	d := doc()
	for i, name := range []string{"red", "green", "blue"} {
		g := group(name, "fe80::1/64", "10.0."+string(rune('1'+i))+".1/24")
		g.Interface = "lan-" + name
		if change != nil {
			change(i, &g)
		}
		d.Groups = append(d.Groups, g)
	}
	return d
}

// owners commits the moves that Place proposes, and returns the owner of each group.
func (sc *scene) owners() string {
	sc.t.Helper()
	for range 2 {
		for _, a := range Place(sc.s, sc.v) {
			sc.s = mustApply(sc.t, sc.s, Command{Assign: &a})
		}
	}
	if more := Place(sc.s, sc.v); len(more) > 0 {
		sc.t.Errorf("Place() after two rounds of moves = %+v, want no more moves", more)
	}
	var out []string
	for _, g := range sc.s.Document.Groups {
		name := "none"
		if id := sc.s.Assignments[g.Name].Owner; !id.IsZero() {
			name = sc.s.Nodes[id].Name
		}
		out = append(out, name)
	}
	return strings.Join(out, " ")
}

// TestTied checks that groups that share a link-local address have one owner, even if no node can
// serve them all.
func TestTied(t *testing.T) {
	unfit := func(groups ...string) func(*NodeView) {
		return func(n *NodeView) {
			n.Unfit = map[string]bool{}
			for _, g := range groups {
				n.Unfit[g] = true
			}
		}
	}
	sc := newScene(t, 3, sharedGatewayDoc(nil))
	for _, step := range []struct {
		when string
		do   func()
		want string
	}{
		{"initially", func() {}, "n1 n1 n1"},
		{"the owner has lost one LAN", func() { sc.node("n1", unfit("red")) }, "n2 n2 n2"},
		{"each node has lost a different LAN", func() {
			sc.node("n2", unfit("green"))
			sc.node("n3", unfit("blue"))
		}, "n2 n2 n2"},
		{"the owner has lost two LANs", func() { sc.node("n2", unfit("green", "blue")) }, "n1 n1 n1"},
		{"the owner is lost, and no other can serve all", func() { sc.alive("n1", false) }, "n3 n3 n3"},
		{"one LAN is lost everywhere", func() {
			sc.node("n3", unfit("red", "blue"))
			sc.node("n2", unfit("red"))
		}, "n2 n2 n2"},
		{"the owner failed to bring up a group that the other node cannot serve", func() {
			sc.node("n2", func(n *NodeView) {
				n.Overdue = map[string]bool{"green": true}
				n.Failed = map[string]int{"green": 1}
			})
			sc.node("n3", unfit("green", "blue"))
		}, "n2 n2 n2"},
	} {
		step.do()
		if got := sc.owners(); got != step.want {
			t.Errorf("%s: owners of the groups = %q, want %q", step.when, got, step.want)
		}
	}
}

// With AllFailRelease, a group that fails its health check everywhere has no owner, and the groups
// that share its link-local address keep theirs.
func TestSharedLinkLocalAllFail(t *testing.T) {
	sc := newScene(t, 2, sharedGatewayDoc(func(_ int, g *Group) { g.WhenAllFail = AllFailRelease }))
	sc.failing("red", "n1", "n2")
	if got := sc.owners(); got != "none n1 n1" {
		t.Errorf("owners when red fails on all nodes = %q, want \"none n1 n1\"", got)
	}
	sc.failing("red", "n1")
	if got := sc.owners(); got != "n2 n2 n2" {
		t.Errorf("owners when red passes on n2 = %q, want \"n2 n2 n2\"", got)
	}
}

// TestSharedLinkLocal checks in which configurations an address may appear more than once.
func TestSharedLinkLocal(t *testing.T) {
	for name, c := range map[string]struct {
		d    Document
		want string // substring of the error; empty if the configuration is valid
	}{
		"on three links": {sharedGatewayDoc(nil), ""},
		"on the same link": {sharedGatewayDoc(func(_ int, g *Group) { g.Interface = "lan" }),
			"vips.green.addresses[0].address: duplicate address, first at vips.red.addresses[0].address"},
		"not link-local": {sharedGatewayDoc(func(_ int, g *Group) {
			g.Addresses = []netip.Prefix{netip.MustParsePrefix("2001:db8::1/64")}
		}), "duplicate address"},
		"in groups that are apart": {sharedGatewayDoc(func(i int, g *Group) { g.Apart = [][]string{nil, {"red"}, nil}[i] }),
			"must also be together with green, directly or through other groups"},
		"with two policies": {sharedGatewayDoc(func(i int, g *Group) { g.Placement = []Placement{0, 0, PlacementSpread}[i] }),
			"must match group red (leader), because the two groups share a link-local address and therefore move together"},
	} {
		err := c.d.Check()
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: Check() = %v, want an error that contains %q (nil if that is empty)", name, err, c.want)
		}
	}
	one := sharedGatewayDoc(nil)
	one.Groups = one.Groups[:1]
	s := newScene(t, 3, one).s
	s.Level = 4
	replace := Command{Replace: &Replace{Seen: 1, Document: sharedGatewayDoc(nil)}}
	if _, err := s.Apply(100, 1, replace); !errors.Is(err, ErrBadDocument) ||
		!strings.Contains(err.Error(), "format version 5") {
		t.Errorf("Apply(shared link-local address) at level 4 = %v, want ErrBadDocument that names format version 5", err)
	}
	s = mustApply(t, s, Command{Raise: &Raise{Level: 5}})
	if s = mustApply(t, s, replace); len(s.Document.Groups) != 3 {
		t.Errorf("configuration after the Replace at level 5 = %+v, want 3 groups", s.Document)
	}
	want := []netip.Addr{netip.MustParseAddr("fe80::1%lan-green"), netip.MustParseAddr("10.0.2.1")}
	if addrs := s.Document.Groups[1].ScopedAddrs(); !slices.Equal(addrs, want) {
		t.Errorf("ScopedAddrs() = %v, want %v", addrs, want)
	}
}

// In random states and views, groups that share a link-local address have one owner once the result
// of Place is committed, and Place then proposes no more moves.
func TestSharedLinkLocalGroupsStayTogether(t *testing.T) {
	vip := netip.MustParsePrefix("fe80::1/64")
	split := 0
	for seed := range uint64(randomRuns) {
		gen := newGenerator(seed)
		s := gen.state()
		one := &s.Document.Groups[0]
		for i := range s.Document.Groups {
			g := &s.Document.Groups[i]
			if was := *g; i == 0 || gen.chance(50) {
				g.Addresses = append(slices.Clip(g.Addresses), vip)
				g.Interface = "lan-" + g.Name
				g.Placement = one.Placement
				g.Preempt = one.Preempt
				if s.Document.Check() != nil {
					*g = was
				}
			}
		}
		v := gen.view(s)
		for _, a := range Place(s, v) {
			s = mustApply(t, s, Command{Assign: &a})
		}
		if again := Place(s, v); len(again) != 0 {
			t.Fatalf("seed %d: Place() after committing its result = %+v, want no moves", seed, again)
		}
		var owner InstanceID
		for _, g := range s.Document.Groups {
			a := s.Assignments[g.Name]
			if !slices.Contains(g.Addresses, vip) || s.Nodes[a.Owner].Role != Member || !v.Nodes[a.Owner].Alive {
				continue
			}
			if !owner.IsZero() && a.Owner != owner {
				split++
				t.Errorf("seed %d: %s and another group that shares %s have different owners, want the same",
					seed, g.Name, vip)
			}
			owner = a.Owner
		}
		if split > 3 {
			t.FailNow()
		}
	}
}
