package fsm

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// A scene is the state and the view of a cluster with members n1, n2, … and a witness w.
type scene struct {
	t *testing.T
	s *State
	v PlacementView
}

func newScene(t *testing.T, members int, d Document) *scene {
	t.Helper()
	sc := &scene{t: t, v: PlacementView{Leader: InstanceID{1}, Nodes: map[InstanceID]NodeView{}}}
	f := &Form{Cluster: ClusterID{9}, Name: "prod", Document: d}
	for i := range members {
		f.Nodes = append(f.Nodes, node(InstanceID{byte(i + 1)}, fmt.Sprintf("n%d", i+1), Member))
	}
	f.Nodes = append(f.Nodes, node(InstanceID{200}, "w", Witness))
	sc.s = mustApply(t, &State{}, Command{Form: f})
	for _, n := range f.Nodes {
		sc.v.Nodes[n.ID] = NodeView{Alive: true}
	}
	return sc
}

func (sc *scene) id(name string) InstanceID {
	sc.t.Helper()
	n, ok := sc.s.NodeByName(name)
	if !ok {
		sc.t.Fatalf("the test cluster has no node named %q", name)
	}
	return n.ID
}

// node changes what the leader knows of one node.
func (sc *scene) node(name string, change func(*NodeView)) {
	sc.t.Helper()
	n := sc.v.Nodes[sc.id(name)]
	change(&n)
	sc.v.Nodes[sc.id(name)] = n
}

func (sc *scene) alive(name string, yes bool) { sc.node(name, func(n *NodeView) { n.Alive = yes }) }

func (sc *scene) failing(group string, names ...string) {
	for name := range strings.FieldsSeq("n1 n2 n3 n4") {
		if n, ok := sc.s.NodeByName(name); ok {
			fails := false
			for _, f := range names {
				fails = fails || f == name
			}
			view := sc.v.Nodes[n.ID]
			put(&view.Failing, group, fails)
			sc.v.Nodes[n.ID] = view
		}
	}
}

func (sc *scene) adjust(name, group string, by int) {
	sc.node(name, func(n *NodeView) { put(&n.Adjust, group, by) })
}

func (sc *scene) do(c Command) { sc.t.Helper(); sc.s = mustApply(sc.t, sc.s, c) }

// on puts groups on nodes, given as "web=n1 db=n2".
func (sc *scene) on(where string, why Reason) *scene {
	sc.t.Helper()
	for f := range strings.FieldsSeq(where) {
		group, name, _ := strings.Cut(f, "=")
		sc.do(Command{
			Assign: &Assign{Group: group, Owner: sc.id(name), Seen: sc.s.Assignments[group].Epoch, Reason: why},
		})
	}
	return sc
}

// want runs Place, compares its moves with a list such as "web=n2:drain db=-:all-fail", and commits
// them. A second call of Place must then propose nothing.
func (sc *scene) want(what string) {
	sc.t.Helper()
	var got []string
	all := Place(sc.s, sc.v)
	for i, a := range all {
		to := "-"
		if !a.Owner.IsZero() {
			to = displayName(sc.s, a.Owner)
		}
		got = append(got, fmt.Sprintf("%s=%s:%s", a.Group, to, a.Reason))
		sc.do(Command{Assign: &all[i]})
	}
	if strings.Join(got, " ") != what {
		sc.t.Fatalf("Place() proposes the moves %q, want %q", strings.Join(got, " "), what)
	}
	if again := Place(sc.s, sc.v); len(again) != 0 {
		sc.t.Fatalf("Place() after committing its result = %+v, want no moves", again)
	}
}

func preferring(name, addr string, p map[string]uint8, preempt Preempt) Group {
	g := group(name, addr)
	g.Placement = PlacementPriority
	g.Priority = p
	g.Preempt = preempt
	return g
}

func spread(n int, preempt Preempt) []Group {
	var out []Group
	for i := range n {
		g := group(fmt.Sprintf("s%d", i), fmt.Sprintf("10.2.%d.%d/32", i/250, i%250))
		g.Placement = PlacementSpread
		g.Preempt = preempt
		out = append(out, g)
	}
	return out
}

