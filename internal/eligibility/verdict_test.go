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
