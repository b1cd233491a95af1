package readme

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	configFile = "/etc/quorate/quorate.yaml"
	dropInDir  = "/etc/systemd/system/quorate.service.d"
	// pollInterval is the pause before a command is repeated. Each run starts several processes.
	pollInterval = 500 * time.Millisecond
)

// A site is a set of hosts on which a test follows procedures of the manual. The hosts run
// systemd. The prompt "all#" means n1, n2 and n3.
type site struct {
	judge                   *lab.Host // runs the probes
	hosts                   map[string]*host
	probe                   *lab.Probe     // of the VIP
	bans                    map[string]ban // by node
	joinToken, witnessToken string         // as last printed
}

var allHosts = []string{"n1", "n2", "n3"}

// newSite calls startPackageTest and bootSite. The test fails if two hosts ever serve the VIP at once.
func newSite(t *testing.T, n int, otherBuilds ...func() ([]byte, error)) *site {
	t.Helper()
	startPackageTest(t, otherBuilds...)
	s := bootSite(t, n)
	s.probe = must.Get(s.judge.StartProbe(lab.VIP4.Addr(), lab.DefaultPeriod, 0))(t)
	t.Cleanup(func() { s.checkSafety(t) })
	return s
}

// bootSite boots the hosts n1 to nN, without a probe. quorate is not installed on them yet.
func bootSite(t *testing.T, n int) *site {
	t.Helper()
	l := lab.NewForTest(t)
	s := &site{judge: must.Get(l.AddHost("judge", 102))(t), hosts: map[string]*host{}, bans: map[string]ban{}}
	for _, h := range newSystemdHosts(t, l, n) {
		s.hosts[h.Name] = h
	}
	return s
}

func (h *host) writeFile(t *testing.T, path, content string) {
	t.Helper()
	cmd := h.Command("sh", "-c", `mkdir -p "$(dirname "$0")" && cat >"$0"`, path)
	cmd.Stdin = strings.NewReader(content)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("write %s on %s: %v: %s", path, h.Name, err, out)
	}
}

// writeStepFile writes a file from the manual. The manual shows only the changed top-level keys of
// the configuration file, so its other keys are kept.
func (h *host) writeStepFile(t *testing.T, st step) {
	t.Helper()
	content := st.content
	if st.path == configFile {
		var keys, changed map[string]any
		must.Do(t, yaml.Unmarshal([]byte(must.Get(h.run("cat "+configFile))(t)), &keys))
		must.Do(t, yaml.Unmarshal([]byte(content), &changed))
		maps.Copy(keys, changed)
		content = string(must.Get(yaml.Marshal(keys))(t))
	}
	h.writeFile(t, st.path, content)
}

func readSection(t *testing.T, page, title string) string {
	t.Helper()
	return manual.Read(t, docsDir+"/"+page)[0].Section(t, title)
}

func readSteps(t *testing.T, page, title string) []step {
	t.Helper()
	steps := must.Get(parseSteps(readSection(t, page, title)))(t)
	if len(steps) == 0 {
		t.Fatalf("%s: section %q has no steps", page, title)
	}
	return steps
}

// follow performs the steps in a section of the manual without a pause, and checks the promises, which
// must be in the order of their steps. See runStep for the commands that may be repeated.
func (s *site) follow(t *testing.T, page, title string, promises ...promise) {
	t.Helper()
	must.Do(t, s.followSection(t, page, title, patientLimits, promises))
}

// followRepeatable is like follow, for a section whose results depend on which node owns the VIP. A
// busy machine can cause a failover at any time, so after an unexpected result the section starts
// over. It calls reset before each attempt. Two owners, a banned owner, and a wrong owner that no
// failover explains fail the test at once.
func (s *site) followRepeatable(t *testing.T, page, title string, reset func(), promises ...promise) {
	t.Helper()
	until(t, fmt.Sprintf("section %q of %s works as documented", title, page), func() error {
		reset()
		err := s.followSection(t, page, title, retryLimits{query: 20 * time.Second}, promises)
		if err != nil {
			eventually.RecordRetry(t, "%v", err)
		}
		return err
	})
}

