package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

func diskFindingsOf(s nodestatus.Status) []Finding {
	return slices.DeleteFunc(Findings(s), func(f Finding) bool { return f.ID != finding.Disk })
}

func TestSlowDiskInStatus(t *testing.T) {
	for syncMS, want := range map[float64]finding.Severity{
		0: finding.OK, 50: finding.OK, 99: finding.OK, 100: finding.Warning, 600: finding.Warning,
	} {
		s := *healthyProbeResult().Status
		s.Members[1].SyncMS = syncMS
		got := diskFindingsOf(s)
		if Verdict(got) != want {
			t.Errorf("disk findings at %v ms a sync = %+v, want the verdict %v", syncMS, got, want)
		}
		if want != finding.OK && (len(got) != 1 || got[0].Node != "n2" || !strings.Contains(got[0].Message, "n2")) {
			t.Errorf("disk findings at %v ms a sync = %+v, want one that names n2", syncMS, got)
		}
	}
}

// A node that gets no renewals from the slow one learns of the disk from its report. A node that
// gets both warns once.
func TestSlowDiskIsReported(t *testing.T) {
	slow := *healthyProbeResult().Status
	slow.Node = "n2"
	slow.Members[1].SyncMS = 120
	for _, knownMS := range []float64{0, 130} {
		s := *healthyProbeResult().Status
		s.Members[1].SyncMS = knownMS
		s.Members[1].Findings = FindingsToReport(slow)
		if got := diskFindingsOf(s); len(got) != 1 || got[0].Node != "n2" {
			t.Errorf("disk findings on n1, which has the report of n2 and a sync time of %v ms = %+v, want one about n2",
				knownMS, got)
		}
	}
}

func TestSlowDiskOnceInDoctor(t *testing.T) {
	for name, measured := range map[string]doctor.Disk{
		"the test agrees":       {Path: "/d", Writes: 5, MedianMS: 120, MaxMS: 130},
		"the test has no write": {Path: "/d"},
	} {
		in := healthyProbeResult()
		in.Status.Members[1].SyncMS = 120
		in.Answers[1].Facts.Host.Disk = measured
		got := slices.DeleteFunc(Examine(in).Findings, func(f doctor.Finding) bool {
			return f.ID != finding.Disk || f.Node != "n2"
		})
		if len(got) != 1 || got[0].Severity != finding.Warning {
			t.Errorf("%s: disk findings of n2 = %+v, want one warning", name, got)
		}
	}
}

// A disk is often slow while it fills up, and then has no more writes that could be measured.
func TestFailedDiskIsNotAlsoSlow(t *testing.T) {
	for _, viewer := range []string{"n1", "n2"} {
		s := *healthyProbeResult().Status
		s.Node = viewer
		s.Members[1].SyncMS = 120
		s.Members[1].UnableReason = "no space left on device"
		s.Members[1].UnableCode = nodestatus.CodeDiskFailed
		if got := diskFindingsOf(s); len(got) > 0 {
			t.Errorf("disk findings on %s while the disk of n2 is full = %+v, want none", viewer, got)
		}
	}
}
