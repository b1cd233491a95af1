package firewall

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestListNATFlows(t *testing.T) {
	forEachFamily(t, func(t *testing.T, l *portLab) {
		// The kernel forgets a TCP connection at once if its SYN is answered with a reset.
		l.nft("table inet quiet { chain out { type filter hook output priority raw; tcp flags & rst != 0 drop; }; }")
		l.expect("without a filter", 80, true)
		got := map[natFlow]bool{}
		l.node.Run(t, func() error { return listNATFlows(func(_ uint32, f natFlow) { got[f] = true }) })
		for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
			want := natFlow{Port{l.vip, protocolNumbers[protocol], 80}, netip.AddrPortFrom(l.backend, 8080)}
			if !got[want] {
				t.Errorf("listNATFlows() = %v, want it to include %v", slices.Collect(maps.Keys(got)), want)
			}
		}
	})
}

func TestConflictDetector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pod := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 244, 0, n}) }
		cached := webBackends(pod(1))
		current := cached
		var targets []netip.Addr // of all connections so far
		d := NewConflictDetector(func(context.Context, Backends) (Backends, error) { return current, nil })
		d.listFlows = func(each func(uint32, natFlow)) error {
			for id, a := range targets {
				each(uint32(id), natFlow{webPort, netip.AddrPortFrom(a, 8080)})
			}
			return nil
		}
		expect := func(situation, want string, newTargets ...netip.Addr) {
			t.Helper()
			targets = append(targets, newTargets...)
			d.NoteEndpoints(cached)
			must.Do(t, d.Scan(t.Context(), cached))
			got := fmt.Sprint(slicesx.Map(d.Conflicts(), func(c Conflict) netip.Addr { return c.Target.Addr() }))
			if got != want {
				t.Errorf("%s: targets of conflicts = %s, want %s", situation, got, want)
			}
		}
		expect("a connection from before the start", "[]", pod(7))
		expect("a connection to the endpoint", "[]", pod(1))
		current = webBackends(pod(2))
		expect("kube-proxy knows a new endpoint first", "[]", pod(2))
		cached = current
		expect("kube-proxy still uses the old endpoint", "[]", pod(1))
		time.Sleep(2 * endpointGrace)
		expect("the old endpoint is forgotten", "[]")
		expect("connections to the old endpoint last", "[]")
		expect("a hostPort takes some connections", "[10.244.0.9]", pod(9), pod(2))
		expect("no new connections", "[10.244.0.9]")
		expect("the hostPort is gone", "[]", pod(2))
		expect("the hostPort is back", "[10.244.0.9]", pod(9))
		time.Sleep(conflictTimeout + time.Second)
		expect("no connections for a long time", "[]")
		expect("another connection", "[10.244.0.9]", pod(9))
		cached = nil
		expect("the VIP has left", "[]")
	})
}
