package deploy

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestCheckRelease(t *testing.T) {
	const newRepository = `git init -q
		git config user.name test
		git config user.email test@example.com
		printf '## 1.1.0~rc1\n## 1.0.0, 2026-01-01\n' >CHANGELOG.md
		git add CHANGELOG.md
		git commit -q -m first
	`
	script := string(must.Get(os.ReadFile("package/check-release.sh"))(t))
	for _, tt := range []struct{ name, version, tag, setup, wantError string }{
		{name: "before tagging", version: "1.0.0"},
		{name: "tagged", version: "1.0.0", tag: "v1.0.0", setup: "git tag -a -m release v1.0.0"},
		{name: "prerelease", version: "1.1.0~rc1", tag: "v1.1.0-rc1", setup: "git tag v1.1.0-rc1"},
		{name: "other tag", version: "1.0.0", tag: "v1.0.1", wantError: "Use the tag v1.0.0."},
		{name: "prerelease tagged as final", version: "1.1.0~rc1", tag: "v1.1.0", wantError: "Use the tag v1.1.0-rc1."},
		{name: "hyphen in the version", version: "1.1.0-rc1", wantError: "is invalid"},
		{name: "heading only for the prerelease", version: "1.1.0", wantError: "no heading for 1.1.0"},
		{name: "dirty", version: "1.0.0", setup: "echo >>CHANGELOG.md", wantError: "uncommitted changes"},
		{
			name:      "already released",
			version:   "1.0.0",
			setup:     "git tag v1.0.0; git commit -q --allow-empty -m second",
			wantError: "points to another commit",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cmd := exec.Command("sh", "-ec", newRepository+tt.setup+"\n"+script, "check-release.sh", tt.version)
			cmd.Dir = t.TempDir()
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "RELEASE_TAG=" + tt.tag}
			out, err := cmd.CombinedOutput()
			if (err != nil) != (tt.wantError != "") || !strings.Contains(string(out), tt.wantError) {
				t.Errorf("check-release.sh %s with the tag %q: error %v, output %q; want the error %q (none if empty)",
					tt.version, tt.tag, err, out, tt.wantError)
			}
		})
	}
}
