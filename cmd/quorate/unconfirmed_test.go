package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestReadsWarnWithoutQuorum(t *testing.T) {
	const reason = "n1 has no quorum"
	admin := &fakeAdmin{applied: api.Applied{PrevRevision: 3, Revision: 3, Unconfirmed: reason}}
	f := &fakeAgent{state: healthyStatus(), Admin: admin}
	_, socket := startDaemon(t, f)
	file := filepath.Join(t.TempDir(), "vips.yaml")
	must.Do(t, os.WriteFile(file, []byte("vips: {}\n"), 0o600))
	saved := filepath.Join(t.TempDir(), "snapshot.json")
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"diff", "--exit-code", file}, "no differences from this node's copy of the configuration (revision 3)"},
		{[]string{"diff", "--json", file}, `"unconfirmed": "` + reason},
		{[]string{"rollback", "--dry-run", "3"}, "this node's copy"},
		{[]string{"snapshot", "save", saved}, "saved "},
		{[]string{"snapshot", "save", "--json", saved}, `"unconfirmed": "` + reason},
	} {
		code, stdout, stderr := quorate(t, append(tc.args, "--socket", socket)...)
		if code != exitOK || !strings.Contains(stdout, tc.want) || stderr != "quorate: warning: "+reason+"\n" {
			t.Errorf("%v without a quorum: exit %d, stdout %q, stderr %q; want exit 0, %q and a warning",
				tc.args, code, stdout, stderr, tc.want)
		}
	}
	if text := must.Get(os.ReadFile(saved))(t); strings.Contains(string(text), reason) {
		t.Errorf("the snapshot file contains the warning:\n%s", text)
	}
}