// retryLimits says how long to retry a command that changes something, and one that only reads.
type retryLimits struct{ command, query time.Duration }

var patientLimits = retryLimits{command: eventually.Slack, query: eventually.Slack}

func (s *site) followSection(t *testing.T, page, title string, limits retryLimits, promises []promise) error {
	t.Helper()
	return s.performAll(t, page+", "+title, readSteps(t, page, title), limits, promises)
}

// followSteps is like follow, for a procedure that the manual puts together from several sections.
func (s *site) followSteps(t *testing.T, name string, steps []step, promises ...promise) {
	t.Helper()
	must.Do(t, s.performAll(t, name, steps, patientLimits, promises))
}

func (s *site) performAll(t *testing.T, name string, steps []step, limits retryLimits, promises []promise) error {
	t.Helper()
	for _, st := range steps {
		var want promise
		if len(promises) > 0 && promises[0].step == st.host+"# "+st.command {
			want = promises[0]
			promises = promises[1:]
		}
		if err := s.perform(t, st, limits, want); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if len(promises) > 0 {
		t.Fatalf("%s lacks the step %q", name, promises[0].step)
	}
	return nil
}

// run runs a command as follow does, on one host or on "all".
func (s *site) run(t *testing.T, host, command string) {
	t.Helper()
	must.Do(t, s.perform(t, step{host: host, command: command}, patientLimits, promise{}))
}

func (s *site) perform(t *testing.T, st step, limits retryLimits, want promise) error {
	t.Helper()
	names := []string{st.host}
	if st.host == "all" {
		names = allHosts
	}
	s.unban(t, want.unbans)
	for _, name := range names {
		if st.command == "" {
			s.hosts[name].writeStepFile(t, st)
		} else if err := s.runStep(t, s.hosts[name], st, limits, want); err != nil {
			return err
		}
	}
	if want.bans != "" {
		s.ban(want.bans, want.step)
	}
	if want.owners == nil {
		return nil
	}
	return s.checkOwner(t, want.step, want.owners...)
}

var (
	// queryPattern matches the commands that change nothing, and so can be repeated until their
	// output is as expected.
	queryPattern = regexp.MustCompile(`^(curl|tail|quorate (status|members|events))\b`)
	// overlapPattern matches a report of `quorate try` that saw two owners.
	overlapPattern = regexp.MustCompile(`(?m)^two owners: (?:[^0]|0\.)`)
	// alreadyDonePattern matches the output of apply, restore and remove if they have nothing to
	// do. A command that fails during an election may still take effect, and its retry then prints
	// this.
	alreadyDonePattern = regexp.MustCompile(`(?m)^no changes: the cluster already has|^quorate: .*node "n\d" was removed`)
)

// runStep runs the command of a step. It polls a query until the output is the documented one. Any other
// command, including `quorate status --wait`, must work at once, as a script needs it to, and is repeated
// only after an error that a stalled node explains.
func (s *site) runStep(t *testing.T, h *host, st step, limits retryLimits, want promise) error {
	t.Helper()
	isQuery := queryPattern.MatchString(st.command) && !strings.Contains(st.command, "--wait")
	limit := limits.command
	if isQuery {
		limit = limits.query
	}
	for start, attempt := time.Now(), 1; ; attempt++ {
		out, err := h.runAsReader(s.expand(st.command), s.joinToken)
		if overlapPattern.MatchString(out) {
			t.Fatalf("%s# %s: the output reports that two hosts held the VIP at once:\n%s", h.Name, st.command, out)
		}
		if st.command == "quorate recover" && exitStatus(err) == 1 {
			err = nil // as documented for the preview
		}
		matches := st.output == "" || want.matches(st.output, out)
		alreadyDone := attempt > 1 && !isQuery && alreadyDonePattern.MatchString(out)
		if err == nil && matches || alreadyDone {
			t.Logf("%s# %s (%v)\n%s", h.Name, st.command, time.Since(start).Round(100*time.Millisecond), out)
			s.rememberTokens(st.command, out)
			return nil
		}
		if mayRetry := isQuery || err != nil && lab.IsTransient(out); !mayRetry || time.Since(start) > limit {
			return fmt.Errorf("%s# %s: exit status %d, output:\n%s\nwant exit status 0 and the manual's output, if any:\n%s",
				h.Name, st.command, exitStatus(err), out, st.output)
		}
		if !isQuery && attempt == 1 {
			eventually.RecordRetry(t, "%s# %s: exit status %d: %s", h.Name, st.command, exitStatus(err), out)
		}
		time.Sleep(pollInterval)
	}
}

// expand replaces the placeholders in a command of the manual.
func (s *site) expand(command string) string {
	return strings.NewReplacer(
		"JOIN_TOKEN", s.joinToken, "WITNESS_TOKEN", s.witnessToken,
		"_NEW_", "_*_", "quorate_OLD_", "old/quorate_*_",
	).Replace(command)
}

func (s *site) rememberTokens(command, out string) {
	if m := joinTokenPattern.FindStringSubmatch(out); m != nil {
		s.joinToken = m[1]
	}
	if command == "quorate witness --token" {
		s.witnessToken = strings.TrimSpace(out)
	}
}

// formCluster forms a cluster of n1, n2 and n3 with the group web.
func (s *site) formCluster(t *testing.T) {
	t.Helper()
	s.run(t, "n1", "quorate init --peers 10.0.0.2,10.0.0.3 --vip 10.0.0.200/24")
	s.run(t, "n2", "quorate init --join JOIN_TOKEN")
	s.run(t, "n3", "quorate init --join JOIN_TOKEN")
	s.waitHealthy(t, 3)
}

// destroy simulates the loss of a host and its replacement by a fresh one. It bans the node.
func (s *site) destroy(t *testing.T, name string) {
	t.Helper()
	s.hosts[name].crash(t, "quorate")
	s.run(t, name, "dpkg --purge quorate && test ! -e /var/lib/quorate")
	s.ban(name, "the loss of its host")
}

// waitStatus waits until the status of n1 satisfies cond.
func (s *site) waitStatus(t *testing.T, what string, cond func(nodestatus.Status) bool) {
	t.Helper()
	until(t, what, func() error {
		st, out := s.hosts["n1"].status()
		if st.Node == "" || !cond(st) {
			time.Sleep(pollInterval)
			return fmt.Errorf("the status of n1 does not meet the condition: %s", out)
		}
		return nil
	})
}

// status returns the status of the host's daemon, parsed and as JSON. Both are empty if the daemon
// does not respond.
func (h *host) status() (st nodestatus.Status, text []byte) {
	text, _ = h.Command("quorate", "status", "--json").Output() // fails without a quorum
	_ = json.Unmarshal(text, &st)
	return st, text
}

// waitHealthy waits until the cluster consists of the given number of ready voters, none of them
// drained, and all its groups are served.
func (s *site) waitHealthy(t *testing.T, voters int) {
	t.Helper()
	s.waitStatus(t, fmt.Sprintf("the cluster is healthy with %d voters", voters), func(st nodestatus.Status) bool {
		unready := func(m nodestatus.MemberStatus) bool { return !m.Voter || !m.Alive || !m.Ready || m.Drained }
		down := func(v nodestatus.VIPStatus) bool { return !v.Open }
		return len(st.Members) == voters && !slices.ContainsFunc(st.Members, unready) &&
			len(st.VIPs) > 0 && !slices.ContainsFunc(st.VIPs, down)
	})
}
