package placement_test

import (
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/placement"
)

// reports holds what the nodes n1, n2 and n3 report about the group web.
type reports [3]placement.Report

// inputsWith returns the inputs of a cluster in which n2 owns the group web. edit may change the group.
func inputsWith(t *testing.T, all reports, edit func(*fsm.Group)) *placement.Inputs {
	c := settledCluster(t, serving)
	in := c.Core.Controller.Inputs()
	state := *in.State
	g := state.Document.Groups[0]
	g.VRRP = fsm.VRRP{}
	if edit != nil {
		edit(&g)
	}
	state.Document.Groups = []fsm.Group{g}
	in.State = &state
	for i, r := range all {
		n := in.Nodes[c.Nodes[i].ID]
		n.Reports = map[string]placement.Report{"web": r}
		in.Nodes[c.Nodes[i].ID] = n
	}
	return in
}

// targets returns the new owners that Decide chooses. It writes "none" for a release.
func targets(in *placement.Inputs) string {
	var names []string
	for _, a := range placement.Decide(in).Moves {
		if a.Owner.IsZero() {
			names = append(names, "none")
		} else {
			names = append(names, in.State.NameOf(a.Owner))
		}
	}
	return strings.Join(names, " ")
}

func changeNode(in *placement.Inputs, name string, change func(*placement.Node)) {
	node, _ := in.State.NodeByName(name)
	n := in.Nodes[node.ID]
	change(&n)
	in.Nodes[node.ID] = n
}

var (
	healthy   = placement.Report{}
	noAddress = placement.Report{NoAddress: true}
	noAdverts = placement.Report{NoAddress: true, NoAdverts: true}
	failing   = placement.Report{Unfit: election.UnfitCheckFailed}
	lowered   = placement.Report{Adjust: -20}
	unproven  = placement.Report{Unfit: election.UnfitCheckNotPassedYet}
	noCarrier = placement.Report{Unfit: election.UnfitNoCarrier}
	replica   = placement.Report{Unfit: election.UnfitRoleCheckFailed, OtherRole: true}
)

func withVRRP(g *fsm.Group)    { g.VRRP.ID = 51 }
func withHold(g *fsm.Group)    { g.VRRP = fsm.VRRP{ID: 51, Outranked: fsm.OutrankedHold} }
func withRelease(g *fsm.Group) { g.WhenAllFail = fsm.AllFailRelease }

func withOwnerPriority(priority uint8) func(*fsm.Group) {
	return func(g *fsm.Group) {
		g.Placement, g.Priority = fsm.PlacementPriority, map[string]uint8{"n2": priority}
	}
}

func TestLostAddressCountsOnlyAgainstABetterNode(t *testing.T) {
	// A weighted health check that keeps failing on all nodes holds no other move back.
	stuck := placement.Report{Adjust: -20, Checks: election.CheckReport{Trend: election.TrendDoubtful, Subject: 1}}
	stuckOwner := placement.Report{Adjust: -20, NoAddress: true,
		Checks: election.CheckReport{Trend: election.TrendFailing, Subject: 1}}
	for name, tt := range map[string]struct {
		reports reports
		edit    func(*fsm.Group)
		want    string
	}{
		"a sound node comes first":          {reports{noAddress, noAddress, healthy}, nil, "n3"},
		"no node has its address":           {reports{noAddress, noAddress, noAddress}, withRelease, ""},
		"the others have worse weights":     {reports{lowered, noAddress, lowered}, nil, ""},
		"the weights match the priorities":  {reports{lowered, noAddress, lowered}, withOwnerPriority(120), ""},
		"the priorities outweigh them":      {reports{lowered, noAddress, lowered}, withOwnerPriority(121), "n1"},
		"the others outrank the owner":      {reports{lowered, noAddress, lowered}, withOwnerPriority(50), "n1"},
		"the others have the same weights":  {reports{stuck, stuckOwner, stuck}, nil, "n1"},
		"the others are replicas":           {reports{replica, noAddress, replica}, withRelease, ""},
		"the owner's service is dead":       {reports{failing, failing, noAddress}, nil, "n3"},
		"the owner's weights are lowered":   {reports{lowered, lowered, noAddress}, nil, "n3"},
		"only an unproven node is sound":    {reports{unproven, lowered, noAddress}, nil, "n3"},
		"the owner sends adverts":           {reports{noAdverts, failing, noAdverts}, withVRRP, ""},
		"the owner would yield to a router": {reports{lowered, noAdverts, failing}, withVRRP, ""},
		"the owner would not yield":         {reports{lowered, noAdverts, failing}, withHold, "n1"},
		"the owner has lost its carrier":    {reports{failing, noCarrier, noAdverts}, withVRRP, "n3"},
		"the adverts use another interface": {reports{failing, failing, noAddress}, withVRRP, "n3"},
	} {
		if got := targets(inputsWith(t, tt.reports, tt.edit)); got != tt.want {
			t.Errorf("if %s, the group moves to %q, want %q", name, got, tt.want)
		}
	}
}

