package diagnose

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// probeWithReadOnlyDisk returns the result of a probe on n1, the owner, which cannot store the Raft log
// and so has no forecast. The reply of n2 includes a status with a healthy forecast.
func probeWithReadOnlyDisk() doctor.ProbeResult {
	const readOnly = "read-only file system"
	in := healthyProbeResult()
	in.Answers[0].Facts.Host.Disk.Problem = readOnly
	in.Status.AddProblem(nodestatus.CodeDiskFailed, readOnly)
	in.Status.VIPs[0].Forecast = &nodestatus.Forecast{IfFails: nodestatus.Outcome{Result: nodestatus.ResultUnknown}}
	self := &in.Status.Members[0]
	self.Lagging = true
	self.UnableCode = nodestatus.CodeDiskFailed
	self.UnableReason = readOnly
	peer := healthyProbeResult().Status
	peer.Node = "n2"
	in.Answers[1].Facts.Status = peer
	return in
}

func TestDoctorOnNodeWithFailedDisk(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(peer *nodestatus.Status)
		want   finding.Severity
	}{
		"a failover works":       {func(*nodestatus.Status) {}, finding.Warning},
		"a failover fails":       {func(s *nodestatus.Status) { s.VIPs[0].Forecast.IfFails.Result = nodestatus.ResultDown }, finding.Broken},
		"the peer is behind too": {func(s *nodestatus.Status) { s.Members[1].Lagging = true }, finding.Broken},
		"the group has moved":    {func(s *nodestatus.Status) { s.VIPs[0].Owner = "n3" }, finding.Broken},
		"the peer omits it":      {func(s *nodestatus.Status) { s.VIPs[0].Forecast = nil }, finding.Broken},
	} {
		in := probeWithReadOnlyDisk()
		tt.change(in.Answers[1].Facts.Status)
		first := Examine(in).Findings[0]
		if first.ID != finding.Disk || first.Severity != tt.want {
			t.Errorf("%s: the first finding is %+v, want disk with the severity %s", name, first, tt.want)
		}
		if !strings.Contains(first.Advice, "repair that disk") {
			t.Errorf("%s: the advice is %q, want the one for a failed disk", name, first.Advice)
		}
	}
}
