package diagnose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

func TestStopWarning(t *testing.T) {
	// Each letter describes one node, starting with n1: a healthy voter, a voter that is down, one
	// that is starting, or a node without a vote.
	for _, tc := range []struct{ nodes, stop, want string }{
		{"vvv", "n1", ""},
		{"vdv", "n1", "not ready: n2;"},
		{"vvs", "n1", "not ready: n3;"},
		{"vdv", "n2", ""},
		{"vdvn", "n4", ""},
		{"vdvvv", "n1", ""},
		{"vddvv", "n1", "not ready: n2, n3;"},
		{"vv", "n1", "no fault tolerance"},
		{"vdv", "n9", ""},
	} {
		var s nodestatus.Status
		for i, kind := range tc.nodes {
			s.Members = append(s.Members, nodestatus.MemberStatus{
				Name:  fmt.Sprint("n", i+1),
				Voter: kind != 'n',
				Alive: kind != 'd',
				Ready: kind != 's',
			})
		}
		if got := StopWarning(s, tc.stop); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("StopWarning(%s) in the cluster %q = %q, want a warning containing %q (empty means none)",
				tc.stop, tc.nodes, got, tc.want)
		}
	}
}
