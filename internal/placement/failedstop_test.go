package placement_test

import (
	"testing"

	"github.com/quorate/quorate/internal/placement"
)

func TestReturnNeedsCurrentRequestOfWorkingNode(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*placement.Node)
		want   string
	}{
		"a current request":              {func(*placement.Node) {}, "n3"},
		"a request before the last move": {func(n *placement.Node) { n.Applied = 0 }, ""},
		"the node is lost":               {func(n *placement.Node) { n.Alive = false }, ""},
		"the node stops":                 {func(n *placement.Node) { n.Stopping = true }, ""},
		"its disk hangs":                 {func(n *placement.Node) { n.Unable = "its disk hangs" }, ""},
	} {
		in := inputsWith(t, reports{2: {RequestsReturn: true}}, nil)
		in.Limits = placement.Limits{Uncommitted: 1} // other groups that are coming up must not delay a return
		changeNode(in, "n3", tt.change)
		if got := targets(in); got != tt.want {
			t.Errorf("%s: the group goes to %q, want %q", name, got, tt.want)
		}
	}
}
