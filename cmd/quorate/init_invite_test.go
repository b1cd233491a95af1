package main

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/internal/cli/setup"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestJoinInstructions checks the commands that `quorate init --invite` prints for the output of
// `quorate import`.
func TestJoinInstructions(t *testing.T) {
	dir := importDir(t)
	code, imported, stderr := quorate(t, "import", filepath.Join(dir, "n1", "keepalived.conf"),
		filepath.Join(dir, "n2", "keepalived.conf"), "--peers", "n2=10.0.0.3,n1=10.0.0.1,10.0.0.2")
	if code != exitOK {
		t.Fatalf("import: exit %d, want 0:\n%s", code, stderr)
	}
	tok := token.NewJoin(netip.MustParseAddrPort("10.0.0.1:7952"), time.Now())
	first := func(hosts string) string {
		return "\nNow run this on " + hosts + " before " + tok.Expires.Format("15:04") +
			". Keep the join token secret: it gives access to the cluster key.\n"
	}
	join := "\n  quorate init --join " + tok.String()
	for name, tc := range map[string]struct {
		file       string
		formed     bool
		onTerminal bool
		want       string
	}{
		"before the cut-over": {
			file: imported,
			want: first("10.0.0.3") + join + " --node n2 --no-start\n\nRun this on 10.0.0.2.\n" +
				"A host without a priority in the file joins as a witness, which never holds a VIP.\n" +
				join + " --witness --no-start\n\n",
		},
		"running cluster": {
			file:   imported,
			formed: true,
			want:   first("10.0.0.3") + join + " --node n2\n\nRun this on 10.0.0.2.\n" + join + "\n\n",
		},
		"on a terminal": {
			file:       imported,
			formed:     true,
			onTerminal: true,
			want: "\nNow run this on 10.0.0.3 before " + tok.Expires.Format("15:04") + ".\n\n" +
				"  quorate init --join - --node n2\n\nRun this on 10.0.0.2.\n\n  quorate init --join -\n\n" +
				"Paste this join token at the prompt.\nKeep the join token secret: it gives access to the cluster key.\n\n  " +
				tok.String() + "\n\n",
		},
		"not imported": {
			file: imported[strings.Index(imported, "\ncluster:"):],
			want: first("10.0.0.3 and 10.0.0.2") + join + "\n\n",
		},
	} {
		path := filepath.Join(t.TempDir(), "quorate.yaml")
		must.Do(t, os.WriteFile(path, []byte(tc.file), 0o600))
		files := must.Get(setup.LoadConfig(path))(t)
		var cluster setup.ClusterInfo
		if tc.formed {
			cluster.Document = &files.Config.Document
		}
		if diff := cmp.Diff(tc.want, joinInstructions(tok, files, cluster, tc.onTerminal)); diff != "" {
			t.Errorf("%s: joinInstructions() differs (-want +got):\n%s", name, diff)
		}
	}
}

func TestPromptJoinToken(t *testing.T) {
	want := token.NewJoin(netip.MustParseAddrPort("10.0.0.1:7952"), time.Now()).String()
	for name, tc := range map[string]struct {
		input   string
		prompts int
		isValid bool
	}{
		"pasted":             {"  " + want + "\n", 1, true},
		"wrapped":            {want[:30] + "\n" + want[30:] + "\n", 2, true},
		"after two mistakes": {"\n" + want[:30] + "\n" + want + "\n", 3, true},
		"cut off":            {want[:30] + "\n", 2, false},
	} {
		var out strings.Builder
		got, err := promptJoinToken(strings.NewReader(tc.input), &out)
		if isValid := err == nil && got.String() == want; isValid != tc.isValid {
			t.Errorf("%s: promptJoinToken() returned the token = %t (error %v), want %t", name, isValid, err, tc.isValid)
		}
		if n := strings.Count(out.String(), "Join token: "); n != tc.prompts || strings.Contains(out.String(), want[20:30]) {
			t.Errorf("%s: output = %q, want %d prompts and no part of the token", name, out.String(), tc.prompts)
		}
	}
}
