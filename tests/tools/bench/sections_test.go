package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/year"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWritePage_oneSection checks that a report with the results of one section leaves the other
// figures of the manual's page as they are, and that the complete page includes the section.
func TestWritePage_oneSection(t *testing.T) {
	tests := map[string]struct {
		results report
		want    string
	}{
		yearTitle: {
			report{Year: []yearTrial{
				{Who: year.Keepalived, What: year.Events[0].Name, Result: year.Result{Outage: 98700 * time.Millisecond}},
				{Who: year.Quorate, What: year.Events[0].Name},
			}},
			"98.7 s",
		},
		cableTitle: {
			report{Cable: []Series{{Who: nameOwnerLeads, Values: []float64{987}}}},
			"987 ms (987–987)",
		},
		disksTitle: {
			report{Disks: []Series{{Who: "`lease: 3s`", Values: []float64{987}}}},
			"| `lease: 3s` | 987 ms          | 987 ms  |",
		},
		pausesTitle: {
			report{Pauses: []pauseTrial{{Who: pauseContenders[0].name, What: disturbances[0].name, DowntimeMS: 987}}},
			"**no**; down for 987 ms",
		},
		packetsTitle: {
			report{Packets: []packetCost{{Who: nameFirewall, What: trafficForwarded, Rate: 0.5, AddedNS: 987, Runs: 1}}},
			"0.50 (+987 ns)",
		},
		largeTitle: {
			report{Large: largeResults{Series: []Series{
				{
					Who: nameLargeHost, What: firstStart, HeartbeatMS: millis(baseHeartbeat), Size: 1,
					Values: []float64{987},
				},
			}}},
			"987 ms",
		},
		connectionsTitle: {
			report{Moves: []moveTrial{{moveScenario: moveScenarios[0], DowntimeMS: 987}}},
			"987 ms (987–987)",
		},
	}
	const published = "../../../docs/performance.md"
	old := readPages(t, published)
	for _, s := range sections {
		t.Run(s.title, func(t *testing.T) {
			tt := tests[s.title]
			r := &tt.results
			r.Machine.Date = "2001-02-03"
			updated := writePageOver(t, r, published)
			for _, want := range []string{tt.want, "based on 1 run", "on its own, on 2001-02-03"} {
				if !strings.Contains(updated, want) {
					t.Errorf("after writePage with only this section, the page does not contain %q", want)
				}
			}
			before, rest, _ := strings.Cut(old, s.heading())
			_, after, _ := strings.Cut(rest, "\n## ")
			if after == "" || !strings.HasPrefix(updated, before+s.heading()) ||
				!strings.HasSuffix(updated, ".\n\n## "+after) {
				t.Errorf("writePage with only this section changed others, want them unchanged; page:\n%s", updated)
			}

			r.add(Series{Who: nameQuorate, What: "move", HeartbeatMS: millis(baseHeartbeat), Size: 1}, 8)
			if complete := writePageOver(t, r, ""); !strings.Contains(complete, tt.want) {
				t.Errorf("after writePage with other results too, the page does not contain %q", tt.want)
			}
		})
	}
}

// readPages returns the text of the main page at path, followed by that of furtherPage.
func readPages(t *testing.T, path string) string {
	t.Helper()
	return string(must.Get(os.ReadFile(path))(t)) + string(must.Get(os.ReadFile(furtherPath(path)))(t))
}

// writePageOver returns what writePage makes of a copy of the pages at oldPath. If oldPath is
// empty, the pages are new.
func writePageOver(t *testing.T, r *report, oldPath string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "performance.md")
	if oldPath != "" {
		must.Do(t, os.Mkdir(filepath.Dir(furtherPath(path)), 0o755))
		for from, to := range map[string]string{oldPath: path, furtherPath(oldPath): furtherPath(path)} {
			must.Do(t, os.WriteFile(to, must.Get(os.ReadFile(from))(t), 0o644))
		}
	}
	must.Do(t, r.writePage(path))
	return readPages(t, path)
}
