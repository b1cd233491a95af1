package kernel

import (
	"math"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestCheckRule(t *testing.T) {
	for _, tt := range []struct {
		rule      fsm.Rule
		maxInt    int64
		wantError bool
	}{
		{fsm.Rule{Priority: 1}, math.MaxInt64, true},
		{fsm.Rule{Table: math.MaxUint32, Priority: math.MaxUint32}, math.MaxInt64, false},
		{fsm.Rule{Table: math.MaxInt32, Priority: math.MaxInt32}, math.MaxInt32, false},
		{fsm.Rule{Table: math.MaxInt32 + 1}, math.MaxInt32, true},
		{fsm.Rule{Table: 1, Priority: math.MaxInt32 + 1}, math.MaxInt32, true},
	} {
		if err := checkRule(tt.rule, tt.maxInt); (err != nil) != tt.wantError {
			t.Errorf("checkRule(%v, %d) = %v, want an error: %t", tt.rule, tt.maxInt, err, tt.wantError)
		}
	}
}
