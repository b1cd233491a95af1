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
	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
)

var update = flag.Bool("update", false, "regenerate docs/findings.md")

const (
	docsDir          = "../../../docs/"
	findingsPagePath = docsDir + "findings.md"
)

const findingsPageHeader = `# Findings

<!-- Generated from internal/doctor/diagnose/catalog_*.go. To change this page, edit those files and run
go test ./internal/doctor/diagnose -run FindingsPage -update -->

` + "`quorate status`, `doctor` and `check`" + ` report each problem as a finding with a stable id, which
JSON has in ` + "`.findings[].id`" + `. This page lists every id by subject, with its cause, impact and fix.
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

var sectionHeadingPattern = regexp.MustCompile(`(?m)^##+ (.+)$`)

// topicLink returns a Markdown link to a section of the manual. It reads the link text from the
// page, so that the catalog does not have to repeat the heading.
func topicLink(t *testing.T, topic string) string {
	t.Helper()
	page, anchor, _ := strings.Cut(topic, "#")
	text := string(must.Get(os.ReadFile(docsDir + page))(t))
	for _, m := range sectionHeadingPattern.FindAllStringSubmatch(text, -1) {
		if manual.Anchor(m[1]) == anchor {
			return fmt.Sprintf("[%s](%s)", m[1], topic)
		}
	}
	t.Errorf("the catalog has the topic %q, want PAGE#ANCHOR with the anchor of a section of docs/%s", topic, page)
	return topic
}

// renderEntry returns the text below the heading of a finding.
func renderEntry(t *testing.T, e catalogEntry) string {
	t.Helper()
	var see string
	if e.topic != "" {
		see = " See " + topicLink(t, e.topic) + "."
	}
	if e.harmless != "" {
		return "No action is needed: " + e.harmless + "." + see + "\n"
	}
	text := e.cause
	if e.impact != "" {
		text += "\n\n**Impact:** " + sentence(e.impact)
	}
	return text + "\n\n**Fix:** " + sentence(cmp.Or(e.fix, e.advice)) + see + "\n"
}

func renderFindingsPage(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	b.WriteString(findingsPageHeader + "\n")
	for _, s := range catalogSections {
		fmt.Fprintf(&b, "- [%s](#%s)\n", s.heading, manual.Anchor(s.heading))
	}
	for _, s := range catalogSections {
		fmt.Fprintf(&b, "\n## %s\n", s.heading)
		for _, id := range slices.Sorted(maps.Keys(s.entries)) {
			fmt.Fprintf(&b, "\n### %s\n\n%s", id, renderEntry(t, s.entries[id]))
		}
	}
	return b.String()
}

// TestFindingsPage checks that docs/findings.md matches the catalog.
func TestFindingsPage(t *testing.T) {
	want := renderFindingsPage(t)
	if *update && !t.Failed() {
		must.Do(t, os.WriteFile(findingsPagePath, []byte(want), 0o644))
	}
	if got := must.Get(os.ReadFile(findingsPagePath))(t); string(got) != want {
		t.Error("docs/findings.md is out of date; run: go test ./internal/doctor/diagnose -run FindingsPage -update")
	}
}

// TestFindingAnchors checks that each link that findingPage returns leads to the heading of its
// finding. Of two headings with the same anchor, only the first keeps it.
func TestFindingAnchors(t *testing.T) {
	page := string(must.Get(os.ReadFile(findingsPagePath))(t))
	headings := map[string][]string{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(page, -1) {
		anchor := manual.Anchor(m[1])
		headings[anchor] = append(headings[anchor], m[0])
	}
	want := map[string]string{"findings": "# Findings"} // the alert rules link to the title
	for id := range catalog {
		_, anchor, _ := strings.Cut(findingPage(id), "#")
		want[anchor] = "### " + string(id)
	}
	for anchor, heading := range want {
		if got := headings[anchor]; !slices.Equal(got, []string{heading}) {
			t.Errorf("the headings with the anchor #%s = %q, want only %q", anchor, got, heading)
		}
	}
}

// TestCatalogIsComplete checks that every finding has a cause and a fix, unless it is harmless.
// An impact always needs a fix, because the doctor prints it.
func TestCatalogIsComplete(t *testing.T) {
	for id, e := range catalog {
		if (e.cause == "") == (e.harmless == "") {
			t.Errorf("catalog[%q] has cause %q and harmless %q, want exactly one of them", id, e.cause, e.harmless)
		}
		needsFix := e.impact != "" || e.harmless == ""
		if needsFix && e.advice == "" && e.fix == "" {
			t.Errorf("catalog[%q] has neither advice nor a fix, want one of them", id)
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
