package cluster

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
)

func TestUnknownNames(t *testing.T) {
	st := &fsm.State{
		Level:   fsm.Level,
		Nodes:   map[fsm.InstanceID]fsm.Node{{1}: {Name: "n1"}, {2}: {Name: "lb2.example.com"}},
		Retired: map[fsm.InstanceID]fsm.Node{{3}: {Name: "n3"}},
		Document: fsm.Document{Groups: []fsm.Group{
			{Name: "web", Priority: map[string]uint8{"N1": 150, "n1": 100, "n3": 90}},
			{Name: "db", Priority: map[string]uint8{"lb2": 0, "n3": 0, "lb2.example.com": 120}},
		}},
	}
	const called = ". The nodes are named lb2.example.com, n1. Unless that node will join later, " +
		"correct the file, and run `quorate apply`"
	const may = ": 0, but no node has this name, so the host that it should exclude may get the group"
	st.Document.Revision = 1
	want := []string{
		"`speaks_for` in this node's configuration file lists dbs, but the cluster has no such group: " +
			"correct the file, and restart quorate",
		"web: `priority` has N1: 150, but no node has this name, so it has no effect" + called,
		"db: `priority` has lb2" + may + called,
		"db: `priority` has n3" + may + called,
	}
	if got := describeUnknownNames(st, []string{"db", "dbs"}); !slices.Equal(got, want) {
		t.Errorf("describeUnknownNames():\n got %q\nwant %q", got, want)
	}
}
