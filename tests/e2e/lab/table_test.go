package lab

import (
	"slices"
	"testing"
	"time"
)

// TestTable checks that every fault is fully specified and that the table includes the demo's six
// faults.
func TestTable(t *testing.T) {
	names := map[string]bool{}
	for _, f := range append(FaultTable(), ResourceFaults()...) {
		if names[f.Name] {
			t.Errorf("two faults have the name %s, want unique names", f.Name)
		}
		names[f.Name] = true
		if f.Description == "" || f.Target < TargetOwner || f.Target > TargetLeader || f.Effect < NoOutage ||
			f.Effect > UnboundedOutage || f.Inject == nil {
			t.Errorf("fault %s = %+v, want a Description, an Inject function, and a valid Target and Effect", f.Name, f)
		}
		if f.FixedDuration && f.WithDuration(time.Hour).Duration == time.Hour {
			t.Errorf("WithDuration(1h) changed the duration of fault %s, want no change because of FixedDuration",
				f.Name)
		}
		if f.Layer != 0 && f.Target != TargetOwner {
			t.Errorf("fault %s has a Layer and the target %v, want TargetOwner so that it can be injected into any node",
				f.Name, f.Target)
		}
	}
	var shown []string
	for _, f := range DemoFaults() {
		shown = append(shown, f.Title())
	}
	want := []string{
		"kill -9", "frozen 5 s, thawed", "cut 5 s, mended", "cable out 5 s, in", "clean stop, restart", "planned move",
	}
	if !slices.Equal(shown, want) {
		t.Errorf("the titles of DemoFaults() = %q, want %q", shown, want)
	}
	const wantTitle = "frozen 750 ms, thawed"
	f, ok := FaultByName("freeze")
	if title := f.WithDuration(750 * time.Millisecond).Title(); !ok || title != wantTitle {
		t.Errorf("FaultByName(freeze) with a duration of 750ms has the title %q (found: %t), want %q",
			title, ok, wantTitle)
	}
}
