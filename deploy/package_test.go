package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestPackagePrerequisites checks that `make package` reports a missing prerequisite before it
// builds or removes anything.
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
				t.Errorf("build.sh: error %v, want a failure that says \"requires Go 1.N %s\"; output:\n%s",
					err, tt.want, out)
			}
			if _, err := os.Stat(kept); err != nil {
				t.Errorf("the failed build removed a file from the output directory: %v", err)
			}
		})
	}
}

// TestTemporaryFolder checks that make does not pass on a long TMPDIR, under which the tests'
// socket paths would be too long. The same applies to GOTMPDIR, which T.TempDir also uses.
func TestTemporaryFolder(t *testing.T) {
	cmd := exec.Command("make", "--no-print-directory", "--eval", "shown: ; @echo \"[$$TMPDIR] [$$GOTMPDIR]\"", "shown")
	long := "/tmp/" + strings.Repeat("long", 30)
	cmd.Dir = ".."
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "TMPDIR=" + long}
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "[] []\n" {
		t.Errorf("with a long TMPDIR, make passes on [$TMPDIR] [$GOTMPDIR] = %q (error %v), want both empty", out, err)
	}
}

// TestPackagedChangelog checks that the packages contain the changelog, both under the name that
// the manual uses and under Debian's.
func TestPackagedChangelog(t *testing.T) {
	doc := t.TempDir()
	cmd := exec.Command("deploy/package/manual.sh", doc)
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("manual.sh: %v\n%s", err, out)
	}
	want := must.Get(os.ReadFile("../CHANGELOG.md"))(t)
	for _, name := range []string{"CHANGELOG.md", "changelog.gz"} {
		got, err := exec.Command("zcat", "--force", filepath.Join(doc, name)).Output()
		if err != nil || string(got) != string(want) {
			t.Errorf("the packaged %s has %d bytes (error %v), want the %d bytes of CHANGELOG.md",
				name, len(got), err, len(want))
		}
	}
}
