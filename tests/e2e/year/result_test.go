package year

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/tests/e2e/lab"
)

func TestTotalOutage(t *testing.T) {
	successes := []lab.Instant{20, 30, 500, 600, 610}
	failures := []lab.Instant{10, 530, 560, 650} // none between 30 and 500
	if got, want := totalOutage(successes, failures, 0, 700), time.Duration(20+100+90); got != want {
		t.Errorf("totalOutage(%v, %v, 0, 700) = %v, want %v", successes, failures, got, want)
	}
}

func TestUnexcusedLoss(t *testing.T) {
	keepalived := Result{Outage: second, Broken: 1, Scripts: map[string]int{"n1 backup": 1, "n2 master": 1}}
	tests := map[string]struct {
		quorate   Result
		exception Exception
		want      Loss
	}{
		"equal":              {quorate: keepalived},
		"better":             {},
		"within the margin":  {quorate: Result{Outage: second + OutageMargin}},
		"longer outage":      {quorate: Result{Outage: 2 * second}, want: Loss{Outage: second}},
		"additional break":   {quorate: Result{Broken: 2}, want: Loss{Broken: 1}},
		"excused altogether": {quorate: Result{Outage: 9 * second, Broken: 2}, exception: noMajority},
		"cold start":         {quorate: Result{Outage: 6 * second}, exception: coldStart},
		"slow cold start":    {quorate: Result{Outage: 7 * second}, exception: coldStart, want: Loss{Outage: 6 * second}},
		"script on the other host": {
			quorate: Result{Scripts: map[string]int{"n1 master": 1}},
			want:    Loss{Scripts: []string{"n1 master"}},
		},
		"only one script is excused": {
			quorate:   Result{Broken: 2, Scripts: map[string]int{"n1 backup": 3}},
			exception: stopHook,
			want:      Loss{Broken: 1, Scripts: []string{"n1 backup"}},
		},
	}
	for name, tt := range tests {
		got := tt.exception.Unexcused(Compare(keepalived, tt.quorate))
		if diff := cmp.Diff(tt.want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s: the unexcused loss differs (-want +got):\n%s", name, diff)
		}
	}
}