// TestDualMaster checks that two groups that prefer different nodes fail over to each other's node,
// and fail back after the preempt delay.
func TestDualMaster(t *testing.T) {
	back := Preempt{Yes: true, Delay: 30 * time.Second}
	sc := newScene(t, 2, doc(
		preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 150}, back),
		preferring("db", "10.0.0.2/24", map[string]uint8{"n2": 150}, back)))
	sc.want("web=n1:first db=n2:first")
	sc.alive("n1", false)
	sc.want("web=n2:owner-lost")
	sc.alive("n1", true)
	for _, d := range []time.Duration{0, 29 * time.Second} {
		sc.node("n1", func(n *NodeView) { n.FitFor = map[string]time.Duration{"web": d, "db": d} })
		sc.want("")
	}
	sc.node("n1", func(n *NodeView) { n.FitFor = map[string]time.Duration{"web": 30 * time.Second} })
	sc.want("web=n1:preempt")
}

func TestPriority(t *testing.T) {
	p := map[string]uint8{"n1": 150, "n2": 120, "n3": 120, "n4": 0}
	for name, tt := range map[string]struct {
		preempt Preempt
		on      string
		why     Reason
		view    func(*scene)
		want    string
	}{
		"highest priority wins": {on: "", want: "web=n1:first"},
		"lowest name breaks a tie": {
			on:   "web=n1",
			view: func(sc *scene) { sc.alive("n1", false) },
			want: "web=n2:owner-lost",
		},
		"no preempt": {on: "web=n2", want: ""},
		"preempt":    {on: "web=n2", preempt: Preempt{Yes: true}, want: "web=n1:preempt"},
		"equal priority does not preempt": {
			on:      "web=n3",
			preempt: Preempt{Yes: true},
			view:    func(sc *scene) { sc.alive("n1", false) },
			want:    "",
		},
		"manual move is not preempted": {on: "web=n2", why: ReasonMove, preempt: Preempt{Yes: true}, want: ""},
		"node with a failed takeover does not preempt": {
			on:      "web=n2",
			preempt: Preempt{Yes: true},
			view:    func(sc *scene) { sc.node("n1", func(n *NodeView) { n.Failed = map[string]int{"web": 1} }) },
			want:    "",
		},
		"group leaves priority 0": {on: "web=n4", want: "web=n1:document"},
		"priority 0 is better than none": {on: "web=n4", view: func(sc *scene) {
			for _, n := range []string{"n1", "n2", "n3"} {
				sc.alive(n, false)
			}
		}, want: ""},
		"priority 0 is never chosen": {on: "web=n1", view: func(sc *scene) {
			for _, n := range []string{"n1", "n2", "n3"} {
				sc.alive(n, false)
			}
		}, want: ""},
		"weights change the order": {
			on:   "",
			view: func(sc *scene) { sc.adjust("n1", "web", -40) },
			want: "web=n2:first",
		},
		"degraded owner is replaced": {
			on:   "web=n1",
			view: func(sc *scene) { sc.adjust("n1", "web", -40) },
			want: "web=n2:check-failed",
		},
		"degraded owner stays if it is still the best": {
			on:   "web=n1",
			view: func(sc *scene) { sc.adjust("n1", "web", -20) },
			want: "",
		},
		"owner stays if all nodes are degraded": {
			on: "web=n1",
			view: func(sc *scene) {
				sc.adjust("n1", "web", -90)
				sc.adjust("n2", "web", -90)
				sc.adjust("n3", "web", -90)
			},
			want: "",
		},
		"improved standby needs preempt": {
			on:   "web=n1",
			view: func(sc *scene) { sc.adjust("n2", "web", 90) },
			want: "",
		},
		"improved standby preempts": {
			on:      "web=n1",
			preempt: Preempt{Yes: true},
			view:    func(sc *scene) { sc.adjust("n2", "web", 90) },
			want:    "web=n2:preempt",
		},
		"score is capped": {
			on:      "web=n1",
			preempt: Preempt{Yes: true},
			view:    func(sc *scene) { sc.adjust("n1", "web", 110); sc.adjust("n2", "web", 250) },
			want:    "",
		},
		"degradation ignores the preempt delay": {
			on:      "web=n1",
			preempt: Preempt{Yes: true, Delay: time.Hour},
			view: func(sc *scene) {
				sc.adjust("n1", "web", -90)
				sc.node("n2", func(n *NodeView) { n.FitFor = map[string]time.Duration{"web": 0} })
			},
			want: "web=n2:check-failed",
		},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t, 4, doc(preferring("web", "10.0.0.1/24", p, tt.preempt)))
			sc.on(tt.on, max(tt.why, ReasonFirstOwner))
			if tt.view != nil {
				tt.view(sc)
			}
			sc.want(tt.want)
		})
	}
}

