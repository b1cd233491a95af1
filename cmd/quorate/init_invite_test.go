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
		file   string
		formed bool
		want   string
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
		if diff := cmp.Diff(tc.want, joinInstructions(tok, files, cluster)); diff != "" {
			t.Errorf("%s: joinInstructions() differs (-want +got):\n%s", name, diff)
		}
	}
}
