package groups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/vrrpcompat"
)

// With election: vrrp, a router must advertise a lower priority while a weighted health check
// fails, so that another router takes over. It must restore the priority when the check passes.
func TestStandaloneCheckLowersPriority(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.AddWithCheck("a", 150, -60)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr)
	a.Step(CheckResult{Check: "c", Pass: true})
	l.Run(20 * time.Second)
	l.MustBeOnlyActive(a)
	a.Step(CheckResult{Check: "c"})
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(b)
	a.LastTime("advert ipv4 90")
	if v := a.Core.Status(l.Now).VIPs[0]; v.VRRP.Priority != 90 || v.VRRP.Routers[0].Priority != 90 {
		t.Fatalf("VRRP status with a failing check of weight -60 = %+v, want priority 90", v.VRRP)
	}
	a.Step(CheckResult{Check: "c", Pass: true})
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(a)
	a.LastTime("advert ipv4 150")
}

// If a health check of weight 0 fails, a standalone router must enter the Initialize state and give
// up the group with priority 0, because no leader reassigns it.
func TestStandaloneCheckStopsRouter(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.AddWithCheck("a", 150, 0)
	b := l.Add("b", fsm.VRRP{Priority: 100}, coretest.PreemptEnabled, 2, 2, coretest.Addr)
	l.Run(20 * time.Second)
	l.MustBeOnlyActive(b) // the check has no result yet
	a.Step(CheckResult{Check: "c", Pass: true})
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(a)
	failed := l.Elapsed()
	a.Step(CheckResult{Check: "c", Reason: "it is gone"})
	l.Run(5 * time.Second)
	l.MustBeOnlyActive(b)
	if took := b.LastTime("bind") - failed; took > time.Second {
		t.Fatalf("router b took over %v after the health check of a failed, want its skew time, at most 1s", took)
	}
	a.LastTime("advert ipv4 0")
	v := a.Core.Status(l.Now).VIPs[0]
	if v.VRRP.Routers[0].State != vrrpcompat.Initialize.String() || !strings.Contains(v.Problem, "it is gone") {
		t.Fatalf("status with a failing health check = %+v with VRRP %+v, "+
			"want router state Initialize and the check's reason as the problem", v, v.VRRP)
	}
}

// A router that owns the addresses must keep priority 255 (RFC 9568, section 6.1).
func TestStandaloneAddressOwnerKeepsPriority(t *testing.T) {
	l := coretest.NewLAN(t)
	a := l.AddWithCheck("a", 255, -60)
	a.Step(CheckResult{Check: "c"})
	l.Run(2 * time.Second)
	l.MustBeOnlyActive(a)
	a.LastTime("advert ipv4 255")
}