// TestPositiveWeight checks that losing a positive weight degrades a node just as gaining a
// negative one does.
func TestPositiveWeight(t *testing.T) {
	byDevice := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 110}, Preempt{})
	byCheck := byDevice
	byDevice.TrackInterfaces = []TrackedInterface{{"eth1", 20}}
	byCheck.Checks = []string{"c"}
	for _, g := range []Group{byDevice, byCheck} {
		d := doc(g)
		d.Checks = []Check{check("c")}
		d.Checks[0].Weight = 20
		sc := newScene(t, 2, d).on("web=n1", ReasonFirstOwner)
		sc.adjust("n1", "web", 20)
		sc.want("")
		sc.adjust("n2", "web", 20)
		sc.want("")
		sc.adjust("n1", "web", 0) // 110 against 120
		sc.want("web=n2:check-failed")
		sc.adjust("n1", "web", 20) // 130 against 120, and no preempt
		sc.want("")
	}
}

// TestWeightsWithoutPriorities checks that weights apply under every placement policy, and
// priorities only under PlacementPriority.
func TestWeightsWithoutPriorities(t *testing.T) {
	for _, placement := range []Placement{PlacementLeader, PlacementSpread} {
		g := group("web", "10.0.0.1/24")
		g.Placement = placement
		g.Priority = map[string]uint8{"n2": 10}
		sc := newScene(t, 2, doc(g)).on("web=n1", ReasonFirstOwner)
		sc.adjust("n1", "web", -1)
		sc.want("web=n2:check-failed")
		sc.adjust("n2", "web", -1)
		sc.want("")
		sc.adjust("n1", "web", 0)
		sc.want("web=n1:check-failed")
	}
}

func TestChecks(t *testing.T) {
	keep := group("web", "10.0.0.1/24")
	release := group("web", "10.0.0.1/24")
	release.WhenAllFail = AllFailRelease
	for _, g := range []Group{keep, release} {
		sc := newScene(t, 2, doc(g)).on("web=n1", ReasonFirstOwner)
		sc.failing("web", "n1")
		sc.want("web=n2:check-failed")
		sc.failing("web")
		sc.want("") // the owner keeps the group
		sc.failing("web", "n1", "n2")
		if g.WhenAllFail != AllFailRelease {
			sc.want("") // the group does not move between failing nodes
			sc.alive("n2", false)
			sc.want("web=n1:owner-lost") // a health check may be wrong, but a lost owner certainly does not serve
			sc.alive("n2", true)
			sc.want("")
			sc.failing("web", "n1")
			sc.want("web=n2:check-failed")
			continue
		}
		sc.alive("n2", false)
		sc.want("") // the owner is lost, and no node passes
		sc.alive("n2", true)
		sc.want("web=-:all-fail")
		sc.want("")
		sc.failing("web", "n1")
		sc.want("web=n2:restore")
		sc.alive("n2", false)
		sc.want("") // the remaining node fails its check, and the group is down already
	}
}

// A node that lacks its own address fails no health check, so it remains the last resort of a group with
// AllFailRelease.
func TestLostAddressNeverReleases(t *testing.T) {
	g := group("web", "10.0.0.1/24")
	g.WhenAllFail = AllFailRelease
	sc := newScene(t, 2, doc(g)).on("web=n1", ReasonFirstOwner)
	sc.node("n2", func(n *NodeView) { put(&n.NoAddress, "web", true) })
	sc.want("")
	sc.failing("web", "n1")
	sc.want("web=n2:check-failed")
	sc.want("")
}

