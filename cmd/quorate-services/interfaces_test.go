package main

import (
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// arpInterfaces returns the interfaces to which the instance on a node confines a Service's VIP.
func (f *fixture) arpInterfaces(s *corev1.Service, node string) string {
	watched := &optionalCache{newStore(), func() bool { return true }}
	must.Do(f.t, watched.Add(&corev1.ConfigMap{Data: map[string]string{stateKey: f.writer.savedText}}))
	var cached stateCache
	cached.refresh(watched)
	return fmt.Sprint(cached.arpInterfaces(node)[service.PublishedAddrs(s)[0]])
}

// advertisePerNode gives n1 and n2 an advertisement for eth0, and n3 one with the given interfaces.
func (f *fixture) advertisePerNode(interfaces string) {
	f.cluster.interfaces = map[string]string{"n3": "ens3"}
	f.node("n3").Labels = map[string]string{"model": "new"}
	f.putAdvertisement("interfaces: [eth0], nodeSelectors: [{matchExpressions: [{key: model, operator: DoesNotExist}]}]")
	f.put("l2advertisements", "L2Advertisement", "metallb-system", "new",
		"nodeSelectors: [{matchLabels: {model: new}}], interfaces: "+interfaces)
}

func TestAdvertisementPerNode(t *testing.T) {
	for _, interfaces := range []string{"[ens3]", "[]"} {
		f := newFixture(t)
		f.advertisePerNode(interfaces)
		web := f.addLocalService("web", "n3")
		f.expect(web, "[10.0.0.208] n3 True Answered")
		if g := f.group(web); g.Interface != "" || g.Excludes("n1") {
			t.Errorf("group = %+v, want the interface chosen by subnet, and no excluded node", g)
		}
		for node, want := range map[string]string{"n1": "[eth0]", "n3": interfaces} {
			if got := f.arpInterfaces(web, node); got != want {
				t.Errorf("with %s advertised for n3, ARP interfaces on %s = %s, want %s", interfaces, node, got, want)
			}
		}
	}
}

func TestAdvertisementPerNodeOutsideSubnets(t *testing.T) {
	f := newFixture(t)
	f.advertisePerNode("[ens3]")
	f.cluster.interfaces["n3"] = "eth0" // n3 has the interface of the others, but may not use it
	f.cluster.offLink = netip.MustParsePrefix("10.0.0.0/24")
	web := f.addService("web", 80)
	for range 2 {
		f.expect(web, "[10.0.0.208] n1 True Answered")
		f.expectMessage(web, "On n3, spec.interfaces of the node's L2Advertisement lacks eth0")
		if g := f.group(web); g.Interface != "eth0" || !g.Excludes("n3") {
			t.Errorf("group = %+v, want the interface eth0, and n3 excluded", g)
		}
		f.restart()
	}

	f.cluster.offLink = netip.Prefix{} // unreachable nodes refuse nothing
	f.cluster.editStatus = func(st *nodestatus.Status) {
		for i := range st.Members {
			st.Members[i].Alive = false
		}
	}
	f.settle()
	if got := f.group(web).Interface; got != "eth0" {
		t.Errorf("interface while the selected nodes are unreachable = %q, want eth0", got)
	}
}
