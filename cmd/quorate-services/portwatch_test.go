package main

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/tests/testutil/must"
)

var (
	webVIP  = netip.MustParseAddr("10.0.0.208")
	webPort = firewall.NewPort(webVIP, corev1.ServicePort{Protocol: corev1.ProtocolTCP, Port: 80})
)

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
			svc.Labels = map[string]string{"service.kubernetes.io/service-proxy-name": "other"}
			s.Endpoints = nil
		}, true},
	} {
		f := newFixture(t)
		f.portWatch.slices.Store(f.endpointSlices)
		svc := f.addService("web", 80)
		svc.Spec.Ports[0].Protocol = corev1.ProtocolTCP
		svc.Status.LoadBalancer.Ingress = toIngress([]netip.Addr{webVIP})
		f.setPods(svc)
		s := listCached[slice](f.endpoint)[0]
		s.AddressType = discoveryv1.AddressTypeIPv4
		s.Ports = []discoveryv1.EndpointPort{{}}
		s.Endpoints = []discoveryv1.Endpoint{{Addresses: []string{"10.244.0.1"}}}
		tt.change(svc, s)
		must.Get(trimEndpointSlice(s))(t)
		cached := f.computeBackends()
		fetched := must.Get(f.fetchBackends(t.Context(), cached))(t)
		for source, backends := range map[string]firewall.Backends{"cache": cached, "API server": fetched} {
			b, known := backends[webPort]
			if got := b.Serving || !known; got != tt.want {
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
	svc.Status.LoadBalancer.Ingress = toIngress([]netip.Addr{webVIP})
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

func TestConflictIsReported(t *testing.T) {
	f := newFixture(t)
	web := f.addService("web", 80)
	sharer := f.addService("sharer", 81)
	for _, s := range []*corev1.Service{web, sharer} {
		setLoadBalancerIP(s, webVIP.String())
		s.Spec.Ports[0].Protocol = corev1.ProtocolTCP
	}
	conflict := firewall.Conflict{
		VIP:      netip.AddrPortFrom(webVIP, 80),
		Protocol: unix.IPPROTO_TCP,
		Target:   netip.MustParseAddrPort("10.244.0.9:80"),
	}
	published := string(must.Get(json.Marshal([]firewall.Conflict{conflict}))(t))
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
