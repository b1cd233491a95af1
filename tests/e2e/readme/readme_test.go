package readme

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	english = "../../../README.md"
	chinese = "../../../README.zh.md"
)

// notRun lists the commands that are only checked against the Makefile, with the reason.
var notRun = map[string]string{
	"sudo make demo": "it takes minutes, and fails by itself when something is wrong",
	"sudo make test": "it takes minutes, and CI runs it before this test",
}

// hostsByComment maps the start of a command's trailing comment to the hosts that must run it.
var hostsByComment = map[string][]int{"on each host": {1, 2, 3}, "on the first host:": {1}, "on the other hosts:": {2, 3}}

// TestSameCommands checks that the READMEs have the same commands.
func TestSameCommands(t *testing.T) {
	en := mustRead(t, english)
	zh := mustRead(t, chinese)
	if len(zh.commands) != len(en.commands) {
		t.Fatalf("%s has %d commands, want the %d of %s", chinese, len(zh.commands), len(en.commands), english)
	}
	for i, c := range en.commands {
		if z := zh.commands[i]; z.line != c.line || z.output != c.output {
			t.Errorf("command %d or its output differs between the READMEs:\n%s: %s\n%s\n%s: %s\n%s",
				i+1, english, c.line, c.output, chinese, z.line, z.output)
		}
	}
	if d := cmp.Diff(en.config, zh.config); d != "" {
		t.Errorf("the configurations in the READMEs differ (-English +Chinese):\n%s", d)
	}
	for _, c := range en.inline {
		if !slices.Contains(zh.inline, c) {
			t.Errorf("%s lacks the inline command `%s` of %s", chinese, c, english)
		}
	}
}

// TestChineseWalkthroughs checks that the Docker Compose commands of the Chinese walkthroughs are
// those on the examples' own pages, which `make compose-test` runs.
func TestChineseWalkthroughs(t *testing.T) {
	const walkthroughs = docsDir + "/compose.zh.md"
	files := must.Get(filepath.Glob("../../../deploy/compose/*/README.md"))(t)
	known := map[string]bool{}
	for _, f := range files {
		for _, c := range mustRead(t, f).commands {
			known[c.line] = true
		}
	}
	commands := mustRead(t, walkthroughs).commands
	if len(commands) < 20 {
		t.Errorf("%s has %d commands, want at least 20", walkthroughs, len(commands))
	}
	for _, c := range commands {
		if !known[c.line] && !strings.HasPrefix(c.line, "cd deploy/compose/") {
			t.Errorf("%s has the command %q, which is in no deploy/compose/*/README.md", walkthroughs, c.line)
		}
	}
}

// TestCommands installs quorate on three hosts and runs every command of the README verbatim.
func TestCommands(t *testing.T) { followREADME(t, newSystemdHosts) }

// TestCommandsWithoutSystemd is like TestCommands, but `quorate init` must run the daemons itself.
func TestCommandsWithoutSystemd(t *testing.T) { followREADME(t, newPlainHosts) }

func followREADME(t *testing.T, newHosts func(*testing.T, *lab.Lab, int) []*host) {
	startPackageTest(t)
	p := mustRead(t, english)
	n := &newcomer{hosts: newHosts(t, lab.NewForTest(t), 3)}
	for _, c := range p.commands {
		n.do(t, c)
	}
	n.compareConfig(t, p.config)
	for _, line := range p.inline {
		n.doInline(t, line)
	}

	// The non-interactive form of `quorate init` must write the same file.
	fresh := newHosts(t, lab.NewForTest(t), 1)[0]
	i := slices.IndexFunc(p.inline, func(line string) bool { return strings.HasPrefix(line, initByFlags) })
	if i < 0 {
		t.Fatalf("the README has no inline command that starts with %q", initByFlags)
	}
	for _, line := range []string{p.commands[slices.IndexFunc(p.commands, isInstall)].line, p.inline[i]} {
		fresh.mustRun(t, line)
	}
	n.hosts = []*host{fresh}
	n.compareConfig(t, p.config)
}

const initByFlags = "quorate init --peers "

func isInstall(c command) bool { return strings.HasPrefix(c.line, "dpkg -i ") }

// buildDir holds the packages for the whole test run.
var buildDir string

// The tests mostly wait for timers, so several run in parallel.
func TestMain(m *testing.M) { os.Exit(lab.RunTests(m, 5, &buildDir)) }

// A newcomer is a user who follows the README on three hosts.
type newcomer struct {
	hosts []*host
	token string // the join token that `quorate init` printed
}