// A drain can wait for a node that takes all groups. A fault cannot.
func TestDrainKeepsGroupsTogether(t *testing.T) {
	noCarrier := func(n *NodeView) { put(&n.Unfit, "wan", true) }
	for name, tt := range map[string]struct {
		owner, standby func(*NodeView)
		want           string
	}{
		"standby has no carrier":    {standby: noCarrier},
		"standby has no LAN":        {standby: func(n *NodeView) { put(&n.NoLAN, "wan", true) }},
		"standby lacks its address": {standby: func(n *NodeView) { put(&n.NoAddress, "wan", true) }},
		"a check fails on both": {
			owner:   func(n *NodeView) { put(&n.Failing, "wan", true) },
			standby: func(n *NodeView) { put(&n.Failing, "wan", true) },
		},
		"each host can serve one group": {
			owner:   func(n *NodeView) { put(&n.Failing, "lan", true) },
			standby: noCarrier,
			want:    "lan=n2:drain",
		},
		"standby is healthy": {standby: func(*NodeView) {}, want: "lan=n2:drain wan=n2:drain"},
	} {
		t.Run(name, func(t *testing.T) {
			wan := group("wan", "10.0.1.1/24")
			wan.Together = []string{"lan"}
			sc := newScene(t, 2, doc(group("lan", "10.0.0.1/24"), wan)).on("lan=n1 wan=n1", ReasonFirstOwner)
			if tt.owner != nil {
				sc.node("n1", tt.owner)
			}
			sc.node("n2", tt.standby)
			sc.s = mustApply(t, sc.s, Command{Drain: &Drain{Node: sc.id("n1"), Drained: true}})
			sc.want(tt.want)
		})
	}
}

// TestServedGroupAvoidsNodeThatFailedToOpen checks that a group that is served despite a failing
// health check does not move to a node that recently failed to bring it up.
func TestServedGroupAvoidsNodeThatFailedToOpen(t *testing.T) {
	sc := newScene(t, 3, doc(group("web", "10.0.0.1/24"))).on("web=n1", ReasonFirstOwner)
	sc.failing("web", "n1", "n3")
	sc.node("n2", func(n *NodeView) { put(&n.Failed, "web", 1) })
	sc.want("")
	sc.failing("web", "n1")
	sc.want("web=n3:check-failed")
	sc.failing("web", "n1", "n3")
	sc.alive("n3", false)
	sc.want("web=n2:owner-lost") // it is not served any more
	sc.failing("web", "n1", "n2")
	sc.node("n2", func(n *NodeView) { n.Failed = nil })
	sc.want("")
}

// TestFirstOwnerWhenAllFail checks that a new group whose health checks fail everywhere gets an
// owner with AllFailKeep, but not with AllFailRelease.
func TestFirstOwnerWhenAllFail(t *testing.T) {
	g := group("web", "10.0.0.1/24")
	for policy, want := range map[AllFailPolicy]string{AllFailKeep: "web=n1:first", AllFailRelease: ""} {
		g.WhenAllFail = policy
		sc := newScene(t, 2, doc(g))
		sc.failing("web", "n1", "n2")
		sc.want(want)
	}
}

// TestReleaseBecomesKeep checks that a released group gets an owner when its policy changes to
// AllFailKeep.
func TestReleaseBecomesKeep(t *testing.T) {
	g := group("web", "10.0.0.1/24")
	g.WhenAllFail = AllFailRelease
	sc := newScene(t, 2, doc(g)).on("web=n2", ReasonFirstOwner)
	sc.failing("web", "n1", "n2")
	sc.want("web=-:all-fail")
	g.WhenAllFail = AllFailKeep
	sc.do(Command{Replace: &Replace{Seen: 1, Document: doc(g)}})
	sc.want("web=n1:first")
}

func TestDrain(t *testing.T) {
	sc := newScene(t, 2, doc(web, db)).on("web=n1 db=n2", ReasonFirstOwner)
	drain := func(name string, yes bool) {
		sc.do(Command{Drain: &Drain{Node: sc.id(name), Drained: yes, By: "root@n1"}})
	}
	drain("n1", true)
	sc.want("web=n2:drain")
	drain("n1", true)
	sc.want("")
	drain("n2", true)
	sc.want("") // a drained owner is better than none
	sc.node("n2", func(n *NodeView) { n.Unfit = map[string]bool{"web": true} })
	sc.want("") // a drained node gets no new groups
	drain("n1", false)
	sc.want("web=n1:owner-unfit db=n1:drain")
	drain("n2", false)
	sc.want("")
}

