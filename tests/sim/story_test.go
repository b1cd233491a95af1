package sim

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestStories runs every scripted scenario in testdata. All expectations must hold, and no VIP may
// ever have two owners. A failure prints the trace.
func TestStories(t *testing.T) {
	files, err := filepath.Glob("testdata/stories/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no files in testdata/stories (error: %v), want at least one", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			var s Story
			if trace, err := s.Play(string(must.Get(os.ReadFile(file))(t))); err != nil {
				t.Errorf("%s failed: %v\ntrace:\n%s", file, err, trace)
			}
			if s.World != nil {
				s.decisions.Save(t, 1, "go test ./tests/sim -v")
			}
		})
	}
}
