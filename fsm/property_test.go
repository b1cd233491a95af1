package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"
)

// A generator produces random states and views, which depend only on the seed.
type generator struct{ *rand.Rand }

func newGenerator(seed uint64) generator { return generator{rand.New(rand.NewPCG(seed, 5))} }

func (gen generator) chance(percent int) bool { return gen.IntN(100) < percent }

func (gen generator) group(i int, nodes []Node) Group {
	g := Group{
		Name:        fmt.Sprintf("g%02d", i),
		Addresses:   []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), 24)},
		Placement:   Placement(1 + gen.IntN(3)),
		WhenAllFail: AllFailPolicy(gen.IntN(3)),
		Weight:      gen.IntN(5),
		Priority:    map[string]uint8{},
	}
	if gen.chance(50) {
		g.Preempt = Preempt{Yes: true, Delay: time.Duration(gen.IntN(3)) * time.Second}
	}
	for _, n := range nodes {
		if gen.chance(40) {
			g.Priority[n.Name] = []uint8{0, 50, 100, 100, 150, 254}[gen.IntN(6)]
		}
	}
	if gen.chance(30) {
		g.Checks = []string{"up"}
	}
	if gen.chance(30) {
		g.TrackInterfaces = []TrackedInterface{{"eth1", -20}}
	}
	return g
}

// addAffinities adds random apart and together constraints that keep the configuration valid.
func (gen generator) addAffinities(d *Document) {
	for range gen.IntN(2 * len(d.Groups)) {
		i, j := gen.IntN(len(d.Groups)), gen.IntN(len(d.Groups))
		was := d.Groups[i]
		g := &d.Groups[i]
		other := d.Groups[j]
		if gen.chance(60) {
			g.Apart = append(slices.Clone(g.Apart), other.Name)
		} else {
			g.Together = append(slices.Clone(g.Together), other.Name)
			g.Placement = other.Placement
			g.Preempt = other.Preempt
		}
		if d.Check() != nil {
			d.Groups[i] = was
		}
	}
}

func (gen generator) state() *State {
	s := &State{Cluster: ClusterID{9}, Index: 1000, Nodes: map[InstanceID]Node{}, Assignments: map[string]Assignment{}}
	var nodes []Node
	for i := range 1 + gen.IntN(5) {
		role := Member
		if gen.chance(10) {
			role = Witness
		}
		n := node(InstanceID{byte(i + 1)}, fmt.Sprintf("n%d", i+1), role)
		nodes = append(nodes, n)
		s.Nodes[n.ID] = n
		if gen.chance(10) {
			s.Drained = cloneMap(s.Drained)
			s.Drained[n.ID] = true
		}
	}
	s.Document = Document{MaxHold: time.Second, Checks: []Check{
		{
			Name:     "up",
			TCP:      "127.0.0.1:80",
			Interval: time.Second,
			Timeout:  time.Second,
			Rise:     1,
			Fall:     1,
			Weight:   []int{0, 20, -20}[gen.IntN(3)],
		},
	}}
	for i := range 1 + gen.IntN(12) {
		s.Document.Groups = append(s.Document.Groups, gen.group(i, nodes))
	}
	gen.addAffinities(&s.Document)
	for i, g := range s.Document.Groups {
		a := Assignment{Epoch: uint64(i + 1), Reason: Reason(1 + gen.IntN(int(ReasonCheckRecovered)))}
		switch gen.IntN(10) {
		case 0:
			continue
		case 1:
			a.Reason = ReasonNoHealthyNode
		case 2:
			a.Owner = InstanceID{99}
		default:
			a.Owner = nodes[gen.IntN(len(nodes))].ID
		}
		s.Assignments[g.Name] = a
		s.Events = append(s.Events, &Event{
			Index:  a.Epoch,
			Kind:   EventOwnerChanged,
			Group:  g.Name,
			To:     a.Owner,
			Reason: a.Reason,
			Opened: gen.chance(80),
		})
	}
	return s
}

