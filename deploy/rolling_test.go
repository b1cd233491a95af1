package deploy

import (
	"errors"

	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/tests/testutil/fakecluster"
	"github.com/quorate/quorate/tests/testutil/must"
)

// fakeRemoteShell logs and simulates a command on a host. quorate commands run the real program
// against a fake cluster.
const fakeRemoteShell = `#!/bin/sh
cd "$(dirname "$0")" || exit 1
echo "$1: $2" >>log
case $2 in
*$REFUSED) echo "not allowed here: $2" >&2; exit 1 ;;
quorate*) exec "$PROGRAM" ${2#quorate} --socket "$SOCKET" ;;
"systemctl restart quorate") [ "$1" != "$BREAKS" ] || touch "$BROKEN" ;;
*) echo "unknown: $2" >&2; exit 1 ;;
esac
`

// A clusterSetup describes a fake cluster and its faults.
type clusterSetup struct {
	owners       map[string]string
	notReady     string // a node that is not ready from the start
	failsRestart string // a node that is not ready after its restart
	rejectJSON   bool   // the hosts reject --json, which the script of add7414 did not use
}

// readOnlyCommand matches the logged commands that change nothing.
var readOnlyCommand = regexp.MustCompile(`: quorate (status|members)( --json)?$`)

// runRollingRestart runs rolling-restart.sh on a fake cluster. It returns the commands with which
// the script changed something, and the script's output.
func runRollingRestart(t *testing.T, setup clusterSetup, args ...string) (commands []string, output string, err error) {
	t.Helper()
	cluster := fakecluster.New(t, setup.owners)
	if setup.notReady != "" {
		cluster.SetNotReady(setup.notReady)
	}
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, "run"), []byte(fakeRemoteShell), 0o755))
	c := exec.Command("sh", append([]string{"rolling-restart.sh"}, args...)...)
	c.Env = append(os.Environ(), "RUN="+filepath.Join(dir, "run"), "PROGRAM="+cluster.Program, "SOCKET="+cluster.Socket,
		"BREAKS="+setup.failsRestart, "BROKEN="+cluster.BreakFile,
		"REFUSED="+map[bool]string{true: " --json", false: "?nothing"}[setup.rejectJSON])
	out, err := c.CombinedOutput()
	log, logErr := os.ReadFile(filepath.Join(dir, "log"))
	if logErr != nil && !errors.Is(logErr, fs.ErrNotExist) { // there is no log if no command ran
		t.Fatal(logErr)
	}
	for line := range strings.Lines(string(log)) {
		line = strings.TrimSuffix(line, "\n")
		if !readOnlyCommand.MatchString(line) {
			commands = append(commands, line)
		}
	}
	return commands, string(out), err
}

// restartCommands returns the commands that restart a node that owns no groups.
func restartCommands(n string) []string {
	return []string{n + ": quorate drain " + n, n + ": systemctl restart quorate", n + ": quorate undrain " + n}
}

func TestRollingRestart(t *testing.T) {
	var want []string
	want = append(want, restartCommands("n3")...)
	want = append(want, "n2: quorate move db n3")
	want = append(want, restartCommands("n2")...)
	want = append(want, "n1: quorate move mail n3", "n1: quorate move web n2")
	want = append(want, restartCommands("n1")...)
	newSetup := func() clusterSetup {
		return clusterSetup{owners: map[string]string{"web": "n1", "mail": "n1", "db": "n2"}}
	}
	for _, rejectJSON := range []bool{false, true} {
		setup := newSetup()
		setup.rejectJSON = rejectJSON
		commands, output, err := runRollingRestart(t, setup, "n1", "n2", "n3")
		if d := cmp.Diff(want, commands); err != nil || d != "" {
			t.Errorf("rolling-restart.sh with --json rejected = %v: error %v, want nil; commands (-want +got):\n%s\noutput:\n%s",
				rejectJSON, err, d, output)
		}
	}
	commands, output, err := runRollingRestart(t, newSetup(), "-n", "n1", "n2", "n3")
	if err != nil || commands != nil {
		t.Errorf("rolling-restart.sh -n: error %v, ran %q; want success and no changes", err, commands)
	}
	var shown []string
	for line := range strings.Lines(output) {
		shown = append(shown, strings.NewReplacer("[", "", "]", ":", "\n", "").Replace(line))
	}
	if d := cmp.Diff(want, shown); d != "" {
		t.Errorf("commands printed by rolling-restart.sh -n differ (-want +got):\n%s", d)
	}
}

// TestRollingRestartOfReleases runs the script against the recorded output of each release, because
// an upgrade starts with the old release's binaries.
func TestRollingRestartOfReleases(t *testing.T) {
	kept, err := filepath.Glob("../tests/compat/testdata/*/members.json")
	if err != nil || len(kept) < 3 {
		t.Fatalf("found members.json of %d releases (error %v), want at least 3", len(kept), err)
	}
	file := filepath.Join(t.TempDir(), "run")
	must.Do(t, os.WriteFile(file, []byte("#!/bin/sh\nset -- $2\ncat \"$KEPT/$2.json\"\n"), 0o755))
	for _, members := range kept {
		c := exec.Command("sh", "rolling-restart.sh", "-n", "n1", "n2", "n3")
		c.Env = append(os.Environ(), "RUN="+file, "KEPT="+filepath.Dir(members))
		out, err := c.CombinedOutput()
		if err != nil || strings.Count(string(out), "systemctl restart quorate") != 3 ||
			!strings.Contains(string(out), "quorate move ") {
			t.Errorf("rolling-restart.sh -n on the output in %s: error %v, want success with 3 restarts and a move:\n%s",
				filepath.Dir(members), err, out)
		}
	}
}

// TestRollingRestartStops checks that the script stops when a node does not come back, and touches
// no further node.
func TestRollingRestartStops(t *testing.T) {
	setup := clusterSetup{owners: map[string]string{"web": "n1"}, failsRestart: "n2"}
	commands, output, err := runRollingRestart(t, setup, "-t", "0", "n1", "n2", "n3")
	if err == nil || !strings.Contains(output, "n2 is not ready after 0 s") ||
		!strings.Contains(output, "stays drained") {
		t.Errorf("n2 does not come back: error %v, output %q; want a failure that says n2 is not ready and stays drained",
			err, output)
	}
	if d := cmp.Diff(restartCommands("n2")[:2], commands); d != "" {
		t.Errorf("n2 does not come back: commands differ (-want +got):\n%s", d)
	}
	setup = clusterSetup{owners: map[string]string{"web": "n1"}, notReady: "n3"}
	commands, output, err = runRollingRestart(t, setup, "n1", "n2", "n3")
	if err == nil || commands != nil || !strings.Contains(output, "nothing was restarted") {
		t.Errorf("n3 is not ready: error %v, ran %q, output %q; want a failure, no changes and \"nothing was restarted\"",
			err, commands, output)
	}
}

func TestRollingRestartUsage(t *testing.T) {
	for _, args := range [][]string{{}, {"-x", "n1"}, {"-t", "soon", "n1"}, {"-n"}} {
		commands, output, err := runRollingRestart(t, clusterSetup{}, args...)
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 2 || commands != nil || !strings.Contains(output, "usage:") {
			t.Errorf("rolling-restart.sh %q: error %v, ran %q, output %q; want exit status 2, no changes and the usage",
				args, err, commands, output)
		}
	}
}
