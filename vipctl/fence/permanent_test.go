package fence

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestPermanentMark checks that the mark outlives the process, and ends with the entry.
// TestDecisionTable covers its effect.
func TestPermanentMark(t *testing.T) {
	holder, _ := newHostPair(t)
	first := openFence(t, holder, 0)
	attachAll(t, first)
	setDeadline(t, first, vip4, now(t))
	must.Do(t, first.MarkPermanent([]netip.Addr{vip4, vip6}))

	restarted := openFence(t, holder, 0)
	must.Do(t, restarted.Delete([]netip.Addr{vip4}))
	marks := must.Get(readMap[uint8](restarted.maps[permanentMap]))(t)
	if _, ok := marks[vip6]; !ok || len(marks) != 1 {
		t.Errorf("marks after a restart and Delete(%s) = %v, want only %s", vip4, marks, vip6)
	}
}
