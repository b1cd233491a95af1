package readme

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestParseSteps(t *testing.T) {
	const section = "1. Run:\n\n   ```console\n   n1# a\n     out\n   all# b\n   ```\n\n" +
		"```yaml\n# /etc/f on all hosts\nk: v\n```\n\n```sh\nonly an example\n```\n"
	want := []step{
		{host: "n1", command: "a", output: "  out\n"},
		{host: "all", command: "b"},
		{host: "all", path: "/etc/f", content: "# /etc/f on all hosts\nk: v\n"},
	}
	if d := cmp.Diff(want, must.Get(parseSteps(section))(t), cmp.AllowUnexported(step{})); d != "" {
		t.Errorf("parseSteps() differs (-want +got):\n%s", d)
	}
	if _, err := parseSteps("```console\nquorate status\n```\n"); err == nil {
		t.Error("parseSteps(console block without a host prompt) succeeded, want an error")
	}
}

func TestMatchesOutput(t *testing.T) {
	for _, tc := range []struct {
		shown, got string
		want       bool
	}{
		{"moved  web in 14 ms\n", "moved web in 1.2 s\n", true},
		{"moved web\n", "moved db\n", false},
		{"served by n1\n", "served by n2\n", false},
		{"web: n1 → n2 in 14 ms\n", "web: n1 → n2 in 3 ms\n", true},
		{"web: n1 → n2 in 14 ms\n", "web: n2 → n1 in 14 ms\n", false},
		{"10.0.0.3:7950\n", "10.0.0.2:7950\n", false},
		{"3 of 3 voters reachable\n", "2 of 3 voters reachable\n", false},
		{"tolerates 2 failures\n", "tolerates 0 failures\n", false},
		{"term 4, index 27; leader n1\n", "term 12, index 3; leader n3\n", true},
		{"OK\n", "OK\n\nnote: owners were paused or unreachable 3 times in the\n      last 24 hours\n", true},
		{"OK\n", "OK\nmore\n", false},
		{"OK\n...\n", "OK\nmore\nand more\n", true},
		{"OK\n...\n", "WARNING\nOK\n", false},
		{"...\nlast\n", "last\n", true},
		{"a ... c\n", "a b c\n", true},
		{"a ... c\n", "a b\nb c\n", false},
	} {
		if got := matchesOutput(tc.shown, tc.got); got != tc.want {
			t.Errorf("matchesOutput(%q, %q) = %v, want %v", tc.shown, tc.got, got, tc.want)
		}
	}
}

// TestReadCommands also keeps the page that `make vm` follows readable between its runs.
func TestReadCommands(t *testing.T) {
	const page = docsDir + "/migrate-lvs.md"
	c := must.Get(ReadCommands(page, "Cut over", "Undo the cut-over"))(t)[0]
	if !c.RunsOn("n1") || c.RunsOn("n2") {
		t.Errorf("%q runs on %s, want only n1", c.Line, c.Host)
	}
	for output, wantMatch := range map[string]bool{`DAEMON_ARGS="-C -D"`: true, `DAEMON_ARGS="-D"`: false, "": false} {
		if err := c.CheckOutput(output); (err == nil) != wantMatch {
			t.Errorf("CheckOutput(%q) = %v, want a match: %v", output, err, wantMatch)
		}
	}
	if _, err := ReadCommands(page, "Cut over", "No such section"); err == nil {
		t.Error("ReadCommands() with a missing section succeeded, want an error")
	}
}
