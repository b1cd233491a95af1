package host

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

var permanentVIP = vipctl.Address{Link: "eth0", Prefix: sharedVIP, Spec: fsm.AddressSpec{Permanent: true}}

func TestNoPermanentVIPWithoutFence(t *testing.T) {
	inNamespace(t, func() {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		doc := fsm.Document{Groups: []fsm.Group{{
			Name:      "web",
			Addresses: []netip.Prefix{sharedVIP},
			Specs:     map[netip.Addr]fsm.AddressSpec{sharedVIP.Addr(): permanentVIP.Spec},
		}}}
		h := Host{Kernel: k, doc: func() fsm.Document { return doc }}
		v := must.Get(k.Snapshot())(t)
		res := core.Resources{Addrs: []vipctl.Address{permanentVIP}}
		for call, err := range map[string]error{
			"findUninstallable": h.findUninstallable(v)["web"],
			"Install":           h.Install(res, time.Minute),
			"repair":            h.repair(v, core.Desired{}, res, time.Minute),
		} {
			if err == nil || !strings.Contains(err.Error(), "fence: bpf") {
				t.Errorf("%s without a fence = %v, want an error that asks for fence: bpf", call, err)
			}
		}
	})
}

// TestTeardownRemovesPermanentVIP checks that the fence is not detached from a host that still has
// a permanent VIP, even if the fence has no entry for that VIP.
func TestTeardownRemovesPermanentVIP(t *testing.T) {
	inNamespace(t, func() {
		d := newTestDaemon(t, "first", sharedVIP.Addr())
		defer d.kill()
		must.Do(t, d.kernel.AddAddresses([]vipctl.Address{permanentVIP}, time.Minute))
		restarted := must.Get(kernel.Open())(t)
		defer restarted.Close()
		res, err := Teardown(d.fence, restarted, FenceTag("first"), fsm.Document{}, false)
		if err != nil || len(res.Removed) != 1 || len(res.ManualVIPs) != 0 {
			t.Errorf("Teardown() = %+v, %v; want the VIP removed, and not reported as added manually", res, err)
		}
	})
}

// TestDeadClusterKeepsFenceForPermanentVIP checks that a daemon without a BPF fence leaves the fence
// of a dead daemon in place until that daemon's permanent VIP is gone.
func TestDeadClusterKeepsFenceForPermanentVIP(t *testing.T) {
	inNamespace(t, func() {
		vips := []netip.Addr{sharedVIP.Addr()}
		dead := newTestDaemon(t, "first", vips...)
		must.Do(t, dead.fence.SetUntil(vips, clock.Read().Boot))
		must.Do(t, dead.kernel.AddAddresses([]vipctl.Address{permanentVIP}, time.Minute))
		dead.kill()
		second := newTestDaemon(t, "second")
		defer second.kill()
		fencesAfterReclaim := func() int {
			must.Do(t, second.others.resolveOverlaps(vips, nil))
			return len(must.Get(fence.OtherFences(FenceTag("second")))(t))
		}
		if got := fencesAfterReclaim(); got != 1 {
			t.Errorf("%d other fences remain while the permanent VIP is on the host, want 1", got)
		}
		second.removeStale(sharedVIP.Addr())
		if got := fencesAfterReclaim(); got != 0 {
			t.Errorf("%d other fences remain after the permanent VIP was removed, want 0", got)
		}
	})
}
