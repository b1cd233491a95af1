package diagnose

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A replica must explain why it does not take over a group that is down.
func TestOutageNamesRoleCheck(t *testing.T) {
	v := nodestatus.VIPStatus{Name: "db", Owner: "n1", State: nodestatus.GroupBackup, OtherRole: []string{"primary"}}
	const want = "nodes that fail the role check cannot take over (check primary)"
	got := groupFindings(nodestatus.Status{Node: "n2", Quorum: true}, v)
	if len(got) != 1 || !strings.HasSuffix(got[0].Message, want) {
		t.Errorf("groupFindings() on a replica = %+v, want one finding that ends with %q", got, want)
	}
}
