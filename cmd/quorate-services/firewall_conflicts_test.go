package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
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
			want := natFlow{vipPort{l.vip, protocolNumbers[protocol], 80}, netip.AddrPortFrom(l.backend, 8080)}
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
		d := newConflictDetector(func(context.Context, portBackends) (portBackends, error) { return current, nil })
		d.listFlows = func(each func(uint32, natFlow)) error {
			for id, a := range targets {
				each(uint32(id), natFlow{webPort, netip.AddrPortFrom(a, 8080)})
			}
			return nil
		}
		expect := func(situation, want string, newTargets ...netip.Addr) {
			t.Helper()
			targets = append(targets, newTargets...)
			d.noteEndpoints(cached)
			must.Do(t, d.scan(t.Context(), cached))
			got := fmt.Sprint(slicesx.Map(d.list(), func(c portConflict) netip.Addr { return c.Target.Addr() }))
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

func TestConflictIsReported(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	sharer := f.addService("sharer", 81)
	for _, s := range []*corev1.Service{web, sharer} {
		s.Spec.LoadBalancerIP = webPort.vip.String()
		s.Spec.Ports[0].Protocol = corev1.ProtocolTCP
	}
	conflict := portConflict{
		VIP:      netip.AddrPortFrom(webPort.vip, 80),
		Protocol: webPort.protocol,
		Target:   netip.MustParseAddrPort("10.244.0.9:80"),
	}
	published := string(must.Get(json.Marshal([]portConflict{conflict}))(t))
	f.watchedState.data = map[string]string{conflictsPrefix + "n1": "invalid", conflictsPrefix + "n2": published}
	f.expect(web, "[10.0.0.208] n1 True Answered")
	f.watchedState.data[conflictsPrefix+"n1"] = published
	f.expect(web, "[10.0.0.208] n1 False HostPortConflict")
	f.expect(sharer, "[10.0.0.208] n1 True Answered")
	f.expectHTTP("/metrics", http.StatusOK, `quorate_services_service_up{service_namespace="default",service_name="web"} 0`)
	f.expectEvent("Service/web Warning HostPortConflict: " +
		"Node n1 forwards TCP port 80 of VIP 10.0.0.208 to 10.244.0.9:80")
	f.watchedState.data = nil
	f.expect(web, "[10.0.0.208] n1 True Answered")
}
