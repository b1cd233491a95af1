package diagnose

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/pathstate"
)

// lossyStatus returns the status of viewer while the switch port of n1 loses packets in both directions.
func lossyStatus(viewer string) nodestatus.Status {
	s := healthyStatus()
	s.Node = viewer
	for i, m := range s.Members {
		if m.Name != viewer && (viewer == "n1" || m.Name == "n1") {
			s.Members[i].Link = &nodestatus.LinkQuality{LossIn: 0.3, LossOut: 0.3}
		}
	}
	if viewer == "n1" {
		s.LANLoss = []nodestatus.LANLoss{{Interface: "eth0", Peers: []string{"n2", "n3"}, LossIn: 0.3}}
	} else {
		s.Members[0].Findings = FindingsToReport(lossyStatus("n1"))
	}
	return s
}

func TestLossExplainsTimeoutsOnItsPath(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*nodestatus.Status)
		want   []string // the root causes
	}{
		"nothing else":        {func(*nodestatus.Status) {}, []string{"packet-loss"}},
		"TCP on a lossy path": {func(s *nodestatus.Status) { s.Members[1].UnreachableVoters = []string{"n1"} }, []string{"packet-loss"}},
		"UDP on a lossy path": {func(s *nodestatus.Status) { s.Members[0].CutVoters = []string{"n2"} }, []string{"packet-loss"}},
		"probes of the VIP":   {func(s *nodestatus.Status) { s.VIPs[0].Unanswered = []string{"n2"} }, []string{"packet-loss"}},
		"TCP on a clean path": {func(s *nodestatus.Status) { s.Members[1].UnreachableVoters = []string{"n3"} }, []string{"tcp", "packet-loss"}},
	} {
		for _, viewer := range []string{"n1", "n2", "n3"} {
			s := lossyStatus(viewer)
			tt.change(&s)
			all := Findings(s)
			if got := describeFindings(RootCauses(all)); !slices.Equal(got, tt.want) || all[0].Severity.Verdict() != Verdict(all) {
				t.Errorf("%s: Findings() on %s = %q, want the root causes %q", name, viewer, describeFindings(all), tt.want)
			}
		}
	}
}

// TestLossOnOneOfTwoNetworks has a lossy port on n1. The lease protocol between n1 and n2 uses the second network,
// and so has no loss.
func TestLossOnOneOfTwoNetworks(t *testing.T) {
	peer := healthyStatus()
	peer.Node = "n2"
	peer.LANLoss = []nodestatus.LANLoss{{Interface: "eth0", Peers: []string{"n1"}, LossIn: 0.3}}
	s := lossyStatus("n1")
	s.SecondAddress = "10.1.0.1:7950"
	s.Members[1].Link = nil
	s.Members[1].Findings = FindingsToReport(peer)
	s.Members[1].Paths = []nodestatus.PathStatus{{Network: "first", State: pathstate.Down}}
	s.Members[1].Instance = "other"
	all := Findings(s)
	if got, want := describeFindings(RootCauses(all)), []string{"packet-loss"}; len(all) != 4 || !slices.Equal(got, want) {
		t.Errorf("Findings() = %q, want four findings with the root causes %q", describeFindings(all), want)
	}
}

func TestLossDoesNotExplainOtherPath(t *testing.T) {
	s := lossyStatus("n2")
	s.Members[0].Findings = nil
	s.Members[2].Alive = false
	s.Members[2].Indirect = true
	if all := Findings(s); len(RootCauses(all)) != 2 {
		t.Errorf("Findings() = %q, want the loss to n1 and the failed path to n3 as root causes", describeFindings(all))
	}
}

func TestLossDoesNotExplainFailedDisk(t *testing.T) {
	s := lossyStatus("n2")
	s.Members[0].UnableReason = "its disk has failed"
	s.Members[0].UnableCode = nodestatus.CodeDiskFailed
	if got, want := describeFindings(RootCauses(Findings(s))), []string{"node-unable@n1", "packet-loss"}; !slices.Equal(got, want) {
		t.Errorf("root causes = %q, want %q", got, want)
	}
}

func TestOneWayFilterIsNotLoss(t *testing.T) {
	s := healthyStatus()
	s.Members[1].Link = &nodestatus.LinkQuality{LossOut: 1}
	s.Members[1].CutVoters = []string{"n1"}
	if got, want := describeFindings(Findings(s)), []string{"udp"}; !slices.Equal(got, want) {
		t.Errorf("Findings() = %q, want %q", got, want)
	}
}