func (n *newcomer) do(t *testing.T, c command) {
	t.Helper()
	if notRun[c.line] != "" {
		out, err := exec.Command("make", "-C", "../../..", "--dry-run",
			strings.TrimPrefix(c.line, "sudo make ")).CombinedOutput()
		if err != nil {
			t.Errorf("dry run of the README's %q failed: %v\n%s", c.line, err, out)
		}
		return
	}
	if c.output != "" {
		n.awaitOutput(t, c)
		return
	}
	var where []int
	for place, numbers := range hostsByComment {
		if strings.HasPrefix(c.comment, place) {
			where = numbers
		}
	}
	if where == nil {
		t.Fatalf("the README's command %q has no comment that says on which hosts to run it", c.line)
	}
	for _, number := range where {
		h := n.hosts[number-1]
		if c.line != "quorate init" {
			runAndLog(t, h, c.line, func(line string) (string, error) { return h.runAsReader(line, n.token) })
			continue
		}
		out := runAndLog(t, h, c.line, func(line string) (string, error) {
			// The empty lines accept the proposed names, address and lease.
			return h.runInteractive(line, `\n\n10.0.0.2, 10.0.0.3\n\n10.0.0.200/24\n\n`)
		})
		m := joinTokenPattern.FindStringSubmatch(out)
		if m == nil {
			t.Fatalf("quorate init printed no join token:\n%s", out)
		}
		n.token = m[1]
	}
}

// awaitOutput runs a command until its output is the one that the page shows, because a test is
// faster than a reader and a busy machine can cause a failover.
func (n *newcomer) awaitOutput(t *testing.T, c command) {
	t.Helper()
	h := n.hosts[0]
	var out string
	until(t, "`"+c.line+"` prints what the README shows", func() (err error) {
		_, _ = h.run("quorate move web n1") // the page shows n1 as the owner
		out, err = h.run(c.line)
		if err != nil || !matchesOutput(c.output, out) {
			time.Sleep(pollInterval)
			return fmt.Errorf("exit status %d, output:\n%s\nwant exit status 0 and the README's output:\n%s",
				exitStatus(err), out, c.output)
		}
		return nil
	})
	t.Logf("n1# %s\n%s", c.line, out)
}

// doInline runs a command from an inline code span on the first host. These commands only read, and
// some fail during a failover or an election, so doInline retries them.
func (n *newcomer) doInline(t *testing.T, line string) {
	t.Helper()
	if strings.HasPrefix(line, initByFlags) {
		return // TestCommands runs it on a host that is not a node yet
	}
	h := n.hosts[0]
	run := h.run
	if line == "quorate watch" {
		run = func(line string) (string, error) { return h.runInteractive(line, "q") }
	}
	line = strings.Replace(line, "FILE", configFile, 1)
	until(t, "`"+line+"` succeeds", func() error {
		out, err := run(line)
		t.Logf("%s# %s\n%s", h.Name, line, out)
		if err != nil {
			time.Sleep(pollInterval)
		}
		return err
	})
}

// joinTokenPattern finds the join token in the output of `quorate init`, on a terminal or not.
var joinTokenPattern = regexp.MustCompile(`(?m)^  (?:quorate init --join )?(\S+:\d+/\S+)`)

// compareConfig checks that each host has the README's configuration, with its own name and
// address, and with the lease of a virtual machine.
func (n *newcomer) compareConfig(t *testing.T, text string) {
	t.Helper()
	for _, h := range n.hosts {
		want := map[string]any{"lease": "3s", "renew": "250ms"}
		var got map[string]any
		must.Do(t, yaml.Unmarshal([]byte(text), &want))
		want["node"] = h.Name
		want["address"] = h.IPv4.String() + ":7950"
		file := must.Get(h.run("cat /etc/quorate/quorate.yaml"))(t)
		must.Do(t, yaml.Unmarshal([]byte(file), &got))
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("the configuration of %s differs from the README's (-want +got):\n%s", h.Name, d)
		}
	}
}

// runAndLog runs a command line with run and logs the output. It fails the test on an error.
func runAndLog(t *testing.T, h *host, line string, run func(string) (string, error)) string {
	t.Helper()
	out, err := run(line)
	t.Logf("%s# %s\n%s", h.Name, line, out)
	if err != nil {
		t.Fatalf("on %s, `%s` failed: %v", h.Name, line, err)
	}
	return out
}

func mustRead(t *testing.T, file string) page {
	t.Helper()
	return must.Get(parsePage(file))(t)
}
