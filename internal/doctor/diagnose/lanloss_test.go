package diagnose

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

func TestLANLossIsReported(t *testing.T) {
	s := nodestatus.Status{Node: "n1", State: nodestatus.NodeRunning, Quorum: true}
	s.LANLoss = []nodestatus.LANLoss{
		{Interface: "eth1", Peers: []string{"n2", "n3"}, LossOut: 0.2},
		{Interface: "eth2", Peers: []string{"n2"}, LossIn: 0.1},
	}
	const want = "node n1 has packet loss on the VIPs' LAN: eth1 (20% to n2, n3), eth2 (10% from n2)"
	isWanted := func(f nodestatus.ReportedFinding) bool {
		return f.ID == "lan-loss" && f.Grade == "warning" && f.Message == want
	}
	if got := FindingsToReport(s); !slices.ContainsFunc(got, isWanted) {
		t.Errorf("FindingsToReport() = %+v, want the lan-loss warning %q", got, want)
	}
}

func TestNoHellosIsReportedOnlyWithSecondNetwork(t *testing.T) {
	for network, want := range map[string]bool{"": false, "10.79.0.0/24": true} {
		s := nodestatus.Status{Node: "n1", State: nodestatus.NodeRunning, Quorum: true}
		s.SecondNetwork = network
		s.NoHellos = []string{"eth0"}
		got := slices.ContainsFunc(FindingsToReport(s), func(f nodestatus.ReportedFinding) bool {
			return f.ID == "no-hellos"
		})
		if got != want {
			t.Errorf("with second_network %q, no-hellos is reported = %t, want %t", network, got, want)
		}
	}
}
