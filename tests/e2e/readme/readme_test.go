package readme

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	english = "../../../README.md"
	chinese = "../../../README.zh.md"
)

// notRun are the commands that are only looked up in the Makefile, and why.
var notRun = map[string]string{
	"sudo make demo": "it takes minutes, and fails by itself when something is wrong",
	"sudo make test": "it takes minutes, and CI runs it before this test",
}

// places are where the comments of the commands say that they are to be run.
var places = map[string][]int{"on each host": {1, 2, 3}, "on the first host:": {1}, "on the other hosts:": {2, 3}}

// TestSameCommands checks that the READMEs have the same commands. The Docker Compose commands,
// which only the Chinese README has, must match those on the examples' own pages.
func TestSameCommands(t *testing.T) {
	en := mustRead(t, english)
	zh := mustRead(t, chinese)
	if len(zh.commands) < len(en.commands) {
		t.Fatalf("%s has %d commands, %s %d", chinese, len(zh.commands), english, len(en.commands))
	}
	for i, c := range en.commands {
		if z := zh.commands[i]; z.line != c.line || z.output != c.output {
			t.Errorf("%s: %s\n%s\n%s: %s\n%s", english, c.line, c.output, chinese, z.line, z.output)
		}
	}
	if d := cmp.Diff(en.config, zh.config); d != "" {
		t.Errorf("the configurations differ (-English +Chinese):\n%s", d)
	}
	for _, c := range en.inline {
		if !slices.Contains(zh.inline, c) {
			t.Errorf("%s lacks `%s`", chinese, c)
		}
	}
	files := must.Get(filepath.Glob("../../../deploy/compose/*/README.md"))(t)
	known := map[string]bool{}
	for _, f := range files {
		for _, c := range mustRead(t, f).commands {
			known[c.line] = true
		}
	}
	for _, c := range zh.commands[len(en.commands):] {
		if !known[c.line] && !strings.HasPrefix(c.line, "cd deploy/compose/") {
			t.Errorf("%s: no example has the command: %s", chinese, c.line)
		}
	}
}

// TestCommands installs quorate on three hosts and runs every command of the README verbatim.
func TestCommands(t *testing.T) {
	l, dist := packed(t)
	p := mustRead(t, english)
	n := &newcomer{}
	for i := range 3 {
		n.hosts = append(n.hosts, newHost(t, l, i+1, dist))
	}
	for _, c := range p.commands {
		n.do(t, c)
	}
	n.compareConfig(t, p.config)
	for _, line := range p.inline {
		n.doInline(t, line)
	}

	// The other way to begin asks nothing, and gives the same file.
	alone := newHost(t, lab.NewForTest(t), 1, dist)
	i := slices.IndexFunc(p.inline, func(line string) bool { return strings.HasPrefix(line, initByFlags) })
	if i < 0 {
		t.Fatalf("the page has no %s", initByFlags)
	}
	for _, line := range []string{p.commands[slices.IndexFunc(p.commands, isInstall)].line, p.inline[i]} {
		show(t, alone, line, alone.run)
	}
	n.hosts = []*host{alone}
	n.compareConfig(t, p.config)
}

const initByFlags = "quorate init --peers "

func isInstall(c command) bool { return strings.HasPrefix(c.line, "dpkg -i ") }

// buildDir takes the package for the whole test run.
var buildDir string

// The tests mostly wait for timers, so they all run in parallel.
func TestMain(m *testing.M) { os.Exit(lab.RunTests(m, 5, &buildDir)) }

// pack does `make package` for this processor, once.
var pack = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("make", "-C", "../../..", "package", "ARCHES="+runtime.GOARCH,
		"DIST="+filepath.Join(buildDir, "dist")).CombinedOutput()
})

// packed starts a parallel test that installs the package. It returns a lab and the directory that
// holds the package.
func packed(t *testing.T) (*lab.Lab, string) {
	t.Helper()
	tier.Long(t)
	if _, err := exec.LookPath("dpkg"); err != nil || runtime.GOARCH != "amd64" {
		t.Skip("the page installs the deb for amd64, which this machine cannot")
	}
	t.Parallel()
	l := lab.NewForTest(t)
	if out, err := pack(); err != nil {
		t.Fatalf("make package: %v\n%s", err, out)
	}
	return l, filepath.Join(buildDir, "dist")
}

// A newcomer has three hosts, and does what the page says.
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
			t.Errorf("%s: %v\n%s", c.line, err, out)
		}
		return
	}
	if c.output != "" {
		n.look(t, c)
		return
	}
	var where []int
	for place, numbers := range places {
		if strings.HasPrefix(c.comment, place) {
			where = numbers
		}
	}
	if where == nil {
		t.Fatalf("%s: the page does not say on which hosts", c.line)
	}
	for _, number := range where {
		h := n.hosts[number-1]
		if c.line != "quorate init" {
			show(t, h, strings.Replace(c.line, "TOKEN", n.token, 1), h.run)
			continue
		}
		out := show(t, h, c.line, func(line string) (string, error) {
			return h.typed(line, `\n\n10.0.0.2, 10.0.0.3\n\n10.0.0.200/24\n`) // names and address are as proposed
		})
		m := invited.FindStringSubmatch(out)
		if m == nil {
			t.Fatal("it printed no join token")
		}
		n.token = m[1]
	}
}

// look runs a command until its output is the one that the page shows, because a test is faster than
// a reader and a busy machine can cause a failover.
func (n *newcomer) look(t *testing.T, c command) {
	t.Helper()
	h := n.hosts[0]
	var out string
	until(t, c.line, func() (err error) {
		_, _ = h.run("quorate move web n1") // the page shows n1 as the owner
		out, err = h.run(c.line)
		if err != nil || !matchesOutput(c.output, out) {
			time.Sleep(pollInterval)
			return fmt.Errorf("exit status %d, output:\n%s\nthe page shows:\n%s", exitStatus(err), out, c.output)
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
		run = func(line string) (string, error) { return h.typed(line, "q") }
	}
	line = strings.Replace(line, "FILE", configFile, 1)
	until(t, line, func() error {
		out, err := run(line)
		t.Logf("%s# %s\n%s", h.Name, line, out)
		if err != nil {
			time.Sleep(pollInterval)
		}
		return err
	})
}

// invited finds the join token in the output of `quorate init`.
var invited = regexp.MustCompile(`(?m)^  quorate init --join (\S+)$`)

// compareConfig: the hosts have the configuration of the page, each with its own name and address.
func (n *newcomer) compareConfig(t *testing.T, text string) {
	t.Helper()
	for _, h := range n.hosts {
		var want, got map[string]any
		must.Do(t, yaml.Unmarshal([]byte(text), &want))
		want["node"] = h.Name
		want["address"] = h.IPv4.String() + ":7950"
		file := must.Get(h.run("cat /etc/quorate/quorate.yaml"))(t)
		must.Do(t, yaml.Unmarshal([]byte(file), &got))
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%s has another configuration than the page (-page +host):\n%s", h.Name, d)
		}
	}
}

func show(t *testing.T, h *host, line string, run func(string) (string, error)) string {
	t.Helper()
	out, err := run(line)
	t.Logf("%s# %s\n%s", h.Name, line, out)
	if err != nil {
		t.Fatalf("%s# %s: %v", h.Name, line, err)
	}
	return out
}

func mustRead(t *testing.T, file string) page {
	t.Helper()
	return must.Get(parsePage(file))(t)
}