func TestRetiredOwner(t *testing.T) {
	sc := newScene(t, 2, doc(web, db)).on("web=n1 db=n2", ReasonFirstOwner)
	sc.do(Command{Retire: &Retire{Node: sc.id("n1"), By: "root@n2"}})
	sc.want("web=n2:owner-gone")
}

// TestSpread places 50 groups on 5 nodes and fails one node. Only that node's groups move, and the
// load ends up even.
func TestSpread(t *testing.T) {
	sc := newScene(t, 5, doc(spread(50, Preempt{})...))
	for _, a := range Place(sc.s, sc.v) {
		sc.do(Command{Assign: &a})
	}
	if got := sc.counts(); got != "10 10 10 10 10" {
		t.Fatalf("number of groups on n1 to n5 = %s, want 10 each", got)
	}
	sc.alive("n3", false)
	out := Place(sc.s, sc.v)
	for _, a := range out {
		if sc.s.Assignments[a.Group].Owner != sc.id("n3") || a.Reason != ReasonLost {
			t.Fatalf("Place() after n3 failed proposes %+v, want only the groups of n3 to move, with ReasonLost", a)
		}
		sc.do(Command{Assign: &a})
	}
	if got := sc.counts(); len(out) != 10 || got != "13 13 0 12 12" {
		t.Fatalf("after n3 failed, %d groups moved and n1 to n5 have %s; want 10 moves and 13 13 0 12 12",
			len(out), got)
	}
	sc.alive("n3", true)
	sc.want("") // a returning node does not preempt
}

func (sc *scene) counts() string {
	var out []string
	for i := range len(sc.s.Nodes) - 1 { // all nodes except the witness
		n := 0
		for _, a := range sc.s.Assignments {
			if a.Owner == (InstanceID{byte(i + 1)}) {
				n++
			}
		}
		out = append(out, fmt.Sprint(n))
	}
	return strings.Join(out, " ")
}

// TestSpreadRebalancesOnReturn checks that, with preempt, a returning node gets its share with the
// fewest possible moves.
func TestSpreadRebalancesOnReturn(t *testing.T) {
	sc := newScene(t, 3, doc(spread(9, Preempt{Yes: true, Delay: time.Minute})...))
	for i := range 9 {
		sc.on(fmt.Sprintf("s%d=n%d", i, 1+i%2), ReasonLost)
	}
	sc.node("n3", func(n *NodeView) {
		n.FitFor = map[string]time.Duration{}
		for i := range 9 {
			n.FitFor[fmt.Sprintf("s%d", i)] = 59 * time.Second
		}
	})
	sc.want("")
	sc.node("n3", func(n *NodeView) { n.FitFor = nil })
	sc.want("s8=n3:preempt s6=n3:preempt s7=n3:preempt")
	if got := sc.counts(); got != "3 3 3" {
		t.Fatalf("number of groups on n1 to n3 after rebalancing = %s, want 3 each", got)
	}
}

func TestSpreadWeights(t *testing.T) {
	groups := spread(4, Preempt{Yes: true})
	groups[0].Weight = 3
	sc := newScene(t, 2, doc(groups...))
	sc.want("s0=n1:first s1=n2:first s2=n2:first s3=n2:first")
	groups[1].Weight = 2 // 3 against 4: not worth a move
	sc.do(Command{Replace: &Replace{Seen: 1, Document: doc(groups...)}})
	sc.want("")
	groups[0].Weight = 1 // 1 against 4: a group of weight 1 moves
	sc.do(Command{Replace: &Replace{Seen: 2, Document: doc(groups...)}})
	sc.want("s3=n1:preempt")
}

// TestSpreadAvoidsNeedlessMoves checks that balancing skips small gains, manually moved groups, and
// nodes that failed to bring a group up.
func TestSpreadAvoidsNeedlessMoves(t *testing.T) {
	groups := spread(3, Preempt{Yes: true})
	groups[0].Weight = 2
	groups[1].Weight = 2
	sc := newScene(t, 2, doc(groups...)).on("s0=n1 s1=n1 s2=n2", ReasonLost)
	sc.want("") // 4 against 1
	sc.on("s2=n1", ReasonMove).on("s1=n1 s0=n1", ReasonMove)
	sc.want("") // 5 against 0, but the groups were moved manually
	sc.on("s2=n1", ReasonLost)
	sc.node("n2", func(n *NodeView) { n.Failed = map[string]int{"s2": 1} })
	sc.want("")
	sc.node("n2", func(n *NodeView) { n.Failed = nil })
	sc.want("s2=n2:preempt")
}

