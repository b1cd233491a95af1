package main

import (
	"context"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

var webPort = vipPort{netip.MustParseAddr("10.0.0.208"), protocolNumbers[corev1.ProtocolTCP], 80}

// webBackends returns webPort's backends, with the given ready endpoints.
func webBackends(endpoints ...netip.Addr) portBackends {
	return portBackends{webPort: {[]*corev1.Service{{}}, endpoints, len(endpoints) > 0}}
}

func TestPortIsServing(t *testing.T) {
	type slice = discoveryv1.EndpointSlice
	conditions := func(ready, serving, terminating bool) func(*corev1.Service, *slice) {
		return func(_ *corev1.Service, s *slice) {
			s.Endpoints[0].Conditions = discoveryv1.EndpointConditions{
				Ready: &ready, Serving: &serving, Terminating: &terminating,
			}
		}
	}
	for _, tt := range []struct {
		name   string
		change func(*corev1.Service, *slice)
		want   bool
	}{
		{"no conditions", func(*corev1.Service, *slice) {}, true},
		{"not ready", conditions(false, false, false), false},
		{"publishNotReadyAddresses", conditions(true, false, false), true},
		{"terminating and serving", conditions(false, true, true), true},
		{"terminating", conditions(false, false, true), false},
		{"no endpoints", func(_ *corev1.Service, s *slice) { s.Endpoints = nil }, false},
		{"other namespace", func(_ *corev1.Service, s *slice) { s.Namespace = "other" }, false},
		{"other family", func(_ *corev1.Service, s *slice) { s.AddressType = discoveryv1.AddressTypeIPv6 }, false},
		{"other port", func(_ *corev1.Service, s *slice) { s.Ports[0].Name = new("admin") }, false},
		{"Local, with a pod on another node", func(svc *corev1.Service, s *slice) {
			svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
			s.Endpoints[0].NodeName = new("n3")
		}, true},
		{"other proxy", func(svc *corev1.Service, s *slice) {
			svc.Labels = map[string]string{proxyNameLabel: "other"}
			s.Endpoints = nil
		}, true},
	} {
		f := newFixture(t)
		f.portWatch.slices.Store(f.endpointSlices)
		svc := f.addService("web", 80)
		svc.Spec.Ports[0].Protocol = corev1.ProtocolTCP
		svc.Status.LoadBalancer.Ingress = toIngress([]netip.Addr{webPort.vip})
		f.setPods(svc)
		s := listCached[slice](f.endpoint)[0]
		s.AddressType = discoveryv1.AddressTypeIPv4
		s.Ports = []discoveryv1.EndpointPort{{}}
		s.Endpoints = []discoveryv1.Endpoint{{Addresses: []string{"10.244.0.1"}}}
		tt.change(svc, s)
		must.Get(trimEndpointSlice(s))(t)
		cached := f.computeBackends()
		fetched := must.Get(f.fetchBackends(t.Context(), cached))(t)
		for source, backends := range map[string]portBackends{"cache": cached, "API server": fetched} {
			b, known := backends[webPort]
			if got := b.serving || !known; got != tt.want {
				t.Errorf("%s: the port stays open according to the %s = %t, want %t", tt.name, source, got, tt.want)
			}
		}
	}
}

func TestRecentBackends(t *testing.T) {
	f := newFixture(t)
	f.portWatch.slices.Store(f.endpointSlices)
	svc := f.addService("web", 80)
	svc.Spec.Ports[0].Protocol = corev1.ProtocolTCP
	svc.Status.LoadBalancer.Ingress = toIngress([]netip.Addr{webPort.vip})
	expect := func(situation string, want bool) {
		t.Helper()
		if _, got := f.recentBackends()[webPort]; got != want {
			t.Errorf("%s: recentBackends has %v = %t, want %t", situation, webPort, got, want)
		}
	}
	synctest.Test(t, func(*testing.T) {
		expect("before the first refresh", true)
		clear(f.onThisHost(f.refreshBackends()))
		expect("after the guard has changed its copy", true)
		svc.Status.LoadBalancer.Ingress = nil
		time.Sleep(portWatchInterval - time.Nanosecond)
		expect("within the interval after the VIP is gone", true)
		time.Sleep(time.Nanosecond)
		expect("after the interval", false)
	})
}

func TestIdleGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pod := netip.MustParseAddr("10.244.0.1")
		var cached, current portBackends
		var fetchErr error
		var refusedUntil time.Time
		requests := 0
		g := &idleGuard{
			cached: func() portBackends { return maps.Clone(cached) },
			fetch: func(context.Context, portBackends) (portBackends, error) {
				requests++
				return current, fetchErr
			},
			write: func(ports map[vipPort]bool, lease time.Duration, _ bool) error {
				refusedUntil = time.Time{}
				if ports[webPort] {
					refusedUntil = time.Now().Add(lease)
				}
				return nil
			},
		}
		expect := func(situation string, after time.Duration, want bool) {
			t.Helper()
			for end := time.Now().Add(after); ; time.Sleep(portWatchInterval) {
				_ = g.update(t.Context())
				if !time.Now().Before(end) {
					break
				}
			}
			if got := time.Now().Before(refusedUntil); got != want {
				t.Errorf("%s: the port is refused after %v = %t, want %t", situation, after, got, want)
			}
		}
		expect("unknown endpoints", time.Minute, false)
		cached = webBackends(pod)
		expect("a ready pod", time.Minute, false)
		if requests > 0 {
			t.Errorf("%d requests to the API server while no port was idle, want none", requests)
		}
		cached, current = webBackends(), webBackends()
		expect("no pod", 0, true)
		expect("no pod", time.Minute, true)
		if want := 1 + int(time.Minute/idleRenewal); requests != want {
			t.Errorf("%d requests to the API server in a minute, want %d", requests, want)
		}
		cached = webBackends(pod)
		expect("the pod is back", 0, false)
		cached = webBackends()
		expect("the pod is gone again", 0, true)
		current = webBackends(pod)
		expect("the cache has missed the new pod", idleRenewal, false)
		current = webBackends()
		expect("the cache is right again", idleRenewal, true)
		fetchErr = io.EOF
		expect("one request has failed", idleRenewal, true)
		expect("the API server is unreachable", idleLease-idleRenewal, false)
	})
}

