package firewall

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// servingInput returns the input for served VIPs with one Service, which has the given ports in
// every protocol.
func servingInput(vips []netip.Addr, ports ...int32) Input {
	v := CloseRequest{VIPs: vips}.asGroup()
	v.Part = "services"
	v.Open = true
	s := &corev1.Service{}
	s.Status.LoadBalancer.Ingress = slicesx.Map(vips, func(a netip.Addr) corev1.LoadBalancerIngress {
		return corev1.LoadBalancerIngress{IP: a.String()}
	})
	for protocol := range protocolNumbers {
		for _, port := range ports {
			s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{Protocol: protocol, Port: port, NodePort: 30080})
		}
	}
	return Input{
		Status:        nodestatus.Status{Quorum: true, Revision: 5, VIPs: []nodestatus.VIPStatus{v}},
		Part:          "services",
		Services:      []*corev1.Service{s},
		ServicesKnown: true,
	}
}

func TestNextRules(t *testing.T) {
	host := func(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, n}) }
	previous := portRules{vips: []netip.Addr{host(1), host(2)}, open: map[Port]bool{{host(1), 6, 22}: true}}
	local := func() (map[netip.Addr]bool, error) { return map[netip.Addr]bool{host(9): true}, nil }
	request := func(n byte, revision uint64) func(*Input) {
		return func(in *Input) { in.Request = CloseRequest{VIPs: []netip.Addr{host(n)}, Revision: revision} }
	}
	for _, tt := range []struct {
		name   string
		change func(*Input)
		want   string // the VIPs and the open port numbers
	}{
		{"deleted VIP and port", func(*Input) {}, "[10.0.0.1] [80]"},
		{"shared VIP", func(in *Input) {
			in.Services = append(in.Services, servingInput([]netip.Addr{host(1)}, 81).Services...)
		}, "[10.0.0.1] [80 81]"},
		{"another controller's VIP", func(in *Input) {
			in.Services = append(in.Services, servingInput([]netip.Addr{host(7)}, 81).Services...)
		}, "[10.0.0.1] [80]"},
		{"externalIPs", func(in *Input) {
			in.Services = append(in.Services, servingInput(nil, 82).Services...)
			in.Services[1].Spec.ExternalIPs = []string{"10.0.0.1"}
		}, "[10.0.0.1] [80 82]"},
		{"unknown Services", func(in *Input) { in.ServicesKnown = false }, "[10.0.0.1] [22]"},
		{"starting daemon", func(in *Input) { in.Status = nodestatus.Status{} }, "[10.0.0.1 10.0.0.2] [80]"},
		{"hand-written group", func(in *Input) {
			in.Status.Quorum = false
			in.Status.VIPs[0].Part = ""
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

// TestFirewallSparesOtherOwnersAddress checks that the host's ports are not blocked at an address
// that it has for another reason, such as the control plane's VIP.
func TestFirewallSparesOtherOwnersAddress(t *testing.T) {
	addr := func(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}) }
	groups := []nodestatus.VIPStatus{
		{Addresses: []string{"10.0.0.1/32"}},             // another program's
		{Addresses: []string{"10.0.0.2/32"}, Open: true}, // served here
		{Addresses: []string{"10.0.0.3/32"}},             // new
		{Addresses: []string{"10.0.0.4/32"}},             // moving here
	}
	local := func() (map[netip.Addr]bool, error) { return slicesx.Set([]netip.Addr{addr(1), addr(2), addr(4)}), nil }
	got := must.Get(selectProtected(groups, []netip.Addr{addr(4)}, local))(t)
	if want := []netip.Addr{addr(2), addr(3), addr(4)}; !slices.Equal(got, want) {
		t.Errorf("selectProtected() = %v, want %v", got, want)
	}
}