func TestScoreAndExclusionReason(t *testing.T) {
	g := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 150, "n3": 0}, Preempt{})
	sc := newScene(t, 3, doc(g))
	sc.adjust("n1", "web", 200)
	sc.adjust("n2", "web", -200)
	sc.adjust("n3", "web", 50)
	for name, want := range map[string]struct {
		score int
		may   bool
	}{"n1": {254, true}, "n2": {1, true}, "n3": {0, false}, "w": {0, false}} {
		if got := Score(sc.s, sc.v, "web", sc.id(name)); got != want.score {
			t.Errorf("Score(%s) = %d, want %d", name, got, want.score)
		}
		if got := isEligible(sc.s, sc.v, "web", sc.id(name)); got != want.may {
			t.Errorf("eligibility of %s = %v, want %v", name, got, want.may)
		}
	}
	if Score(sc.s, sc.v, "nosuch", sc.id("n1")) != 0 || Score(sc.s, sc.v, "web", InstanceID{99}) != 0 ||
		isEligible(sc.s, sc.v, "nosuch", sc.id("n1")) {
		t.Error("an unknown group or node has a score or is eligible, want score 0 and ineligible")
	}
	sc.failing("web", "n1")
	sc.do(Command{Drain: &Drain{Node: sc.id("n2"), Drained: true}})
	if isEligible(sc.s, sc.v, "web", sc.id("n1")) || isEligible(sc.s, sc.v, "web", sc.id("n2")) {
		t.Error("n1 (failing health check) or n2 (drained) is eligible, want both excluded")
	}
}

func isEligible(s *State, v PlacementView, group string, id InstanceID) bool {
	g, ok := s.Document.Group(group)
	node, known := s.Nodes[id]
	nodeView := v.Nodes[id]
	return ok && known && v.exclusionReason(s, &node, &nodeView, &g, waiver{}) == 0 &&
		!isExcludedByRole(s, id, &nodeView, &g)
}

// TestViewEqual checks that Equal detects a difference in every field of a NodeView.
func TestViewEqual(t *testing.T) {
	id := InstanceID{1}
	same := PlacementView{Nodes: map[InstanceID]NodeView{id: {}}}
	if !same.Equal(PlacementView{Nodes: map[InstanceID]NodeView{id: {}}}) || same.Equal(PlacementView{}) {
		t.Error("Equal() is false for identical views or true for views with different nodes, want the opposite")
	}
	of := reflect.TypeFor[NodeView]()
	for i := range of.NumField() {
		var n NodeView
		switch f := reflect.ValueOf(&n).Elem().Field(i); f.Kind() {
		case reflect.Bool:
			f.SetBool(true)
		default:
			f.Set(reflect.MakeMap(f.Type()))
			f.SetMapIndex(reflect.ValueOf("web"), reflect.Zero(f.Type().Elem()))
		}
		if same.Equal(PlacementView{Nodes: map[InstanceID]NodeView{id: n}}) {
			t.Errorf("Equal() = true for views that differ in NodeView.%s, want false", of.Field(i).Name)
		}
	}
}

// TestFit checks that priority 0 affects eligibility but not Healthy, and that a failing health
// check affects both, even at priority 0.
func TestFit(t *testing.T) {
	sc := newScene(t, 3, doc(preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 0, "n2": 0}, Preempt{})))
	sc.failing("web", "n2")
	for name, want := range map[string]bool{"n1": true, "n2": false, "n3": true, "w": false} {
		if got := Healthy(sc.s, sc.v, &sc.s.Document.Groups[0], sc.id(name)); got != want {
			t.Errorf("Healthy(%s) = %v, want %v", name, got, want)
		}
		wantEligible := want && name != "n1" // n1 has priority 0
		if got := isEligible(sc.s, sc.v, "web", sc.id(name)); got != wantEligible {
			t.Errorf("isEligible(%s) = %v, want %v", name, got, wantEligible)
		}
	}
}
