package main

import (
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/witness/server"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// moveDefaultPaths points the default paths into an empty directory, and returns it.
func moveDefaultPaths(t *testing.T) string {
	dir := t.TempDir()
	for name, path := range map[string]*string{"q.yaml": &defaultConfig, "s": &defaultSocket, "w": &defaultWitnessDir} {
		saved := *path
		t.Cleanup(func() { *path = saved })
		*path = dir + "/" + name
	}
	return dir
}

func TestWitnessStatus(t *testing.T) {
	enterNetns(t)
	dir := moveDefaultPaths(t)
	check := func(situation string, wantCode int, want string, args ...string) {
		t.Helper()
		if code, stdout, stderr := quorate(t, args...); code != wantCode || !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s: quorate %v: exit %d, output %q; want exit %d and %q",
				situation, args, code, stdout+stderr, wantCode, want)
		}
	}
	must.Do(t, os.Mkdir(defaultWitnessDir, 0o700))
	check("empty directory, as in the image", exitFailed, notANodeMessage, "status")

	_, stop := runWitness(t, defaultWitnessDir, netip.MustParseAddrPort("10.0.0.1:7960"))
	eventually.True(t, "the witness is running", eventually.Slack, func() bool {
		return server.Inspect(t.Context(), defaultWitnessDir).State == server.StateRunning
	})
	golden(t, "status-witness-host", dir, "status")
	golden(t, "status-witness-host-json", dir, "status", "--json")
	check("only a witness", exitFailed, "a shared witness cannot tell", "status", "--wait")
	check("only a witness", exitFailed, errWitnessHost.Error(), "members")
	check("selected daemon", exitFailed, "is the daemon running?", "status", "--socket", defaultSocket)

	must.Do(t, os.Rename(configure(t, dir, ""), defaultConfig))
	check("witness and stopped node", exitFailed, "note: the shared witness on this host is running", "status")
	must.Do(t, os.Remove(defaultConfig))

	stop()
	golden(t, "status-witness-host-stopped", dir, "status")
	serveOn(t, &fakeAgent{state: healthyStatus()}, defaultSocket)
	check("node and stopped witness", exitOK, "note: the shared witness on this host is not running", "status")
}
