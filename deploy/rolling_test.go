package deploy

import (
	"errors"
	"fmt"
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

// run has a host carry out a command: quorate is the real one, which asks a cluster that stands in.
const run = `#!/bin/sh
cd "$(dirname "$0")" || exit 1
echo "$1: $2" >>log
case $2 in
*$REFUSED) echo "not allowed here: $2" >&2; exit 1 ;;
quorate*) exec "$PROGRAM" ${2#quorate} --socket "$SOCKET" ;;
"systemctl restart quorate") [ "$1" != "$BREAKS" ] || touch "$BROKEN" ;;
*) echo "unknown: $2" >&2; exit 1 ;;
esac
`

// A fleet is a cluster and what is wrong with it.
type fleet struct {
	owners map[string]string
	sick   string // this node is not ready
	breaks string // and this one not after its restart
	tables bool   // its hosts allow only what the script of add7414 ran
}

// looks are commands that change nothing.
var looks = regexp.MustCompile(`: quorate (status|members)( --json)?$`)

// roll runs the script on a cluster and returns what it did there.
func roll(t *testing.T, f fleet, args ...string) (did []string, output string, err error) {
	t.Helper()
	cluster := fakecluster.New(t, f.owners)
	if f.sick != "" {
		cluster.SetNotReady(f.sick)
	}
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, "run"), []byte(run), 0o755))
	c := exec.Command("sh", append([]string{"rolling-restart.sh"}, args...)...)
	c.Env = append(os.Environ(), "RUN="+filepath.Join(dir, "run"), "PROGRAM="+cluster.Program, "SOCKET="+cluster.Socket,
		"BREAKS="+f.breaks, "BROKEN="+cluster.BreakFile,
		"REFUSED="+map[bool]string{true: " --json", false: "?nothing"}[f.tables])
	out, err := c.CombinedOutput()
	log, logErr := os.ReadFile(filepath.Join(dir, "log"))
	if logErr != nil && !errors.Is(logErr, fs.ErrNotExist) { // not there: nothing was asked of anybody
		t.Fatal(logErr)
	}
	for line := range strings.Lines(string(log)) {
		line = strings.TrimSuffix(line, "\n")
		if !looks.MatchString(line) {
			did = append(did, line)
		}
	}
	return did, string(out), err
}

// oneNode is what is done to a node that owns nothing any more.
func oneNode(n string) []string {
	return []string{n + ": quorate drain " + n, n + ": systemctl restart quorate", n + ": quorate undrain " + n}
}

func TestRollingRestart(t *testing.T) {
	var want []string
	want = append(want, oneNode("n3")...)
	want = append(want, "n2: quorate move db n3")
	want = append(want, oneNode("n2")...)
	want = append(want, "n1: quorate move mail n3", "n1: quorate move web n2")
	want = append(want, oneNode("n1")...)
	owners := func() fleet { return fleet{owners: map[string]string{"web": "n1", "mail": "n1", "db": "n2"}} }
	for _, tables := range []bool{false, true} {
		f := owners()
		f.tables = tables
		did, output, err := roll(t, f, "n1", "n2", "n3")
		if d := cmp.Diff(want, did); err != nil || d != "" {
			t.Errorf("by tables %v: %v (-want +got)\n%s\nit said:\n%s", tables, err, d, output)
		}
	}
	did, output, err := roll(t, owners(), "-n", "n1", "n2", "n3")
	if err != nil || did != nil {
		t.Errorf("a dry run: %v; it did %q", err, did)
	}
	var shown []string
	for line := range strings.Lines(output) {
		shown = append(shown, strings.NewReplacer("[", "", "]", ":", "\n", "").Replace(line))
	}
	if d := cmp.Diff(want, shown); d != "" {
		t.Errorf("a dry run shows (-want +got)\n%s", d)
	}
}

// TestRollingRestartOfReleases runs the script against the recorded output of each release, because
// an upgrade starts with the old release's binaries.
func TestRollingRestartOfReleases(t *testing.T) {
	kept, err := filepath.Glob("../tests/compat/testdata/*/members.json")
	if err != nil || len(kept) < 3 {
		t.Fatalf("%d releases, err %v", len(kept), err)
	}
	file := filepath.Join(t.TempDir(), "run")
	must.Do(t, os.WriteFile(file, []byte("#!/bin/sh\nset -- $2\ncat \"$KEPT/$2.json\"\n"), 0o755))
	for _, members := range kept {
		c := exec.Command("sh", "rolling-restart.sh", "-n", "n1", "n2", "n3")
		c.Env = append(os.Environ(), "RUN="+file, "KEPT="+filepath.Dir(members))
		out, err := c.CombinedOutput()
		if err != nil || strings.Count(string(out), "systemctl restart quorate") != 3 ||
			!strings.Contains(string(out), "quorate move ") {
			t.Errorf("%s: %v\n%s", filepath.Dir(members), err, out)
		}
	}
}

// TestRollingRestartStops checks that the script stops when a node does not come back, and touches
// no further node.
func TestRollingRestartStops(t *testing.T) {
	did, output, err := roll(t, fleet{owners: map[string]string{"web": "n1"}, breaks: "n2"}, "-t", "0", "n1", "n2",
		"n3")
	if err == nil || !strings.Contains(output, "n2 is not ready after 0 s") ||
		!strings.Contains(output, "stays drained") {
		t.Errorf("it said %q, error %v", output, err)
	}
	if d := cmp.Diff(oneNode("n2")[:2], did); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
	did, output, err = roll(t, fleet{owners: map[string]string{"web": "n1"}, sick: "n3"}, "n1", "n2", "n3")
	if err == nil || did != nil || !strings.Contains(output, "nothing was restarted") {
		t.Errorf("with a sick node it did %q and said %q, error %v", did, output, err)
	}
}

func TestRollingRestartUsage(t *testing.T) {
	for _, args := range [][]string{{}, {"-x", "n1"}, {"-t", "soon", "n1"}, {"-n"}} {
		did, output, err := roll(t, fleet{}, args...)
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 2 || did != nil || !strings.Contains(output, "usage:") {
			t.Errorf("%s: did %q, said %q, error %v", fmt.Sprint(args), did, output, err)
		}
	}
}
