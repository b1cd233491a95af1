package fsm

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func (sc *scene) drain(name string, drained bool) {
	sc.do(Command{Drain: &Drain{Node: sc.id(name), Drained: drained}})
}

// setPriorities replaces the priorities of the first group.
func (sc *scene) setPriorities(priorities map[string]uint8) {
	d := sc.s.Document
	d.Groups = slices.Clone(d.Groups)
	d.Groups[0].Priority = priorities
	sc.do(Command{Replace: &Replace{Seen: d.Revision, Document: d}})
}

func (sc *scene) wantKept(want map[string]Reason) {
	sc.t.Helper()
	if diff := cmp.Diff(want, sc.s.KeptGroups()); diff != "" {
		sc.t.Errorf("KeptGroups() differs (-want +got):\n%s", diff)
	}
}

func TestReturnedGroupOutlastsOnlyAnEarlierDrain(t *testing.T) {
	sc := newScene(t, 2, doc(group("web", "10.0.0.1/24"))).on("web=n1", ReasonFirstOwner)
	sc.drain("n1", true)
	sc.want("web=n2:drain")
	sc.on("web=n1", ReasonStopFailed).want("")
	sc.wantKept(map[string]Reason{"web": ReasonDrain})

	sc.drain("n1", false)
	sc.wantKept(map[string]Reason{})
	sc.drain("n1", true)
	sc.wantKept(map[string]Reason{})
	sc.want("web=n2:drain")
}

func TestReturnedGroupOutlastsOnlyAnEarlierPriorityOfZero(t *testing.T) {
	sc := newScene(t, 2, doc(group("web", "10.0.0.1/24"))).on("web=n1", ReasonStopFailed)
	sc.setPriorities(map[string]uint8{"n1": 0})
	sc.want("web=n2:document")
	sc.on("web=n1", ReasonStopFailed).want("")
	sc.setPriorities(map[string]uint8{"n1": 0, "n2": 120}) // an unrelated change
	sc.want("")
	sc.wantKept(map[string]Reason{"web": ReasonConfigChanged})
}

func TestPreferencesDoNotMoveReturnedGroup(t *testing.T) {
	for name, tt := range map[string]struct {
		edit func(*Group)
		want string
	}{
		"priority": {func(g *Group) {
			g.Placement, g.Preempt.Yes, g.Priority = PlacementPriority, true, map[string]uint8{"n2": 200}
		}, "db=n2:preempt"},
		"spread": {func(g *Group) { g.Placement, g.Preempt.Yes = PlacementSpread, true }, "db=n2:preempt"},
		"apart": {func(g *Group) {
			if g.Name == "web" {
				g.Apart = []string{"db"}
			}
		}, "db=n2:apart"},
	} {
		t.Run(name, func(t *testing.T) {
			db, web := group("db", "10.0.0.1/24"), group("web", "10.0.0.2/24")
			tt.edit(&db)
			tt.edit(&web)
			sc := newScene(t, 2, doc(db, web)).on("db=n1", ReasonFirstOwner).on("web=n1", ReasonStopFailed)
			sc.want(tt.want)
			sc.on("db=n1", ReasonStopFailed).want("")
		})
	}
}

// A partner follows the returned group despite a drain, but despite priority 0 only if that made it leave.
func TestPartnerOfReturnedGroup(t *testing.T) {
	web, db := group("web", "10.0.0.1/24"), group("db", "10.0.0.2/24")
	web.Together = []string{"db"}
	sc := newScene(t, 2, doc(web, db)).on("web=n2", ReasonDrain)
	sc.drain("n1", true)
	sc.on("db=n1", ReasonStopFailed).want("web=n1:together")

	sc.setPriorities(map[string]uint8{"n1": 0})
	sc.on("web=n2", ReasonConfigChanged).on("db=n1", ReasonStopFailed).want("web=n1:together")
	sc.wantKept(map[string]Reason{"db": ReasonDrain, "web": ReasonConfigChanged})

	sc.on("web=n2", ReasonLost).on("db=n1", ReasonStopFailed).want("")
	e, err := ExplainMoves(sc.s, sc.v, "db", nil)
	want := []string{
		"db has returned to n1, because its service failed to stop there (`quorate events` has the hook's error); " +
			"preemption is off until the next move or failover",
		"the group stays although n1 is drained, until you run `quorate drain n1` again",
		"the groups that must be together are split, because the service of one failed to stop; fix its hook, and " +
			"move that group to the others",
		"placement is leader: the owner keeps the group even if another node becomes the leader",
	}
	if diff := cmp.Diff(want, e.Next); err != nil || diff != "" {
		t.Errorf("ExplainMoves(db) error = %v, want nil; Next (-want +got):\n%s", err, diff)
	}
}

// On healthy nodes whose stop hooks fail at random, the moves and returns must come to an end.
func TestReturnsComeToRest(t *testing.T) {
	for seed := range uint64(randomRuns) {
		gen := newGenerator(seed)
		s := gen.state()
		v := PlacementView{Nodes: map[InstanceID]NodeView{}}
		failing := map[InstanceID]map[string]bool{}
		for _, n := range SortedByName(s.Nodes) {
			v.Nodes[n.ID] = NodeView{Alive: true}
			failing[n.ID] = map[string]bool{}
			for _, g := range s.Document.Groups {
				failing[n.ID][g.Name] = gen.chance(50)
			}
		}
		// Groups that share a link-local address cannot be split. The old owner ends their loop by not asking.
		followsReturn := func(s *State, a Assign) bool {
			return slices.ContainsFunc(s.Document.AffinitySetOf(a.Group), func(g *Group) bool {
				other := s.Assignments[g.Name]
				return a.Reason == ReasonAffinity && other.Owner == a.Owner && other.Reason == ReasonStopFailed
			})
		}
		for round := 0; ; round++ {
			moves := Place(s, v)
			if len(moves) == 0 {
				break
			}
			if round > 4*len(s.Document.Groups) {
				t.Fatalf("seed %d: Place() still proposes %+v after %d rounds, want no moves", seed, moves, round)
			}
			before := s
			for _, a := range moves {
				s = commit(t, s, v, a)
			}
			for _, a := range moves {
				was := before.Assignments[a.Group]
				if a.Reason.IsUnforced() && failing[was.Owner][a.Group] && !(was.Reason == ReasonStopFailed && followsReturn(s, a)) {
					back := Assign{Group: a.Group, Owner: was.Owner, Seen: s.Assignments[a.Group].Epoch, Reason: ReasonStopFailed}
					s = commit(t, s, v, back)
				}
			}
		}
	}
}
