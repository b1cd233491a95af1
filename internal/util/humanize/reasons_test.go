package humanize_test

import (
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestReasons checks that every reason that the program can produce has a description.
func TestReasons(t *testing.T) {
	var named []string
	for r := fsm.ReasonFirst; r <= fsm.ReasonNoLAN; r++ {
		named = append(named, r.String())
	}
	for u := election.UnfitNoDevice; u <= election.UnfitNoLAN; u++ {
		named = append(named, u.String())
	}
	for c := vrrpcompat.CauseStartup; c <= vrrpcompat.CauseOutranked; c++ {
		named = append(named, c.String())
	}
	for _, name := range named {
		if humanize.DescribeReason(name) == "" {
			t.Errorf("there is no %s in the list", name)
		}
	}
}