func (gen generator) view(s *State) PlacementView {
	v := PlacementView{Nodes: map[InstanceID]NodeView{}}
	trouble := gen.IntN(40) // percent
	for i := range len(s.Nodes) {
		id := InstanceID{byte(i + 1)}
		n := NodeView{Alive: !gen.chance(trouble / 2), Stopping: gen.chance(trouble / 4)}
		for _, g := range s.Document.Groups {
			if gen.chance(trouble / 3) {
				put(&n.Unfit, g.Name, true)
			}
			if gen.chance(trouble) {
				put(&n.Failing, g.Name, true)
			}
			if gen.chance(trouble) {
				put(&n.Failing, g.Name, true)
				if s.Assignments[g.Name].Owner == id {
					put(&n.StartFailed, g.Name, true)
				} else {
					put(&n.BackingOff, g.Name, true)
				}
			}
			if gen.chance(trouble / 2) {
				put(&n.OtherRole, g.Name, true)
			}
			if gen.chance(trouble / 2) {
				put(&n.NoLAN, g.Name, true)
			}
			if gen.chance(trouble) {
				put(&n.Failed, g.Name, 1+gen.IntN(3))
			}
			if gen.chance(trouble) {
				put(&n.Adjust, g.Name, gen.IntN(60)-40)
			}
			if gen.chance(trouble) {
				put(&n.FitFor, g.Name, time.Duration(gen.IntN(4))*time.Second)
				put(&n.LoweredFor, g.Name, time.Duration(gen.IntN(4))*time.Second)
			}
			if s.Assignments[g.Name].Owner == id && gen.chance(trouble/3) {
				put(&n.Overdue, g.Name, true)
			}
		}
		v.Nodes[id] = n
		if gen.chance(30) {
			v.Leader = id
		}
	}
	return v
}

func put[V any](gen *map[string]V, key string, v V) {
	if *gen == nil {
		*gen = map[string]V{}
	}
	(*gen)[key] = v
}

const randomRuns = 2000

// commit applies one assignment, after checking that the view does not list the new owner as
// overdue.
func commit(t *testing.T, s *State, v PlacementView, a Assign) *State {
	t.Helper()
	if n := v.Nodes[a.Owner]; n.Overdue[a.Group] {
		t.Fatalf("Place() proposes %+v, whose owner is overdue for the group; want another node", a)
	}
	return mustApply(t, s, Command{Assign: &a})
}

// TestPlaceInvariants checks the documented guarantees of Place on random states and views.
func TestPlaceInvariants(t *testing.T) {
	for seed := range uint64(randomRuns) {
		gen := newGenerator(seed)
		s := gen.state()
		v := gen.view(s)
		out := Place(s, v)
		if again := Place(s, v); !reflect.DeepEqual(again, out) {
			t.Fatalf("seed %d: Place() is not deterministic:\n first %+v\nsecond %+v", seed, out, again)
		}
		after := s
		for _, a := range out {
			checkAssign(t, seed, s, v, a)
			after = commit(t, after, v, a)
		}
		if again := Place(after, v); len(again) != 0 {
			t.Fatalf("seed %d: Place() after committing %+v = %+v, want no moves", seed, out, again)
		}
		checkFinalPlacement(t, seed, after, v)
	}
}

