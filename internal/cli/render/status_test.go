package render

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
)

func TestSinceColumn(t *testing.T) {
	moved := time.Now().Add(-time.Hour)
	began := time.Now().Add(-time.Minute)
	for name, tc := range map[string]struct {
		group nodestatus.VIPStatus
		want  time.Time
	}{
		"up":                    {nodestatus.VIPStatus{Since: moved, Open: true}, moved},
		"down":                  {nodestatus.VIPStatus{Since: moved, DownSince: began}, began},
		"down, start not known": {nodestatus.VIPStatus{Since: moved}, time.Time{}},
	} {
		const column = 4
		rows := baseGroupStatusRows(nodestatus.Status{Quorum: true, VIPs: []nodestatus.VIPStatus{tc.group}})
		if got, want := rows[1][column].Text, termui.FormatTime(tc.want); got != want {
			t.Errorf("%s of a VIP that is %s = %q, want %q", rows[0][column].Text, name, got, want)
		}
	}
}

// TestSimilarFindingsAreLimited checks that a finding for each of many groups hides no other finding.
func TestSimilarFindingsAreLimited(t *testing.T) {
	var inStatus []diagnose.Finding
	var inDoctor []doctor.Finding
	add := func(id finding.ID, message string) {
		inStatus = append(inStatus, diagnose.Finding{ID: id, Severity: finding.Warning, Message: message})
		inDoctor = append(inDoctor, doctor.Finding{ID: id, Severity: finding.Warning, Message: message})
	}
	for i := range 100 {
		add("check", fmt.Sprint("failing: c", i))
	}
	add("versions", "the versions differ")
	var status, report termui.Page
	WriteStatus(&status, nodestatus.Status{}, inStatus)
	WriteDoctor(&report, doctor.Report{Findings: inDoctor})
	for _, text := range []string{status.String(), report.String()} {
		listed := strings.Count(text, "failing: c")
		rest := fmt.Sprintf("and %d more like these", 100-listed)
		if listed > 1+maxSimilarFindings || !strings.Contains(text, rest) || !strings.Contains(text, "the versions differ") {
			t.Errorf("the text lists %d of 100 similar findings, want at most %d, %q and the other finding:\n%s",
				listed, 1+maxSimilarFindings, rest, text)
		}
	}
}
