package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// servingInput returns the input for served VIPs with one Service, which has the given ports in
// every protocol.
func servingInput(vips []netip.Addr, ports ...int32) firewallInput {
	v := closeRequest{VIPs: vips}.asGroup()
	v.Part = "services"
	v.Open = true
	s := &corev1.Service{}
	s.Status.LoadBalancer.Ingress = toIngress(vips)
	for protocol := range protocolNumbers {
		for _, port := range ports {
			s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{Protocol: protocol, Port: port, NodePort: 30080})
		}
	}
	return firewallInput{
		status:        nodestatus.Status{Quorum: true, Revision: 5, VIPs: []nodestatus.VIPStatus{v}},
		part:          "services",
		services:      []*corev1.Service{s},
		servicesKnown: true,
	}
}

func TestNextRules(t *testing.T) {
	host := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, n}) }
	previous := portRules{vips: []netip.Addr{host(1), host(2)}, open: map[vipPort]bool{{host(1), 6, 22}: true}}
	local := func() (map[netip.Addr]bool, error) { return map[netip.Addr]bool{host(9): true}, nil }
	request := func(n byte, revision uint64) func(*firewallInput) {
		return func(in *firewallInput) { in.request = closeRequest{VIPs: []netip.Addr{host(n)}, Revision: revision} }
	}
	for _, tt := range []struct {
		name   string
		change func(*firewallInput)
		want   string // the VIPs and the open port numbers
	}{
		{"deleted VIP and port", func(*firewallInput) {}, "[10.0.0.1] [80]"},
		{"shared VIP", func(in *firewallInput) {
			in.services = append(in.services, servingInput([]netip.Addr{host(1)}, 81).services...)
		}, "[10.0.0.1] [80 81]"},
		{"another controller's VIP", func(in *firewallInput) {
			in.services = append(in.services, servingInput([]netip.Addr{host(7)}, 81).services...)
		}, "[10.0.0.1] [80]"},
		{"externalIPs", func(in *firewallInput) {
			in.services = append(in.services, servingInput(nil, 82).services...)
			in.services[1].Spec.ExternalIPs = []string{"10.0.0.1"}
		}, "[10.0.0.1] [80 82]"},
		{"unknown Services", func(in *firewallInput) { in.servicesKnown = false }, "[10.0.0.1] [22]"},
		{"starting daemon", func(in *firewallInput) { in.status = nodestatus.Status{} }, "[10.0.0.1 10.0.0.2] [80]"},
		{"hand-written group", func(in *firewallInput) {
			in.status.Quorum = false
			in.status.VIPs[0].Part = ""
		}, "[10.0.0.2] []"},
		{"current request", request(3, 5), "[10.0.0.1 10.0.0.3] [80]"},
		{"superseded request", request(3, 4), "[10.0.0.1] [80]"},
		{"lagging daemon", request(3, 6), "[10.0.0.1 10.0.0.2 10.0.0.3] [80]"},
		{"request for an address of the host", request(9, 5), "[10.0.0.1] [80]"},
	} {
		in := servingInput([]netip.Addr{host(1)}, 80)
		tt.change(&in)
		rules := must.Get(in.nextRules(previous, local))(t)
		ports := map[uint16]bool{}
		for p := range rules.open {
			ports[p.port] = true
		}
		if got := fmt.Sprint(rules.vips, slices.Sorted(maps.Keys(ports))); got != tt.want {
			t.Errorf("%s: VIPs and open ports = %s, want %s", tt.name, got, tt.want)
		}
	}
}

// setConfirmations makes the watched ConfigMap show that the members confirm the latest request.
func (c *controller) setConfirmations(t *testing.T, members ...string) {
	cm := &corev1.ConfigMap{Data: map[string]string{}}
	for _, m := range members {
		cm.Data[confirmationPrefix+m] = c.state.Close.ID
	}
	c.stateConfigMap = &optionalCache{newStore(), func() bool { return true }}
	must.Do(t, c.stateConfigMap.Add(cm))
}

func TestAwaitConfirmations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newController()
		c.state.Close.ID = "latest"
		c.setConfirmations(t, "n1")
		st := must.Get(new(fakeDaemon).Status(t.Context()))(t)
		st.Members[2].Alive = false
		for _, want := range []time.Duration{confirmationTimeout, 0} {
			start := time.Now()
			missing := c.awaitConfirmations(t.Context(), st)
			if took := time.Since(start).Round(time.Second); took != want || !slices.Equal(missing, []string{"n2"}) {
				t.Errorf("awaitConfirmations() = %v after %v, want [n2] after %v", missing, took, want)
			}
			c.lateMembers["n2"] = lateMember{}
		}
	})
}

func TestNewVIPAvoidsLateMember(t *testing.T) {
	f := newFixture(t)
	old := f.addService("old", 80)
	f.settle()
	f.state.Close.ID = "missed"
	f.lateMembers["n2"] = lateMember{}
	f.setConfirmations(t, "n1", "n3")
	groupsAtRequest := -1
	f.syncFirewall = func(in firewallInput) error {
		if len(in.request.VIPs) > 0 {
			groupsAtRequest = len(f.cluster.doc.Groups)
			f.setConfirmations(t, "n1", "n3")
		}
		return nil
	}
	added := f.addService("added", 80)
	must.Do(t, f.pass())
	if groupsAtRequest != 1 {
		t.Errorf("%d groups were configured when the ports of the second VIP were closed, want 1", groupsAtRequest)
	}
	if got, want := fmt.Sprint(f.group(old).Priority, f.group(added).Priority), "map[] map[n2:0]"; got != want {
		t.Errorf("priorities of the old and the new VIP while n2 is late = %s, want %s", got, want)
	}
	f.setConfirmations(t, nodes...)
	f.settle()
	if got := f.group(added).Priority; len(got) > 0 {
		t.Errorf("priorities of the new VIP after n2 has confirmed = %v, want none", got)
	}
}

func TestFirewallIsRestoredWithoutDaemon(t *testing.T) {
	f := newFixture(t)
	synced := false
	f.syncFirewall = func(firewallInput) error {
		synced = true
		return nil
	}
	f.cluster.statusErr = io.EOF
	if err := f.pass(); !errors.Is(err, io.EOF) || !synced {
		t.Errorf("pass without a daemon = %v, synced the firewall = %t; want %v and true", err, synced, io.EOF)
	}
}

func TestRefusedVIPIsWithdrawnFromRequest(t *testing.T) {
	f := newFixture(t)
	f.syncFirewall = func(firewallInput) error {
		f.setConfirmations(t, nodes...)
		return nil
	}
	f.cluster.onHost = "10.0.0.210"
	f.addService("web", 80).Spec.LoadBalancerIP = f.cluster.onHost
	must.Do(t, f.pass())
	if got := f.state.Close; got.ID == "" || len(got.VIPs) > 0 {
		t.Errorf("request after the VIP was refused = %+v, want an ID and no VIPs", got)
	}
}