// checkAssign checks that a group is assigned only to a suitable node, and that it leaves a healthy
// owner only if the configuration requires that.
func checkAssign(t *testing.T, seed uint64, s *State, v PlacementView, a Assign) {
	t.Helper()
	g, _ := s.Document.Group(a.Group)
	was, had := s.Assignments[a.Group]
	anyEligible := false
	for id := range s.Nodes {
		anyEligible = anyEligible || isEligible(s, v, a.Group, id) && !v.Nodes[id].Overdue[a.Group]
	}
	if a.Seen != was.Epoch || had && a.Owner == was.Owner {
		t.Fatalf("seed %d: Place() proposes %+v for the assignment %+v, want its epoch in Seen and a different owner",
			seed, a, was)
	}
	switch to := v.Nodes[a.Owner]; {
	case to.OtherRole[a.Group]:
		t.Fatalf("seed %d: Place() proposes %+v, whose owner is in another role; want another node or none", seed, a)
	case a.Owner.IsZero():
		if a.Reason != ReasonNoHealthyNode || anyEligible || g.WhenAllFail != AllFailRelease ||
			!v.Nodes[was.Owner].Failing[a.Group] {
			t.Fatalf("seed %d: Place() releases the group with %+v, want that only if all nodes fail and the policy is AllFailRelease",
				seed, a)
		}
	case isEligible(s, v, a.Group, a.Owner):
	case !anyEligible && v.exclusionReason(s, new(s.Nodes[a.Owner]), &to, &g, waiver{}) == ReasonNoLAN:
	case !anyEligible && to.BackingOff[a.Group] &&
		v.exclusionReason(s, new(s.Nodes[a.Owner]), &to, &g, waiver{}) == ReasonCheck:
	case anyEligible, g.WhenAllFail == AllFailRelease,
		v.exclusionReason(s, new(s.Nodes[a.Owner]), &to, &g, waiver{}) != ReasonCheck:
		t.Fatalf("seed %d: Place() proposes %+v, whose owner is ineligible; want an eligible node or a permitted fallback",
			seed, a)
	}
	ownerHealthy := had && isEligible(s, v, a.Group, was.Owner) && !v.Nodes[was.Owner].Overdue[a.Group]
	hasAffinity := len(g.Apart)+len(g.Together) > 0 || linked(s, a.Group)
	switch a.Reason {
	case ReasonAntiAffinity, ReasonAffinity:
		if !ownerHealthy || !hasAffinity {
			t.Fatalf("seed %d: Place() proposes %+v, want this reason only for a group with a healthy owner and an affinity",
				seed, a)
		}
	case ReasonPreempt:
		if !ownerHealthy || !g.Preempt.Yes || g.Placement == PlacementLeader {
			t.Fatalf("seed %d: Place() proposes %+v, want preemption only from a healthy owner, if it is enabled and applies",
				seed, a)
		}
	default:
		if ownerHealthy && a.Reason != ReasonCheck {
			t.Fatalf("seed %d: Place() proposes %+v, want a healthy owner to keep its group", seed, a)
		}
	}
}

// linked reports whether another group wants to be apart from or together with this one.
func linked(s *State, group string) bool {
	return slices.ContainsFunc(s.Document.Groups, func(g Group) bool {
		return slices.Contains(g.Apart, group) || slices.Contains(g.Together, group)
	})
}

// checkFinalPlacement checks that no group remains on an ineligible node while an eligible one
// exists, and that groups that must be together share a node if one is eligible for them all.
func checkFinalPlacement(t *testing.T, seed uint64, s *State, v PlacementView) {
	t.Helper()
	p := newPlan(s, v)
	for i := range p.units {
		u := &p.units[i]
		if p.minPenalty(u) > penaltyFailedOpen {
			continue
		}
		for _, g := range u.members {
			if at := p.owner(g); at == noNode || at != p.currentNode(u) ||
				!p.isEligible(u, at) && !(p.isServedBy(u, at) && p.minPenalty(u) == penaltyFailedOpen) {
				t.Fatalf("seed %d: group %s remains on node index %d, want it on an eligible node together with its unit",
					seed, p.groups[g].Name, at)
			}
		}
	}
}

// TestPlaceIsStableUnderPartialCommit replans after each assignment of a plan is committed, as the
// leader does, and checks that no additional moves appear.
func TestPlaceIsStableUnderPartialCommit(t *testing.T) {
	for seed := range uint64(randomRuns) {
		gen := newGenerator(seed)
		s := gen.state()
		v := gen.view(s)
		out := Place(s, v)
		v.Pending = true
		for i, a := range out {
			s = commit(t, s, v, a)
			for _, b := range Place(s, v) {
				if !slices.ContainsFunc(out[i+1:], func(c Assign) bool { return c.Group == b.Group }) {
					t.Fatalf("seed %d: with the plan %+v and %d moves committed, Place() adds %+v; want only the remaining moves",
						seed, out, i+1, b)
				}
			}
		}
	}
}

