package diagnose

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestManualListsAllFindings: the manual has a line for each finding, and for nothing else, and the
// page to which a finding refers has that heading.
func TestManualListsAllFindings(t *testing.T) {
	read := func(page string) string {
		text, err := os.ReadFile("../../../" + page)
		if err != nil {
			t.Error(err)
		}
		return string(text)
	}
	_, table, _ := strings.Cut(read("docs/troubleshooting.md"), "\n## Findings\n")
	table, _, _ = strings.Cut(table, "\n## ")
	var lines []string
	for line := range strings.Lines(table) {
		if ids, _, ok := strings.Cut(strings.TrimPrefix(line, "| "), " | "); ok {
			for _, id := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(ids, -1) {
				lines = append(lines, id[1])
			}
		}
	}
	slices.Sort(lines)
	if want := slices.Sorted(maps.Keys(catalog)); !slices.Equal(lines, want) {
		t.Errorf("the manual has %q, and the findings are %q", lines, want)
	}
	for id, e := range catalog {
		page, anchor, _ := strings.Cut(e.page, "#")
		if page == "" {
			continue
		}
		heading := regexp.MustCompile("(?im)^#+ " + strings.ReplaceAll(regexp.QuoteMeta(anchor), "-", "[^a-z0-9\n]+") + "[^a-z0-9\n]*$")
		if text := read(page); anchor != "" && !heading.MatchString(text) {
			t.Errorf("%s: %s has no such heading", id, e.page)
		}
	}
}
