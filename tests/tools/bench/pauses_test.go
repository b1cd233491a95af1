package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestPauseCell(t *testing.T) {
	calm := pauseTrial{Survived: true, DowntimeMS: 12}
	broken := pauseTrial{Moved: true, DowntimeMS: 260, TwoOwnersMS: 55}
	for want, trials := range map[string][]pauseTrial{
		"-":       nil,
		"**yes**": {calm, calm},
		"**no**; failover; down for 260 ms; two owners for 55 ms":          {broken},
		"**1 of 2 runs**; failover; down for 260 ms; two owners for 55 ms": {broken, calm},
	} {
		if got := pauseCell(trials); got != want {
			t.Errorf("pauseCell(%+v) = %q, want %q", trials, got, want)
		}
	}
}

// TestPausesUpdateOnlyTheirSection checks that a report with only pauses leaves the other figures
// of the manual's page as they are.
func TestPausesUpdateOnlyTheirSection(t *testing.T) {
	old := string(must.Get(os.ReadFile("../../../docs/performance.md"))(t))
	path := filepath.Join(t.TempDir(), "performance.md")
	must.Do(t, os.WriteFile(path, []byte(old), 0o644))
	r := &report{
		Machine: machine{Date: "2001-02-03"},
		Pauses:  []pauseTrial{{Who: pauseContenders[0].name, What: disturbances[0].name, DowntimeMS: 987}},
	}
	must.Do(t, r.writePage(path))
	updated := string(must.Get(os.ReadFile(path))(t))
	for _, want := range []string{"**no**; down for 987 ms", "2001-02-03 with 1 run per cell"} {
		if !strings.Contains(updated, want) {
			t.Errorf("after writePage with only pauses, the page does not contain %q", want)
		}
	}
	before, rest, _ := strings.Cut(old, pausesHeading)
	_, after, _ := strings.Cut(rest, "\n## ")
	if after == "" || !strings.HasPrefix(updated, before+pausesHeading) ||
		!strings.HasSuffix(updated, ".\n\n## "+after) {
		t.Errorf("writePage with only pauses changed other sections, want them unchanged; page:\n%s", updated)
	}
}

func TestTwoOwnersInPausesFail(t *testing.T) {
	for _, c := range pauseContenders {
		r := &report{Pauses: []pauseTrial{{Who: c.name, TwoOwnersMS: 5}}}
		if err, isQuorate := r.splitBrainError(), c.advert == 0; (err != nil) != isQuorate {
			t.Errorf("splitBrainError() with two owners under %q = %v, want an error: %t", c.name, err, isQuorate)
		}
	}
}
