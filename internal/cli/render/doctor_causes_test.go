package render

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
)

// TestDoctorHidesEffects checks that the text omits an effect only if it shows the cause.
func TestDoctorHidesEffects(t *testing.T) {
	cause := doctor.Finding{ID: "other-key", Code: "other-key", Severity: finding.Broken}
	effect := doctor.Finding{ID: "node-silent", Severity: finding.Broken, CausedBy: []nodestatus.Code{cause.Code}}
	for want, findings := range map[bool][]doctor.Finding{false: {cause, effect}, true: {effect}} {
		var p termui.Page
		WriteDoctor(&p, doctor.Report{Findings: findings})
		if got := strings.Contains(p.String(), string(effect.ID)); got != want {
			t.Errorf("WriteDoctor(%+v) shows the effect: %t, want %t", findings, got, want)
		}
	}
}