// TestPlaceDoesNotMoveUnrelatedGroups checks that a change to one group moves no other group,
// except those with apart or together constraints, or with placement spread and preempt.
func TestPlaceDoesNotMoveUnrelatedGroups(t *testing.T) {
	for seed := range uint64(randomRuns) {
		gen := newGenerator(seed)
		s := gen.state()
		v := gen.view(s)
		for _, a := range Place(s, v) {
			s = commit(t, s, v, a)
		}
		changed := gen.IntN(len(s.Document.Groups))
		was := s.Document.Groups[changed]
		s.Document.Groups = slices.Clone(s.Document.Groups)
		g := gen.group(changed, slices.Collect(func(yield func(Node) bool) {
			for _, n := range s.Nodes {
				_ = yield(n)
			}
		}))
		g.Apart = was.Apart
		g.Together = was.Together
		s.Document.Groups[changed] = g
		if s.Document.Check() != nil {
			continue
		}
		for _, a := range Place(s, v) {
			moved, _ := s.Document.Group(a.Group)
			if a.Group != g.Name && len(moved.Apart)+len(moved.Together) == 0 && !linked(s, a.Group) &&
				(moved.Placement != PlacementSpread || !moved.Preempt.Yes) {
				t.Fatalf("seed %d: after a change to group %s, Place() proposes %+v; want unrelated groups to stay",
					seed, g.Name, a)
			}
		}
	}
}

// TestExplainAgreesWithPlace checks that ExplainMoves describes every result of Place, and every
// node.
func TestExplainAgreesWithPlace(t *testing.T) {
	for seed := range uint64(randomRuns / 10) {
		gen := newGenerator(seed)
		s := gen.state()
		v := gen.view(s)
		for _, g := range s.Document.Groups {
			e, err := ExplainMoves(s, v, g.Name, Place(s, v))
			if err != nil || len(e.Next) == 0 || len(e.Candidates) != len(s.Nodes) {
				t.Fatalf("seed %d: ExplainMoves() = %+v, %v; want at least one next event and a candidate for each node",
					seed, e, err)
			}
		}
	}
}

// FuzzPlace checks the assignments of Place, and that the placement comes to rest.
func FuzzPlace(f *testing.F) {
	f.Add(uint64(1), uint64(2))
	// With these seeds, the first plan reunites groups that must be together.
	f.Add(uint64(181), uint64(0))
	f.Add(uint64(20463), uint64(143242))
	f.Add(uint64(35843), uint64(250902))
	f.Fuzz(func(t *testing.T, a, b uint64) {
		s := newGenerator(a).state()
		v := newGenerator(b).view(s)
		commitPlan := func() {
			for _, as := range Place(s, v) {
				checkAssign(t, a, s, v, as)
				s = commit(t, s, v, as)
			}
		}
		units := len(newPlan(s, v).units)
		commitPlan()
		if len(newPlan(s, v).units) < units {
			commitPlan()
		}
		if again := Place(s, v); len(again) != 0 {
			t.Fatalf("Place() after committing its result = %+v, want no moves", again)
		}
	})
}

// TestApplyAll checks that ApplyAll is equivalent to repeated calls of Apply and does not modify
// the original state.
func TestApplyAll(t *testing.T) {
	for seed := range uint64(randomRuns / 4) {
		gen := newGenerator(seed)
		before := gen.state()
		was, err := before.Encode()
		if err != nil {
			t.Fatal(err)
		}
		var entries []Entry
		one := before
		for i := range 30 {
			c := Command{At: time.Unix(int64(i), 0)}
			switch g := before.Document.Groups[gen.IntN(len(before.Document.Groups))].Name; {
			case gen.chance(90):
				c.Assign = &Assign{
					Group:  g,
					Owner:  InstanceID{byte(1 + gen.IntN(4))},
					Seen:   one.Assignments[g].Epoch,
					Reason: ReasonMove,
				}
				if gen.chance(10) {
					c.Assign.Seen++ // stale
				}
			case gen.chance(50):
				c.Lead = &Lead{Node: InstanceID{1}}
			default:
				c.Report = &Report{Opened: []TakeoverTiming{{Group: g, Epoch: one.Assignments[g].Epoch}}}
			}
			e := Entry{Index: before.Index + 1 + uint64(i), Term: before.Term + uint64(i/10), Command: c}
			entries = append(entries, e)
			one, _ = one.Apply(e.Index, e.Term, c)
		}
		all, errs := before.ApplyAll(entries)
		if !reflect.DeepEqual(all, one) || len(errs) != len(entries) {
			t.Fatalf("seed %d: ApplyAll() differs from repeated Apply:\n got %+v\nwant %+v", seed, all, one)
		}
		if now, err := before.Encode(); err != nil || !bytes.Equal(now, was) {
			t.Fatalf("seed %d: original state after ApplyAll = %s, %v; want it unchanged at %s", seed, now, err, was)
		}
	}
}