func TestIdlePortsAreRefused(t *testing.T) {
	forEachFamily(t, func(t *testing.T, l *portLab) {
		vips := []netip.Addr{l.vip}
		idle := servicePorts(servingInput(vips, 80).services, map[netip.Addr]bool{l.vip: true})
		f := newFirewall()
		write := func(ports map[vipPort]bool, lease time.Duration, renew bool) {
			t.Helper()
			l.node.Run(t, func() error { return idleTable{f.portTable}.write(ports, lease, renew) })
		}
		write(idle, time.Hour, true) // there is no table yet
		in := servingInput(vips, 80, 81)
		l.sync(f, in)
		write(idle, time.Hour, false)
		l.expect("idle", 80, false)
		l.expect("another port is idle", 81, true)

		before := l.node.Handles(t)
		l.sync(f, in)
		if after := l.node.Handles(t); !slices.Equal(after, before) {
			t.Errorf("handles after a pass with an idle port = %q, want %q", after, before)
		}
		l.nft(l.node.Ruleset(t))
		l.sync(f, in)
		l.expect("idle, after the rules were rewritten", 80, false)
		write(nil, 0, false)
		l.expect("no longer idle", 80, true)

		write(idle, time.Hour, true)
		write(idle, 0, true)
		nstest.Eventually(t, "the lease has expired", func() bool {
			return !strings.Contains(l.node.Ruleset(t), "expires")
		})
		l.expect("after the lease", 80, true)
	})
}
