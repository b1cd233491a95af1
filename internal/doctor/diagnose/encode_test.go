package diagnose

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestUnknownIDPassesThrough checks the released JSON of a finding that a node of another version has
// sent under an ID that this version does not declare.
func TestUnknownIDPassesThrough(t *testing.T) {
	report := nodestatus.ReportedFinding{ID: "novel", Code: "exact", Grade: "broken", Message: "m"}
	reported, _ := decodeReported("n2", report)
	replied, _ := decodePreflight("n2", doctor.Finding{ID: "novel", Message: "m"})
	const page = "docs/findings.md" + "#novel" // in two parts, because this version has no such heading
	for want, encoded := range map[string]any{
		`[{"id":"novel","code":"exact","grade":"warning","node":"n2","what":"m (reported by n2)",` +
			`"page":"` + page + `"}]`: EncodeForStatus([]Finding{reported}),
		`{"id":"novel","severity":"broken","code":"exact","node":"n2","what":"m (reported by n2)",` +
			`"mend_is_general":true}`: encodeForDoctor(reported),
		`{"id":"novel","severity":"warning","code":"novel","node":"n2","what":"m",` +
			`"mend_is_general":true}`: encodeForDoctor(replied),
	} {
		if got := string(must.Get(json.Marshal(encoded))(t)); got != want {
			t.Errorf("the JSON of the %T = %s, want %s", encoded, got, want)
		}
	}
}
