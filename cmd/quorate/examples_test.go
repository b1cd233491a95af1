package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// exampleRoot is the environment variable that makes the test binary act as quorate. Its value is
// the directory that replaces / in the default paths.
const exampleRoot = "QUORATE_TEST_ROOT"

func TestMain(m *testing.M) {
	root := os.Getenv(exampleRoot)
	if root == "" {
		time.Local = time.UTC              // for the golden files
		defaultWitnessDir = "/nonexistent" // ignore a witness on the developer's machine
		os.Exit(m.Run())
	}
	defaultConfig = root + defaultConfig
	defaultSocket = root + defaultSocket
	defaultWitnessDir = root + defaultWitnessDir
	os.Exit(execute(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
}

// An example is one line of a help text.
type example struct{ command, line string }

// examples returns the examples of all commands. A command without one fails the test.
func examples(t *testing.T) []example {
	t.Helper()
	root := newRootCommand()
	customizeBuiltinCommands(root)
	var out []example
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Example == "" {
			t.Errorf("%s --help has no example", c.CommandPath())
		}
		for line := range strings.Lines(c.Example) {
			line, _, _ = strings.Cut(strings.TrimSpace(line), "  #")
			out = append(out, example{c.CommandPath(), strings.TrimSpace(line)})
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
	return out
}

// longRunning maps each command that runs until it is stopped to a function that runs and stops it.
var longRunning = map[string]func(*exampleRun){
	"quorate run":     (*exampleRun).runDaemon,
	"quorate shadow":  (*exampleRun).runShadow,
	"quorate watch":   (*exampleRun).runWatch,
	"quorate witness": (*exampleRun).runWitness,
}

// failingExamples maps each example that is expected to fail to a part of its error message.
var failingExamples = map[string]string{
	"quorate recover --config /etc/quorate/quorate.yaml": "nothing was changed",
	"quorate try --move web":                             "without a terminal",
	"quorate serve-invitation /etc/quorate/quorate.yaml": "the join token is empty",
	"quorate witness --token":                            "no witness has run",
	"quorate witness list":                               "no witness is running",
	"quorate witness forget shop":                        "no witness is running",

	// The host is already a node.
	"quorate init": "already exists",
	"quorate init --peers 10.0.0.2,10.0.0.3 --vip 10.0.0.200/24": "already exists",
	"quorate init --join - --witness":                            "already exists",
	"quorate init --peers 10.0.0.2 --vip 10.0.0.200/24 " +
		"--witness 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq": "already exists",
}

// TestExamples runs every example in the help texts unmodified in a shell, against a daemon with a
// three-node cluster.
func TestExamples(t *testing.T) {
	for _, e := range examples(t) {
		t.Run(e.line, func(t *testing.T) {
			r := newExampleRun(t, e)
			want, mustFail := failingExamples[e.line]
			for command, runAndStop := range longRunning {
				if !mustFail && (e.line == command || strings.HasPrefix(e.line, command+" ")) {
					runAndStop(r)
					return
				}
			}
			out, err := r.cmd.CombinedOutput()
			if mustFail {
				var exit *exec.ExitError
				if !errors.As(err, &exit) || exit.ExitCode() != exitFailed || !strings.Contains(string(out), want) {
					t.Errorf("%s: error %v, output %q; want exit 1 and %q", e.line, err, out, want)
				}
				return
			}
			if err != nil {
				t.Errorf("the example `%s` failed: %v\n%s", e.line, err, out)
			}
		})
	}
}

// An exampleRun is the command of one example, with the files and the daemon that it needs.
type exampleRun struct {
	t      *testing.T
	root   string
	socket string
	stop   func() // stops the daemon
	cmd    *exec.Cmd
}

func newExampleRun(t *testing.T, e example) *exampleRun {
	t.Helper()
	if strings.Contains(e.line, "jq ") {
		if _, err := exec.LookPath("jq"); err != nil {
			t.Skip("needs jq (apt-get install jq)")
		}
	}
	r := &exampleRun{t: t, root: t.TempDir()}
	if e.command == "quorate shadow" { // its socket path in t.TempDir would exceed the kernel's limit
		var err error
		if r.root, err = os.MkdirTemp("", "q"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(r.root) })
	}
	work := r.mkdir("work")
	bin := r.mkdir("bin")
	r.mkdir("etc/bash_completion.d")
	r.mkdir("var/backups")
	config := r.mkdir("etc/quorate") + "/quorate.yaml"
	r.socket = filepath.Join(r.mkdir("run/quorate"), "quorate.sock")
	switch {
	case strings.HasPrefix(e.command, "quorate recover"):
		file, _ := lostNode(t, fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: unusedAddr, Role: fsm.Member},
			fsm.Node{ID: fsm.InstanceID{3}, Name: "n3", Address: unusedAddr, Role: fsm.Member})
		r.rename(file, config)
	default:
		enterNetns(t) // check and run inspect the interfaces
		file := configure(t, r.root, "")
		text := must.Get(os.ReadFile(file))(t)
		r.write(config, strings.ReplaceAll(string(text), r.root+"/s\n", r.socket+"\n"))
	}
	if e.command != "quorate run" {
		r.serve()
	}
	for _, node := range []string{work + "/n1", work + "/n2", r.root + "/etc/keepalived"} {
		r.write(node+"/keepalived.conf", keepalivedExample)
	}
	r.write(work+"/vips.yaml", "vips: {web: {addresses: [10.0.0.201/24]}}\n")
	r.write(r.root+"/var/backups/quorate.json", snapshotExample(t))
	self := must.Get(os.Executable())(t)
	must.Do(t, os.Symlink(self, filepath.Join(bin, "quorate")))
	reroot := strings.NewReplacer(" /etc/", " "+r.root+"/etc/", "=/etc/", "="+r.root+"/etc/", " /var/", " "+r.root+"/var/")
	r.cmd = exec.Command("sh", "-c", reroot.Replace(e.line))
	r.cmd.Dir = work
	r.cmd.Env = append(os.Environ(),
		exampleRoot+"="+r.root, "PATH="+bin+":"+os.Getenv("PATH"), "TERM=xterm", "COLUMNS=")
	return r
}

const keepalivedExample = `vrrp_instance web {
	state BACKUP
	interface eth0
	virtual_router_id 51
	priority 100
	virtual_ipaddress { 10.0.0.200/24 }
}
`

func (r *exampleRun) mkdir(name string) string {
	r.t.Helper()
	dir := filepath.Join(r.root, name)
	must.Do(r.t, os.MkdirAll(dir, 0o755))
	return dir
}

func (r *exampleRun) write(file, text string) {
	r.t.Helper()
	must.Do(r.t, os.MkdirAll(filepath.Dir(file), 0o755))
	must.Do(r.t, os.WriteFile(file, []byte(text), 0o600))
}

func (r *exampleRun) rename(from, to string) {
	r.t.Helper()
	must.Do(r.t, os.Rename(from, to))
}

// serve starts a fake daemon of a three-node cluster on the default socket. It accepts all
// commands.
func (r *exampleRun) serve() {
	a := &fakeAdmin{applied: appliedChange, explain: webExplained}
	f := &fakeAgent{state: healthyStatus(), Admin: a, move: func(s *nodestatus.Status, _, node string) error {
		s.VIPs[0].Owner = node
		s.VIPs[0].Epoch = 18
		s.VIPs[0].State = "backup"
		s.VIPs[0].Open = true
		return nil
	}, release: func(s *nodestatus.Status) {
		for i := range s.VIPs {
			s.VIPs[i].Held = false
		}
	}}
	a.agent = f
	f.vrrp = mixedVRRP()
	f.try = passedDrill
	r.stop = serveOn(r.t, f, r.socket)
}

// runDaemon starts a daemon, and stops it once its socket accepts connections.
func (r *exampleRun) runDaemon() { r.runUntilListening(r.socket) }

// runShadow is like runDaemon for a shadow daemon, which has its own socket.
func (r *exampleRun) runShadow() { r.runUntilListening(r.socket + ".shadow") }

func (r *exampleRun) runUntilListening(socket string) {
	var out bytes.Buffer
	r.cmd.Args[2] = "exec " + r.cmd.Args[2] // so that the command receives the signal, not the shell
	r.cmd.Stdout = &out
	r.cmd.Stderr = &out
	must.Do(r.t, r.cmd.Start())
	served := false
	deadline := time.Now().Add(eventually.Slack)
	for !served && time.Now().Before(deadline) {
		if conn, err := net.Dial("unix", socket); err == nil {
			served = true
			conn.Close()
		}
		time.Sleep(5 * time.Millisecond)
	}
	if err := errors.Join(r.cmd.Process.Signal(syscall.SIGTERM), r.cmd.Wait()); err != nil || !served {
		r.t.Errorf("daemon accepted a connection = %t, error after SIGTERM = %v; want true and nil; output:\n%s",
			served, err, out.String())
	}
}

// runWitness starts a witness on a terminal, and stops it once it has printed its token.
func (r *exampleRun) runWitness() {
	seen, _ := r.startOnTerminal()
	seen.wait(r.t, ":7950/", 1)
	if err := errors.Join(r.cmd.Process.Signal(syscall.SIGTERM), r.cmd.Wait()); err != nil {
		r.t.Errorf("the witness exited with %v after SIGTERM, want exit 0", err)
	}
}

// runWatch runs the command on its own terminal until it shows the groups, then shrinks the
// terminal and types q.
func (r *exampleRun) runWatch() {
	seen, master := r.startOnTerminal()
	seen.wait(r.t, "database", 1)
	resize(r.t, master, 40, 24)
	if _, err := master.WriteString("q"); err != nil {
		r.t.Fatal(err)
	}
	if err := r.cmd.Wait(); err != nil {
		r.t.Errorf("watch exited with %v after q, want exit 0; terminal output:\n%q", err, seen.String())
	}
}

func (r *exampleRun) startOnTerminal() (*terminalOutput, *os.File) {
	master, slave := openTerminal(r.t)
	r.t.Cleanup(func() { master.Close() })
	resize(r.t, master, 80, 24)
	r.cmd.Args[2] = "exec " + r.cmd.Args[2] // so that the command receives signals, not the shell
	r.cmd.Stdin = slave
	r.cmd.Stdout = slave
	r.cmd.Stderr = slave
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must.Do(r.t, r.cmd.Start())
	slave.Close()
	seen := &terminalOutput{}
	go func() { _, _ = io.Copy(seen, master) }() // returns when the terminal is closed
	return seen, master
}

// TestWatchOnTerminal checks that the view reports a lost daemon and resumes when the daemon
// returns, and that a signal ends it cleanly and restores the terminal.
func TestWatchOnTerminal(t *testing.T) {
	r := newExampleRun(t, example{"quorate watch", "quorate watch"})
	seen, _ := r.startOnTerminal()
	seen.wait(t, "OK: all VIPs are up", 1)
	r.stop()
	// Only changes are sent to the terminal. If a request was in progress when the daemon stopped,
	// a different DISCONNECTED message may appear first.
	seen.wait(t, "DISCONNECTED: socket", 1)
	seen.wait(t, "is the daemon running?", 1)
	r.serve()
	seen.wait(t, "OK: all VIPs are up", 2)
	if err := errors.Join(r.cmd.Process.Signal(syscall.SIGTERM), r.cmd.Wait()); err != nil {
		t.Errorf("watch exited with %v after SIGTERM, want exit 0; terminal output:\n%q", err, seen.String())
	}
	seen.wait(t, "\x1b[?1049l", 1) // leaves the alternate screen
}

// A terminalOutput collects the output on a terminal.
type terminalOutput struct{ syncbuf.Buffer }

// wait blocks until want has been written the given number of times.
func (o *terminalOutput) wait(t *testing.T, want string, times int) {
	t.Helper()
	deadline := time.Now().Add(eventually.Slack)
	for strings.Count(o.String(), want) < times {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for the terminal to show %q %d times; output: %q", want, times, o.String())
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func openTerminal(t *testing.T) (master, slave *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skip("cannot open a pseudo-terminal:", err)
	}
	fd := int(master.Fd())
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		slave, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	must.Do(t, err)
	return master, slave
}

func resize(t *testing.T, master *os.File, columns, rows uint16) {
	t.Helper()
	must.Do(t, unix.IoctlSetWinsize(int(master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: columns, Row: rows}))
}
