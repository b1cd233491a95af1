package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestFromBuildInfo(t *testing.T) {
	vcs := func(revision, modified string) []debug.BuildSetting {
		return []debug.BuildSetting{
			{Key: "vcs", Value: "git"},
			{Key: "vcs.revision", Value: revision},
			{Key: "vcs.time", Value: "2026-12-20T17:14:01Z"},
			{Key: "vcs.modified", Value: modified},
		}
	}
	const commit = "4b455dd0123456789abcdef0123456789abcdef0"
	dev := BaseVersion() + "~dev"
	for name, tc := range map[string]struct {
		version  string
		settings []debug.BuildSetting
		want     string
	}{
		"go install of a branch":    {"v0.0.0-20261220171401-4b455dd01234", nil, dev + "20261220.171401.4b455dd"},
		"go install after a tag":    {"v1.2.4-0.20261220171401-4b455dd01234", nil, dev + "20261220.171401.4b455dd"},
		"go install of a tag":       {"v1.2.3", nil, "1.2.3"},
		"go install of a candidate": {"v1.2.3-rc1", nil, "1.2.3~rc1"},
		"go build": {"v0.0.0-20261220171401-4b455dd01234+dirty", vcs(commit, "true"),
			dev + "20261220.171401.4b455dd.dirty"},
		"go build with an older Go": {"(devel)", vcs(commit, "false"), dev + "20261220.171401.4b455dd"},
		"nothing known":             {"(devel)", nil, dev},
	} {
		b := &debug.BuildInfo{Settings: tc.settings}
		b.Main.Version = tc.version
		if got := FromBuildInfo(b); got != tc.want {
			t.Errorf("%s: FromBuildInfo() = %q, want %q", name, got, tc.want)
		}
	}
}

// TestVersionOrder checks that dpkg and rpm treat each version from deploy/version.sh as an upgrade
// of the previous one, and packages that predate the first release as the oldest.
func TestVersionOrder(t *testing.T) {
	dir := t.TempDir()
	script := must.Get(os.ReadFile("../../deploy/version.sh"))(t)
	write := func(name, text string) {
		t.Helper()
		file := filepath.Join(dir, name)
		must.Do(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must.Do(t, os.WriteFile(file, []byte(text), 0o755))
	}
	run := func(args ...string) string {
		t.Helper()
		c := exec.Command(args[0], args[1:]...)
		c.Dir = dir
		c.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null",
			"GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@example.com",
			"GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@example.com")
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("running %v: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	write("deploy/version.sh", string(script))
	run("git", "init", "-q")
	versions := []string{"0.20261221.090927+add7414"}
	commit := func(version, date string, tags ...string) {
		t.Helper()
		write("internal/release/VERSION", version+"\n")
		t.Setenv("GIT_COMMITTER_DATE", date)
		run("git", "add", "-A")
		run("git", "commit", "-q", "--allow-empty", "-m", "x")
		for _, tag := range tags {
			run("git", "tag", tag)
		}
		versions = append(versions, run("deploy/version.sh"))
	}
	commit("1.0.0", "2026-12-21T10:00:00Z")
	commit("1.0.0", "2026-12-21T11:00:00Z")
	commit("1.0.0~rc1", "2026-12-22T11:00:00Z", "v1.0.0-rc1")
	commit("1.0.0~rc1", "2026-12-22T12:00:00Z")
	commit("1.0.0", "2026-12-23T11:00:00Z", "v1.0.0")
	if got := versions[len(versions)-1]; got != "1.0.0" {
		t.Errorf("version of the commit tagged v1.0.0 = %q, want 1.0.0", got)
	}
	commit("1.0.0", "2026-12-24T11:00:00Z")
	write("internal/release/VERSION", "1.0.0\n\n")
	versions = append(versions, run("deploy/version.sh"), "1.0.1")
	for i, older := range versions[:len(versions)-1] {
		newer := versions[i+1]
		if _, err := exec.LookPath("dpkg"); err == nil {
			if err := exec.Command("dpkg", "--compare-versions", older, "lt", newer).Run(); err != nil {
				t.Errorf("dpkg --compare-versions %s lt %s failed (%v), want the first to be older", older, newer, err)
			}
		}
		if _, err := exec.LookPath("rpm"); err == nil {
			if got := run("rpm", "--eval", `%{lua: print(rpm.vercmp("`+older+`", "`+newer+`"))}`); got != "-1" {
				t.Errorf("rpm.vercmp(%s, %s) = %s, want -1", older, newer, got)
			}
		}
	}
}
