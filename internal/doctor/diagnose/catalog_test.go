package diagnose

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/testutil/must"
)

var update = flag.Bool("update", false, "regenerate docs/findings.md")

const findingsPagePath = "../../../docs/findings.md"

const findingsPageHeader = `# Findings

<!-- Generated from internal/doctor/diagnose/catalog_*.go. To change this page, edit those files and run
go test ./internal/doctor/diagnose -run FindingsPage -update -->

` + "`quorate status`, `doctor` and `check`" + ` report each problem as a finding with a stable id, which
JSON has in ` + "`.findings[].id`" + `. This page lists every id with its cause and its fix.
To start from a symptom instead, see [Troubleshooting](troubleshooting.md).
`

// literalPattern matches the placeholders and wildcards that Markdown would render as emphasis.
var literalPattern = regexp.MustCompile(`net\.ipv[46]\.conf\.\*\.\w+`)

// sentence turns a message fragment into a Markdown sentence.
func sentence(s string) string {
	s = literalPattern.ReplaceAllString(s, "`$0`")
	if !strings.HasPrefix(s, "quorate") {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	return s + "."
}

func renderFindingsPage() string {
	var b strings.Builder
	b.WriteString(findingsPageHeader)
	for _, id := range slices.Sorted(maps.Keys(catalog)) {
		e := catalog[id]
		fmt.Fprintf(&b, "\n## %s\n\n- **Cause:** %s\n", id, e.cause)
		if e.impact != "" {
			fmt.Fprintf(&b, "- **Impact:** %s\n", sentence(e.impact))
		}
		fmt.Fprintf(&b, "- **Fix:** %s", sentence(cmp.Or(e.fix, e.advice, "no action is needed")))
		if e.topic != "" {
			fmt.Fprintf(&b, " See [%s](%[1]s).", e.topic)
		}
		b.WriteString("\n")
	}
	return b.String()
}

// TestFindingsPage checks that docs/findings.md matches the catalog.
func TestFindingsPage(t *testing.T) {
	want := renderFindingsPage()
	if *update {
		must.Do(t, os.WriteFile(findingsPagePath, []byte(want), 0o644))
	}
	if got := must.Get(os.ReadFile(findingsPagePath))(t); string(got) != want {
		t.Error("docs/findings.md is out of date; run: go test ./internal/doctor/diagnose -run FindingsPage -update")
	}
}

// TestCatalogIsComplete checks that every finding has a cause, and a fix if it has an impact.
func TestCatalogIsComplete(t *testing.T) {
	for id, e := range catalog {
		if e.cause == "" {
			t.Errorf("catalog[%q] has no cause, want one for every finding", id)
		}
		if e.impact != "" && e.advice == "" && e.fix == "" {
			t.Errorf("catalog[%q] has an impact but neither advice nor a fix, want one of them", id)
		}
	}
}

// declaredIDs returns the constants of type finding.ID by name.
func declaredIDs(t *testing.T) map[string]finding.ID {
	t.Helper()
	source := must.Get(os.ReadFile("../../finding/id.go"))(t)
	ids := map[string]finding.ID{}
	for _, m := range regexp.MustCompile(`(\w+) +ID = "(.*)"`).FindAllStringSubmatch(string(source), -1) {
		ids[m[1]] = finding.ID(m[2])
	}
	return ids
}

// TestCatalogHasEveryID checks that the catalog and package finding list the same IDs, each once.
func TestCatalogHasEveryID(t *testing.T) {
	want := slices.Sorted(maps.Values(declaredIDs(t)))
	if got := slices.Sorted(maps.Keys(catalog)); !slices.Equal(got, want) {
		t.Errorf("the catalog has the IDs\n%q\nwant those that package finding declares:\n%q", got, want)
	}
}
