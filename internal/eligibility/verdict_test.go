package eligibility

import (
	"math"
	"strings"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// TestTableIsComplete checks that every value of election.Unfit has a row, whose effect agrees with the
// frozen method MayServe, and whose texts are complete.
func TestTableIsComplete(t *testing.T) {
	g := &fsm.Group{Name: "web", Interface: "eth0"}
	for u := election.Unfit(1); u < math.MaxUint8; u++ {
		isKnown := !strings.Contains(u.String(), "(")
		if hasRow := reported[u] != nil; hasRow != isKnown {
			t.Errorf("the table has a row for %s: %t, want %t", u, hasRow, isKnown)
		}
		r := Of(u)
		if mayServe := r.Effect < Excluded; mayServe != u.MayServe() || r.Effect == None {
			t.Errorf("%s has the effect %d, but MayServe() = %t", u, r.Effect, u.MayServe())
		}
		o := Obstacle{Reason: r, Node: "n2", Group: g, Unfit: u}
		if text := o.String() + o.Remedy(); r.predicate == "" || strings.Contains(text, "{") {
			t.Errorf("%s is described as %q, want a complete sentence", u, text)
		}
	}
}

func TestReasonPredicates(t *testing.T) {
	type answers struct{ blocksPreemption, mayPreventService, disqualifies bool }
	all := answers{true, true, true}
	for name, tc := range map[string]struct {
		reason *Reason
		want   answers
	}{
		"no reason":        {Of(0), answers{}},
		"mere preference":  {&Reason{Effect: Avoided}, answers{blocksPreemption: true}},
		"unproven service": {Of(election.UnfitCheckNotPassedYet), answers{blocksPreemption: true, mayPreventService: true}},
		"no LAN":           {Of(election.UnfitNoLAN), all},
		"other role":       {Of(election.UnfitRoleCheckFailed), all},
		"backoff":          {Of(election.UnfitBackoff), all},
		"no carrier":       {Of(election.UnfitNoCarrier), all},
		"unknown reason":   {Of(math.MaxUint8), all},
	} {
		r := tc.reason
		if got := (answers{r.BlocksPreemption(), r.MayPreventService(), r.Disqualifies()}); got != tc.want {
			t.Errorf("%s: the predicates return %+v, want %+v", name, got, tc.want)
		}
	}
}

func TestIsUnableToServe(t *testing.T) {
	for state, want := range map[election.GroupState]bool{
		{Phase: election.PhaseIdle}:                                      false,
		{Phase: election.PhaseIdle, Unfit: election.UnfitNoCarrier}:      true,
		{Phase: election.PhaseIdle, Unfit: election.UnfitBackoff}:        true,
		{Phase: election.PhaseServing, Unfit: election.UnfitCheckFailed}: false,
	} {
		if got := IsUnableToServe(state); got != want {
			t.Errorf("IsUnableToServe(phase %v, reason %q) = %t, want %t", state.Phase, state.Unfit, got, want)
		}
	}
}
