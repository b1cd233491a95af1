package deploy

import (
	"errors"
	"slices"

	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/fakecluster"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// fakeRemoteShell logs and simulates a command on a host. quorate commands run the real program
// against a fake cluster.
const fakeRemoteShell = `#!/bin/sh
cd "$(dirname "$0")" || exit 1
echo "$1: $2" >>log
if [ "$1" = "$LAGS" ] && [ ! -e lagged ]; then
	touch lagged
	echo '{"wait": "n2 has not caught up with the Raft log yet"}'
	exit
fi
case $2 in
"$INTERRUPTS") kill -TERM $PPID ;;
*$REFUSED) echo "not allowed here: $2" >&2; exit 1 ;;
"quorate check "*) ! grep -q typo "${2#quorate check }" ;;
quorate*) exec "$PROGRAM" ${2#quorate} --socket "$SOCKET" ;;
"systemctl restart quorate") [ "$1" != "$BREAKS" ] || touch "$BROKEN" ;;
*) echo "unknown: $2" >&2; exit 1 ;;
esac
`

// A clusterSetup describes a fake cluster and its faults.
type clusterSetup struct {
	owners       map[string]string
	groups       []fsm.Group // the groups that do not have the default placement
	witness      string      // a node that cannot hold VIPs
	notReady     string      // a node that is not ready from the start
	lags         string      // a node whose first status has a reason to wait
	failsRestart string      // a node that is not ready after its restart
	stuck        string      // a group that only its owner is eligible for
	noAddress    string      // a node that has lost its own address
	oldWitness   string      // a node that has yet to switch to the others' witness
	switching    string      // a node whose switch to another witness is pending
	returned     string      // a group whose move is undone
	drained      string      // a node that the operator has drained
	refused      string      // a shell pattern for the end of the commands that fail
	interrupts   string      // a command during which the script gets SIGTERM
	// restartCause returns the cause of a restart problem, or "". dir is the result of start.
	restartCause func(dir string) string
}

// start serves the cluster, and returns a directory with fakeRemoteShell as "run", and the
// environment for it.
func (s clusterSetup) start(t *testing.T) (dir string, env []string) {
	t.Helper()
	cluster := fakecluster.New(t, s.owners)
	cluster.Define(s.groups)
	cluster.SetWitness(s.witness)
	cluster.SetNoAddress(s.noAddress)
	cluster.SetWitnessBehind(s.oldWitness)
	cluster.SetSwitchingWitness(s.switching)
	cluster.SetReturned(s.returned)
	if s.notReady != "" {
		cluster.SetNotReady(s.notReady)
	}
	if s.stuck != "" {
		cluster.SetStuck(s.stuck)
	}
	if s.drained != "" {
		must.Do(t, cluster.Drain(t.Context(), s.drained, true, ""))
	}
	if s.refused == "" {
		s.refused = "?nothing"
	}
	dir = t.TempDir()
	if s.restartCause != nil {
		cluster.SetRestartProblem(func() *nodestatus.RestartProblem {
			if cause := s.restartCause(dir); cause != "" {
				return &nodestatus.RestartProblem{Cause: cause, Repair: "repair it"}
			}
			return nil
		})
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, "run"), []byte(fakeRemoteShell), 0o755))
	return dir, append(os.Environ(), "RUN="+filepath.Join(dir, "run"), "PROGRAM="+cluster.Program,
		"SOCKET="+cluster.Socket, "BREAKS="+s.failsRestart, "BROKEN="+cluster.BreakFile, "REFUSED="+s.refused,
		"INTERRUPTS="+s.interrupts, "LAGS="+s.lags)
}

// readOnlyCommand matches the logged commands that change nothing.
var readOnlyCommand = regexp.MustCompile(`: quorate (status|members|explain \w+|check \S+)( --json)?$`)

// runRollingRestart runs rolling-restart.sh on a fake cluster. It returns the commands with which
// the script changed something, and the script's output.
func runRollingRestart(t *testing.T, setup clusterSetup, args ...string) (commands []string, output string, err error) {
	t.Helper()
	dir, env := setup.start(t)
	c := exec.Command("sh", append([]string{"rolling-restart.sh"}, args...)...)
	c.Env = env
	out, err := c.CombinedOutput()
	return loggedChanges(t, dir), string(out), err
}

