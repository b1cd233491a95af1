package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestPackagePrerequisites: who lacks what `make package` needs is told so, before anything is
// built or removed.
func TestPackagePrerequisites(t *testing.T) {
	for name, tt := range map[string]struct{ program, want string }{
		"an older Go": {"go", "or later, but found: go version go1.20"},
		"no Go":       {"", "or later, but found: "},
	} {
		t.Run(name, func(t *testing.T) {
			tools := t.TempDir()
			sed, err := exec.LookPath("sed")
			if err == nil {
				err = os.Symlink(sed, filepath.Join(tools, "sed"))
			}
			must.Do(t, err)
			if tt.program != "" {
				must.Do(t, os.WriteFile(filepath.Join(tools, tt.program),
					[]byte("#!/bin/sh\n[ \"$1\" = version ] && echo go version go1.20\n"), 0o755))
			}
			kept := filepath.Join(t.TempDir(), "kept")
			must.Do(t, os.WriteFile(kept, nil, 0o644))
			cmd := exec.Command("bash", "deploy/package/build.sh", filepath.Dir(kept))
			cmd.Dir = ".."
			cmd.Env = []string{"PATH=" + tools}
			out, err := cmd.CombinedOutput()
			if err == nil || !strings.Contains(string(out), "requires Go 1.") ||
				!strings.Contains(string(out), tt.want) {
				t.Errorf("%v\n%s", err, out)
			}
			if _, err := os.Stat(kept); err != nil {
				t.Errorf("what was there before is gone: %v", err)
			}
		})
	}
}

// TestTemporaryFolder checks that make does not pass on a long TMPDIR, under which the tests'
// socket paths would be too long. The same applies to GOTMPDIR, which T.TempDir also uses.
func TestTemporaryFolder(t *testing.T) {
	cmd := exec.Command("make", "--no-print-directory", "--eval", "shown: ; @echo \"[$$TMPDIR] [$$GOTMPDIR]\"", "shown")
	long := "/tmp/" + strings.Repeat("long", 30)
	cmd.Dir, cmd.Env = "..", []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "TMPDIR=" + long}
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "[] []\n" {
		t.Errorf("%v: %s", err, out)
	}
}
