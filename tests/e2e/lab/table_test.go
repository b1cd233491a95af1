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
			t.Errorf("two faults are called %s", f.Name)
		}
		names[f.Name] = true
		if f.Description == "" || f.Target < TargetOwner || f.Target > TargetLeader || f.Effect < NoOutage ||
			f.Effect > UnboundedOutage || f.Inject == nil {
			t.Errorf("fault %s lacks something: %+v", f.Name, f)
		}
		if f.FixedDuration && f.WithDuration(time.Hour).Duration == time.Hour {
			t.Errorf("fault %s is of a fixed length, and has another", f.Name)
		}
		if f.Layer != 0 && f.Target != TargetOwner {
			t.Errorf("fault %s is done to the %v, and is to be done to any node beside others", f.Name, f.Target)
		}
	}
	var shown []string
	for _, f := range DemoFaults() {
		shown = append(shown, f.Title())
	}
	want := []string{"kill -9", "frozen 5 s, thawed", "cut 5 s, mended", "cable out 5 s, in", "clean stop, restart",
		"planned move"}
	if !slices.Equal(shown, want) {
		t.Errorf("the demo shows %q, want %q", shown, want)
	}
	if f, ok := FaultByName("freeze"); !ok || f.WithDuration(750*time.Millisecond).Title() != "frozen 750 ms, thawed" {
		t.Errorf("freeze is %+v, %v", f, ok)
	}
}