// loggedChanges returns the commands with which fakeRemoteShell in dir has changed something.
func loggedChanges(t *testing.T, dir string) (commands []string) {
	t.Helper()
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
	return commands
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
	commands, output, err := runRollingRestart(t, newSetup(), "n1", "n2", "n3")
	if d := cmp.Diff(want, commands); err != nil || d != "" {
		t.Errorf("rolling-restart.sh: error %v, want nil; commands (-want +got):\n%s\noutput:\n%s", err, d, output)
	}
	commands, output, err = runRollingRestart(t, newSetup(), "-n", "n1", "n2", "n3")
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

// Preemption does not undo a manual move, so the script must leave a group that may have preempt to
// the drain. The same goes for a node without its address, which would forget the loss.
func TestRollingRestartKeepsFailback(t *testing.T) {
	tier.Long(t)
	web := fsm.Group{Name: "web", Placement: fsm.PlacementPriority, Preempt: fsm.Preempt{Yes: true}}
	for name, tc := range map[string]struct {
		setup     clusterSetup
		wantMoves []string
	}{
		"one group with preempt": {
			setup:     clusterSetup{groups: []fsm.Group{web, {Name: "mail", Placement: fsm.PlacementPriority}}},
			wantMoves: []string{"n1: quorate move mail n2"},
		},
		"target has lost its address": {setup: clusterSetup{noAddress: "n2"}},
		"one other member":            {setup: clusterSetup{witness: "n3"}},
		"settings unknown":            {setup: clusterSetup{refused: " explain *"}},
	} {
		t.Run(name, func(t *testing.T) {
			tc.setup.owners = map[string]string{"web": "n1", "mail": "n1"}
			want := slices.Concat(restartCommands("n2"), tc.wantMoves, restartCommands("n1"))
			commands, output, err := runRollingRestart(t, tc.setup, "n1", "n2")
			if d := cmp.Diff(want, commands); err != nil || d != "" {
				t.Errorf("rolling-restart.sh: error %v, want nil; commands (-want +got):\n%s\noutput:\n%s", err, d, output)
			}
		})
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

// A healthy cluster has a reason to wait for a moment after each log entry.
func TestRollingRestartWaitsForLaggingNode(t *testing.T) {
	setup := clusterSetup{owners: map[string]string{"web": "n1"}, lags: "n1"}
	if _, output, err := runRollingRestart(t, setup, "-n", "n1", "n2", "n3"); err != nil {
		t.Errorf("rolling-restart.sh -n while a node lags briefly = %v, want success:\n%s", err, output)
	}
}

// A rollingFailure is a case in which a rolling restart must fail.
type rollingFailure struct {
	setup       clusterSetup
	want        []string // the commands that change something
	wantOutput  string
	wantDrained bool // the output says that n1 stays drained
}

func (f rollingFailure) check(t *testing.T, commands []string, output string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(output, f.wantOutput) {
		t.Errorf("error = %v, want a failure that says %q; output:\n%s", err, f.wantOutput, output)
	}
	if got := strings.Contains(output, "n1 stays drained until you run: quorate undrain n1"); got != f.wantDrained {
		t.Errorf("the output says that n1 stays drained: %t, want %t; output:\n%s", got, f.wantDrained, output)
	}
	if d := cmp.Diff(f.want, commands); d != "" {
		t.Errorf("commands differ (-want +got):\n%s", d)
	}
}

// A drain after an undone move would only interrupt the service again.
func TestRollingRestartStopsAtUndoneMove(t *testing.T) {
	setup := clusterSetup{owners: map[string]string{"web": "n1"}, refused: " move *", returned: "web"}
	commands, output, err := runRollingRestart(t, setup, "n1", "n2")
	want := append(restartCommands("n2"), "n1: quorate move web n2")
	rollingFailure{want: want, wantOutput: "a service failed to stop on n1"}.check(t, commands, output, err)
}

// TestRollingRestartReportsDrains checks that no failure leaves a node drained without saying so.
func TestRollingRestartReportsDrains(t *testing.T) {
	tier.Long(t)
	all := restartCommands("n1")
	drain, undrain := all[0], all[2]
	for name, f := range map[string]rollingFailure{
		"a later node cannot be drained": {
			setup:      clusterSetup{owners: map[string]string{"db": "n3"}, stuck: "db"},
			wantOutput: "no other node can take db from n3",
		},
		"drain fails": {
			setup: clusterSetup{refused: " drain n1"},
			want:  []string{drain, undrain}, wantOutput: "failed to drain n1",
		},
		"drain fails on a drained node": {
			setup: clusterSetup{refused: " drain n1", drained: "n1"},
			want:  []string{drain}, wantOutput: "failed to drain n1", wantDrained: true,
		},
		"drain and undrain fail": {
			setup: clusterSetup{refused: "drain n1"},
			want:  []string{drain, undrain}, wantOutput: "failed to drain n1", wantDrained: true,
		},
		"restart fails": {
			setup: clusterSetup{refused: "restart quorate"},
			want:  all[:2], wantOutput: "failed to restart n1", wantDrained: true,
		},
		"undrain fails": {
			setup: clusterSetup{refused: "undrain n1"},
			want:  all, wantOutput: "failed to undrain n1", wantDrained: true,
		},
		"interrupted": {
			setup: clusterSetup{interrupts: "systemctl restart quorate"},
			want:  all[:2], wantDrained: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			commands, output, err := runRollingRestart(t, f.setup, "n1", "n2", "n3")
			f.check(t, commands, output, err)
		})
	}
}

// A run that has failed leaves a node drained, which may be the only standby of a group. The next run must
// go ahead if it includes that node.
func TestRollingRestartResumes(t *testing.T) {
	tier.Long(t)
	newSetup := func() clusterSetup {
		return clusterSetup{owners: map[string]string{"db": "n2"}, stuck: "db", drained: "n1"}
	}
	commands, output, _ := runRollingRestart(t, newSetup(), "n1", "n2")
	if want := restartCommands("n1"); len(commands) < len(want) || !slices.Equal(commands[:len(want)], want) {
		t.Errorf("commands of a run with the drained node = %q, want them to begin with %q; output:\n%s",
			commands, want, output)
	}
	commands, output, err := runRollingRestart(t, newSetup(), "n2", "n3")
	rollingFailure{wantOutput: "no other node can take db from n2"}.check(t, commands, output, err)
}

func requireAnsible(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("ansible-playbook"); err != nil {
		t.Skip("ansible-playbook is not installed (make needs)")
	}
}

// runPlaybook runs a playbook for n1 on this machine. dir and env are the results of clusterSetup.start.
func runPlaybook(t *testing.T, dir string, env []string, playbook string) (output string, err error) {
	t.Helper()
	requireAnsible(t)
	must.Do(t, os.WriteFile(filepath.Join(dir, "quorate"), []byte("#!/bin/sh\nexec \"$RUN\" n1 \"quorate $*\"\n"), 0o755))
	must.Do(t, os.WriteFile(filepath.Join(dir, "hosts"), []byte("[quorate]\nn1\n"), 0o644))
	c := exec.Command("ansible-playbook", "--inventory", filepath.Join(dir, "hosts"), "--connection", "local",
		"--extra-vars", `{"ansible_become": false, "ansible_python_interpreter": "{{ ansible_playbook_python }}",
			"quorate_address": "10.0.0.1:7950", "quorate_config": {"cluster": "prod"},
			"ansible_facts": {"pkg_mgr": "dnf", "architecture": "x86_64"}, "quorate_package": "`+dir+`/missing"}`,
		playbook)
	c.Env = append(env, "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "ANSIBLE_GATHERING=explicit",
		"ANSIBLE_DISPLAY_OK_HOSTS=false") // hides the notice that precedes every drain
	out, err := c.CombinedOutput()
	return string(out), err
}

// TestRollingPlaybook runs rolling.yml for n1. The package does not exist, so the playbook fails
// before it installs or restarts anything on this machine.
func TestRollingPlaybook(t *testing.T) {
	tier.Long(t)
	const drain, undrain = "n1: quorate drain", "n1: quorate undrain"
	for name, f := range map[string]rollingFailure{
		"a group cannot move": {
			setup:      clusterSetup{owners: map[string]string{"db": "n1"}, stuck: "db"},
			wantOutput: "No other node can take db from n1",
		},
		"two witnesses": {
			setup:      clusterSetup{oldWitness: "n2"},
			wantOutput: "The nodes use different witnesses",
		},
		"drain fails": {
			setup: clusterSetup{owners: map[string]string{"web": "n1"}, refused: " drain"},
			want:  []string{drain, undrain}, wantOutput: "Failed to drain n1",
		},
		"drain fails on a drained node": {
			setup: clusterSetup{refused: " drain", drained: "n1"},
			want:  []string{drain}, wantOutput: "Failed to drain n1", wantDrained: true,
		},
		"upgrade fails": {
			want: []string{drain}, wantOutput: "'Check that the package exists' failed", wantDrained: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, env := f.setup.start(t)
			out, err := runPlaybook(t, dir, env, "ansible/rolling.yml")
			f.check(t, loggedChanges(t, dir), out, err)
		})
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
