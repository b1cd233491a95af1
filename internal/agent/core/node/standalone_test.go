package node_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// The agent reports failed fence writes as a batch, also with election: vrrp.
func TestStandaloneHandlesEventBatch(t *testing.T) {
	lan := coretest.NewLAN(t)
	router := lan.Add("a", fsm.VRRP{Priority: 100}, fsm.Preempt{}, 1, 1, coretest.Addr)
	lan.Run(10 * time.Second)
	lan.MustBeOnlyActive(router)

	router.Step(EventBatch{Events: []Event{FenceFailed{Group: "web", Err: coretest.ErrKernel}}})
	if router.IsActive() {
		t.Error("the router has its VIP after a failed fence write, want the VIP removed")
	}
}
