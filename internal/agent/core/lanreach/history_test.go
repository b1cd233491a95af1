package lanreach

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// TestTransitions checks every cell of the table of histories in the maintainers' page.
func TestTransitions(t *testing.T) {
	histories := map[string]history{
		"starting": starting, "failedStart": failedStart, "steady": steady, "interrupted": interrupted,
	}
	observations := map[string]observation{
		"confirmed": confirmed, "missed": missed, "failed": failed, "settled": settled,
	}
	page := manual.Read(t, "../../../../docs/maintainers/detection.md")[0]
	_, table, _ := strings.Cut(page.Text, "\n| History |")
	table, _, _ = strings.Cut(table, "\n\n")
	lines := strings.Split(table, "\n")
	cells := func(line string) []string {
		return strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune("|` ", r) })
	}
	columns := cells(lines[0])
	if len(lines) != 2+int(numHistories) || len(columns) != int(numObservations) {
		t.Fatalf("the table is %q, want %d histories and %d observations", table, numHistories, numObservations)
	}
	for _, line := range lines[2:] {
		row := cells(line)
		for i, column := range columns {
			got, isHistory := histories[row[0]]
			o, isObservation := observations[column]
			want, isResult := histories[row[1+i]]
			if !isHistory || !isObservation || !isResult {
				t.Fatalf("row %q has an unknown name in column %q", line, column)
			}
			got.observe(o)
			if got != want {
				t.Errorf("history after %s and %s = %d, want %d (%s)", row[0], column, got, want, row[1+i])
			}
		}
	}
}
