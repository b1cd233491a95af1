package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestVersionFlag(t *testing.T) {
	_, want, _ := quorate(t, "version")
	if code, got, stderr := quorate(t, "--version"); code != exitOK || got != want {
		t.Errorf("quorate --version: exit %d, stdout %q, stderr %q; want exit 0 and %q", code, got, stderr, want)
	}
}

// TestWitnessFlagAliases checks that the flags of earlier releases set the documented flags and do
// not appear in the help.
func TestWitnessFlagAliases(t *testing.T) {
	c := newWitnessCommand()
	must.Do(t, c.ParseFlags([]string{"--most", "7", "--line", "--renew-line"}))
	for name, want := range map[string]string{"max-clusters": "7", "token": "true", "renew-token": "true"} {
		if got := c.Flag(name).Value.String(); got != want {
			t.Errorf("after parsing the old flag names, --%s = %s, want %s", name, got, want)
		}
	}
	if usage := c.Flags().FlagUsages(); strings.Contains(usage, "--most") || strings.Contains(usage, "--line") {
		t.Errorf("the help lists --most or --line, want these aliases hidden:\n%s", usage)
	}
}

func TestCheckDefaultFile(t *testing.T) {
	enterNetns(t)
	previous := defaultConfig
	t.Cleanup(func() { defaultConfig = previous })
	defaultConfig = configure(t, t.TempDir(), "")
	if code, stdout, stderr := quorate(t, "check"); code != exitOK || !strings.Contains(stdout, "ok: "+defaultConfig) {
		t.Errorf("check without a file: exit %d, want exit 0 and \"ok: %s\"; output:\n%s%s",
			code, defaultConfig, stdout, stderr)
	}
}
