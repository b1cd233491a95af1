package admin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
)

func TestFindSourceNAT(t *testing.T) {
	own := netip.MustParseAddrPort("10.0.0.1:7950")
	cfg := &config.Config{
		Node:    "n1",
		Address: own,
		Peers:   []netip.AddrPort{own, netip.MustParseAddrPort("10.0.0.2:7950")},
	}
	cfg.Witness.Addr = netip.MustParseAddrPort("198.51.100.7:7950")
	cfg.Document.Groups = []fsm.Group{{Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.200/24")}}}
	for _, tt := range []struct {
		dst, source string
		want        bool
	}{
		{"198.51.100.7:7950", "192.0.2.200", true},
		{"10.0.0.2:7950", "192.0.2.200", true},
		{"198.51.100.7:7950", "192.0.2.1", false}, // NAT to the host's own address works
		{"10.0.0.9:7950", "192.0.2.200", false},   // not a node
	} {
		settings := findSourceNAT(cfg, fsm.Document{}, func(dst netip.AddrPort) netip.Addr {
			if dst.String() == tt.dst {
				return netip.MustParseAddr(tt.source)
			}
			return netip.Addr{}
		})
		// The rule must be reported ahead of its consequence, the witness that is not a voter.
		voter := nodestatus.MemberStatus{Voter: true, Alive: true, Ready: true}
		s := nodestatus.Status{
			ClusterID: "c",
			Quorum:    true,
			Ready:     true,
			Leader:    "n1",
			Members:   []nodestatus.MemberStatus{voter, voter},
		}
		s.Witness = cfg.Witness.Addr.String()
		s.Settings = settings
		first := diagnose.Findings(s)[0]
		reported := first.ID == "source-nat" && strings.Contains(first.Message, tt.dst) &&
			strings.Contains(first.Advice, "fib saddr type != local")
		if reported != tt.want || (len(settings) > 0) != tt.want {
			t.Errorf("with packets to %s translated to source %s: findSourceNAT = %+v, first finding = %+v; "+
				"want a source-nat finding with that destination and advice: %v",
				tt.dst, tt.source, settings, first, tt.want)
		}
	}
}
