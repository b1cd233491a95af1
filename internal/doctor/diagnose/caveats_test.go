package diagnose

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestSettingIDs checks that the forecast recognizes every host setting that a peer can report.
func TestSettingIDs(t *testing.T) {
	source := must.Get(os.ReadFile("probe_host.go"))(t)
	declared := declaredIDs(t)
	want := []finding.ID{finding.SourceNAT}
	for _, call := range regexp.MustCompile(`addBlockingSetting\(finding\.(\w+)`).FindAllSubmatch(source, -1) {
		want = append(want, declared[string(call[1])])
	}
	slices.Sort(want)
	if want = slices.Compact(want); !slices.Equal(settingIDs, want) {
		t.Errorf("settingIDs = %q, want %q", settingIDs, want)
	}
}
