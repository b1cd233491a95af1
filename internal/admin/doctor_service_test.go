package admin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
)

// Another node must not be able to use this one to scan arbitrary hosts.
func TestMayTest(t *testing.T) {
	members := []nodestatus.MemberStatus{{Address: "10.9.0.2:7950"}}
	subnets := []netip.Prefix{netip.MustParsePrefix("10.0.0.1/24")}
	for addr, want := range map[string]bool{"10.9.0.2": true, "10.0.0.2": true, "10.9.0.3": false, "127.0.0.1": false} {
		if got := mayTest(netip.MustParseAddr(addr), members, subnets); got != want {
			t.Errorf("mayTest(%s) = %t, want %t", addr, got, want)
		}
	}
}

func TestInvalidServiceQueries(t *testing.T) {
	v4, v6 := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddrPort("[fd00::2]:80")
	for _, tt := range []struct {
		query doctor.ServiceQuery
		want  string
	}{
		{doctor.ServiceQuery{Clients: make([]netip.Addr, doctor.MaxClients+1)}, "the maximums are"},
		{doctor.ServiceQuery{SYNs: make([]doctor.SYN, doctor.MaxPortTests+1)}, "the maximums are"},
		{doctor.ServiceQuery{Clients: make([]netip.Addr, 1)}, "cannot look up the route"},
		{doctor.ServiceQuery{SYNs: make([]doctor.SYN, 1)}, "cannot send a SYN"},
		{doctor.ServiceQuery{SYNs: []doctor.SYN{{From: v4, To: v6}}}, "cannot send a SYN"},
		{doctor.ServiceQuery{Describe: true}, "holds no VIPs for a cluster"},
	} {
		_, err := Diagnostics{&Node{}}.handlePeerRequest(t.Context(), doctor.Request{Service: &tt.query})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("the query %+v returned %v, want an error with %q", tt.query, err, tt.want)
		}
	}
}
