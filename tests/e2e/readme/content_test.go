package readme

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
)

var numberPattern = regexp.MustCompile(`\d+(?:\.\d+)*`)

// numbersIn returns the figures and versions in a section of a README, in order.
func numbersIn(t *testing.T, file, title string) []string {
	t.Helper()
	return numberPattern.FindAllString(manual.Read(t, file)[0].Section(t, title), -1)
}

// TestSameFigures checks that the READMEs state the same measurements and tested versions.
func TestSameFigures(t *testing.T) {
	for en, zh := range map[string]string{"Compared with keepalived": "与 keepalived 对比", "Project status": "项目状态"} {
		want := numbersIn(t, english, en)
		if got := numbersIn(t, chinese, zh); !slices.Equal(got, want) {
			t.Errorf("section %q of %s has the figures %v, want %v as in %s", zh, chinese, got, want, english)
		}
	}
}

// TestFiguresMatchBenchmarks checks that the README's comparison has the figures of performance.md,
// which the benchmark generates.
func TestFiguresMatchBenchmarks(t *testing.T) {
	const (
		duration = ` *([\d.]+ m?s)[^|]*\|` // a table cell, with its median
		usage    = ` *([\d.]+ %), (\d+ MB)`
	)
	comparison := manual.Read(t, english)[0].Section(t, "Compared with keepalived")
	comparison = strings.Join(strings.Fields(comparison), " ")
	for _, tt := range []struct {
		section string // of performance.md
		pattern string // finds the figures in that section
		quote   string // the README's text, with $1 for the first figure
	}{
		{"An ordinary year", `The owner crashes +\|` + duration + duration, "| $2 on virtual machines"},
		{"An ordinary year", `The owner crashes +\|` + duration, "| $1 by default"},
		{"An ordinary year", `worse in (\d+) of`, "worse than keepalived in $1,"},
		{"An ordinary year", `of (\d+) events`, "[$1 everyday events]"},
		{
			"Failover time", `fails or is partitioned +\|` + duration + duration + duration,
			"With adverts every 80 ms: $2, or $3 with tuned",
		},
		{"Failover time", `fails or is partitioned +\|` + duration, "With the lease of 250 ms: $1 |"},
		{"CPU and memory usage", `\| 1 +\| quorate, pair with .lease: 3s. +\|` + usage, "| $1, $2 in a pair with a lease of 3 s"},
		{"CPU and memory usage", `\| 1 +\| quorate, .lease: 250ms. +\|` + usage, "With the lease of 250 ms: $1 |"},
		{"CPU and memory usage", `\| 1 +\| keepalived, default +\|` + usage, "| $1, $2 by default"},
		{"CPU and memory usage", `\| 1 +\| keepalived, 80 ms adverts +\|` + usage, "With adverts every 80 ms: $1 |"},
	} {
		pattern := regexp.MustCompile(tt.pattern)
		match := pattern.FindString(readSection(t, "performance.md", tt.section))
		if match == "" {
			t.Errorf("section %q of performance.md does not match %v", tt.section, pattern)
			continue
		}
		if want := pattern.ReplaceAllString(match, tt.quote); !strings.Contains(comparison, want) {
			t.Errorf("the README's comparison lacks %q, which section %q of performance.md gives", want, tt.section)
		}
	}
}

// TestTestedKernels checks that the README lists the kernel on which the benchmarks ran.
func TestTestedKernels(t *testing.T) {
	setup := readSection(t, "performance.md", "Test setup")
	m := regexp.MustCompile(`Linux (\d+\.\d+)`).FindStringSubmatch(setup)
	if m == nil {
		t.Fatalf("the test setup in performance.md is %q, want it to name a Linux version", setup)
	}
	if got := numbersIn(t, english, "Project status"); !slices.Contains(got, m[1]) {
		t.Errorf("the README's project status names the versions %v, want the benchmark's Linux %s too", got, m[1])
	}
}

// userPages returns the READMEs and the pages of the manual that are meant for operators.
func userPages(t *testing.T) []manual.Page {
	t.Helper()
	return slices.DeleteFunc(manual.Read(t, english, chinese, docsDir), manual.Page.ForMaintainers)
}

// TestNoDeveloperDetails checks that the pages for users name no Go tests.
func TestNoDeveloperDetails(t *testing.T) {
	comment := regexp.MustCompile(`(?s)<!--.*?-->`)
	detail := regexp.MustCompile(`\bgo test\b|\b(?:Test|Benchmark)[A-Z]\w+`)
	for _, page := range userPages(t) {
		if got := detail.FindAllString(comment.ReplaceAllString(page.Text, ""), -1); got != nil {
			t.Errorf("%s contains %q, want such details only in docs/maintainers", page.Path, got)
		}
	}
}

// TestEarlierBuildsInOnePlace checks that only upgrade.md tells users of earlier builds.
// The only other commit that a page may name is the measured one, which follows a dot in a version.
func TestEarlierBuildsInOnePlace(t *testing.T) {
	mention := regexp.MustCompile(`(?im)\b(?:earlier|older|previous)\s+(?:builds?|releases?|versions?)\b|` +
		`(?:^|[^.\w])[0-9a-f]{7,8}\b|^#+ .*\b[0-9a-f]{7,40}\b`)
	for _, page := range userPages(t) {
		if filepath.Base(page.Path) == "upgrade.md" {
			continue
		}
		if got := mention.FindAllString(page.Prose(), -1); got != nil {
			t.Errorf("%s contains %q, want earlier builds only in upgrade.md", page.Path, got)
		}
	}
}