// Whether a lost address counts depends on the other nodes, and must not change with every move.
func TestLostAddressCausesNoCycle(t *testing.T) {
	base := inputsWith(t, reports{}, nil)
	nodes := fsm.SortedByName(base.State.Nodes)
	r := rand.New(rand.NewPCG(1, 2))
	sometimes := func() bool { return r.IntN(4) == 0 }
	kinds := []placement.Report{healthy, healthy, healthy, failing, unproven, replica, {Unfit: election.UnfitNoLAN}}
	for range 20000 {
		in, state := *base, *base.State
		in.State, in.Nodes = &state, maps.Clone(base.Nodes)
		g := state.Document.Groups[0]
		g.Placement, g.Preempt = fsm.PlacementPriority, fsm.Preempt{Yes: r.IntN(2) == 0}
		g.Priority = map[string]uint8{}
		if sometimes() {
			withVRRP(&g)
		} else if sometimes() {
			withHold(&g)
		}
		if sometimes() {
			withRelease(&g)
		}
		state.Drained = map[fsm.InstanceID]bool{}
		for _, node := range nodes {
			g.Priority[node.Name] = uint8(100 + 15*r.IntN(3))
			state.Drained[node.ID] = r.IntN(16) == 0
			report := kinds[r.IntN(len(kinds))]
			report.Adjust = -20 * r.IntN(2)
			report.NoAddress = r.IntN(3) == 0
			report.NoAdverts = g.VRRP.ID != 0 && sometimes()
			n := in.Nodes[node.ID]
			n.Reports = map[string]placement.Report{"web": report}
			n.Failures = map[string]placement.Failure{"web": {Count: max(0, r.IntN(8)-5)}}
			in.Nodes[node.ID] = n
		}
		state.Document.Groups = []fsm.Group{g}
		var owners []string
		for moves := placement.Decide(&in).Moves; len(moves) > 0; moves = placement.Decide(&in).Moves {
			owners = append(owners, state.NameOf(moves[0].Owner))
			if len(owners) > len(nodes) {
				t.Fatalf("the group %+v moves to %q with the nodes %+v, want it to settle", g, owners, in.Nodes)
			}
			state.Assignments = map[string]fsm.Assignment{"web": {Owner: moves[0].Owner, Epoch: 1, Reason: moves[0].Reason}}
		}
	}
}

// The node forgets the loss when it applies the move, and its report from before must not undo the move.
func TestManualMoveOutlastsOldReportOfLostAddress(t *testing.T) {
	in := inputsWith(t, reports{healthy, noAddress, healthy}, nil)
	a := in.State.Assignments["web"]
	a.Reason = fsm.ReasonMove
	in.State.Assignments = map[string]fsm.Assignment{"web": a}
	for applied, want := range map[uint64]string{a.Epoch - 1: "", a.Epoch: "n1"} {
		changeNode(in, "n2", func(n *placement.Node) { n.Applied = applied })
		if got := targets(in); got != want {
			t.Errorf("with a report at index %d and a move at %d, the group moves to %q, want %q", applied, a.Epoch, got, want)
		}
	}
}

// While n3 lags behind a new configuration, a move waits only if the owner is of use to the clients.
func TestUnservedGroupDoesNotWaitForConfiguration(t *testing.T) {
	unsettled := failing
	unsettled.Checks.Trend = election.TrendUnsettled
	pending := failing
	pending.Checks.Pending = true
	for name, tt := range map[string]struct {
		owner     placement.Report
		ownerLags bool
		want      string
	}{
		"has lost the role":              {owner: replica, want: "n1"},
		"fails a health check":           {owner: failing, want: "n1"},
		"has failed only once":           {owner: unsettled},
		"has no result yet":              {owner: pending},
		"reports on the earlier version": {owner: failing, ownerLags: true},
	} {
		in := inputsWith(t, reports{healthy, tt.owner, healthy}, withRelease)
		in.ConfigPending = true
		changeNode(in, "n3", func(n *placement.Node) { n.LacksConfig = true })
		changeNode(in, "n2", func(n *placement.Node) { n.LacksConfig = tt.ownerLags })
		if got := targets(in); got != tt.want {
			t.Errorf("if the owner %s, the group moves to %q, want %q", name, got, tt.want)
		}
	}
}
