package cluster

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestUnknownNames(t *testing.T) {
	st := &fsm.State{
		Nodes:   map[fsm.InstanceID]fsm.Node{{1}: {Name: "n1"}, {2}: {Name: "lb2.example.com"}},
		Retired: map[fsm.InstanceID]fsm.Node{{3}: {Name: "n3"}},
		Document: fsm.Document{Groups: []fsm.Group{
			{Name: "web", Priority: map[string]uint8{"N1": 150, "n1": 100, "n3": 90}},
			{Name: "db", Priority: map[string]uint8{"lb2": 0, "n3": 0, "lb2.example.com": 120}},
		}},
	}
	const called = ". The nodes are called lb2.example.com, n1: correct the file, and quorate apply it"
	const may = ": 0 (never there), and no node has this name, so the host that was meant may get the group"
	st.Document.Revision = 1
	want := []string{
		"`speaks_for` in this node's file has dbs, and the cluster has no group of this name: correct the file, and restart the daemon",
		"web: `priority` has N1: 150, and no node has this name, so it counts for nobody" + called,
		"db: `priority` has lb2" + may + called,
		"db: `priority` has n3" + may + called,
	}
	if got := describeUnknownNames(st, []string{"db", "dbs"}); !slices.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
}
