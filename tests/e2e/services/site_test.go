package services

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

const examples = "../../../deploy/examples/"

// vip is the VIP of all examples.
var vip = netip.MustParseAddr("10.0.0.200")

// buildDir holds the program under test for the whole test run.
var buildDir string

var build = sync.OnceValues(func() (string, error) { return testbin.Build(buildDir) })

func TestMain(m *testing.M) {
	os.Exit(lab.RunTests(m, 2, &buildDir))
}

// A site consists of the hosts that run an example, and a client.
type site struct {
	*lab.Lab
	hosts  []*host
	client *lab.Host
	wan    *lab.Host // the host on the far side of the firewalls
	probe  *lab.Probe
}

// A host is a machine of a site that runs quorate and other services.
type host struct{ *lab.System }

// newSite installs quorate with an example's configuration on three hosts, and starts nothing. The
// test fails if two hosts ever serve the VIP at once.
func newSite(t *testing.T, config string, programs ...string) *site {
	t.Helper()
	return newSiteOf(t, threeHosts, config, programs...)
}

// newSiteOf is like newSite, for the hosts with the given numbers.
func newSiteOf(t *testing.T, hosts []int, config string, programs ...string) *site {
	t.Helper()
	l := lab.NewForTest(t)
	for _, p := range programs {
		switch _, err := exec.LookPath(p); {
		case err == nil:
		case *withExamples || *withPostgreSQL: // the caller has asked for these tests
			t.Fatalf("%s is not installed; run make services-test", p)
		default:
			t.Skipf("%s is not installed (make needs)", p)
		}
	}
	binary := must.Get(build())(t)
	s := &site{Lab: l}
	t.Cleanup(func() { s.close(t) })
	key := must.Get(exec.Command(binary, "keygen").Output())(t)
	for _, i := range hosts {
		h := must.Get(l.AddHost(fmt.Sprintf("n%d", i), i))(t)
		system := must.Get(h.Boot(t.Context()))(t)
		n := &host{system}
		s.hosts = append(s.hosts, n)
		n.configure(t, config)
		n.writeFile(t, "/etc/quorate/cluster.key", string(key))
		n.run(t, "chmod 600 /etc/quorate/cluster.key; mkdir -p /var/lib/quorate /run/quorate; cp "+binary+
			" /usr/bin/quorate")
	}
	s.client = must.Get(l.AddHost("client", 101))(t)
	judge := must.Get(l.AddHost("judge", 102))(t)
	s.probe = must.Get(judge.StartProbe(vip, lab.DefaultPeriod, 0))(t)
	return s
}

// configure installs an example as the host's configuration file.
func (h *host) configure(t *testing.T, config string) {
	t.Helper()
	text := must.Get(os.ReadFile(examples + config))(t)
	h.writeFile(t, "/etc/quorate/quorate.yaml", h.localize(string(text))+"http: "+metricsAddress+"\n")
}

// useLongLease configures all hosts with a lease that a stall does not outlast, so that only the
// test causes failovers. It must be called before quorate is started.
func (s *site) useLongLease(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.run(t, fmt.Sprintf("echo 'lease: %v' >>/etc/quorate/quorate.yaml", lab.LongLease))
	}
}

// apply switches a running cluster to another example, as described in docs/recipes.md.
func (s *site) apply(t *testing.T, config string) {
	t.Helper()
	for _, h := range s.hosts {
		h.configure(t, config)
	}
	s.hosts[0].runWithRetries(t, "quorate apply /etc/quorate/quorate.yaml") // can fail during an election
}

// localize adapts an example written for n1 to this host, as the example's comments describe.
func (h *host) localize(text string) string {
	for _, key := range []string{"node: ", "name: ", "ETCD_NAME="} {
		text = strings.NewReplacer(key+"n1\n", key+h.Name+"\n", key+"n1 ", key+h.Name+" ").Replace(text)
	}
	for _, key := range []string{"address: ", "IPv4_interface ", "URLS=https://"} {
		text = strings.ReplaceAll(text, key+"10.0.0.1", key+h.IPv4.String())
	}
	if h.Name == "n3" {
		text = strings.ReplaceAll(text, "# role: witness ", "role: witness ")
	}
	return text
}

func (s *site) close(t *testing.T) {
	t.Helper()
	if s.probe != nil {
		if both := lab.Overlaps([]lab.Trace{s.probe.Trace()}); len(both) > 0 {
			t.Errorf("two hosts served the VIP %s at once during %v, want at most one owner", vip, both)
		}
		must.Do(t, s.probe.Err())
	}
	for _, h := range s.hosts {
		logs, _ := h.Run("tail -n 15 /run/log/*")
		if t.Failed() {
			t.Logf("%s:\n%s", h.Name, logs)
		}
	}
}

// writeFile writes a file on the host.
func (h *host) writeFile(t *testing.T, path, text string) {
	t.Helper()
	cmd := h.Command("sh", "-c", `mkdir -p "$(dirname "$0")" && cat >"$0"`, path)
	cmd.Stdin = strings.NewReader(text)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("write %s on %s: %v: %s", path, h.Name, err, out)
	}
}

// installExample installs a file from deploy/examples at the path that its first line names.
func (h *host) installExample(t *testing.T, name string) {
	t.Helper()
	b := must.Get(os.ReadFile(examples + name))(t)
	path, _, ok := strings.Cut(strings.TrimPrefix(string(b), "# "), " on ")
	if !ok || !filepath.IsAbs(path) {
		t.Fatalf("example %s starts with %q, want a comment of the form \"# /PATH on HOSTS\"", name, path)
	}
	h.writeFile(t, path, h.localize(string(b)))
}

func (h *host) run(t *testing.T, line string) string {
	t.Helper()
	return must.Get(h.Run(line))(t)
}

// runUntilOK repeats a shell command line until it succeeds.
func (h *host) runUntilOK(t *testing.T, line string) {
	t.Helper()
	var err error
	defer func() {
		if err != nil {
			t.Logf("last error: %v", err)
		}
	}()
	until(t, "`"+line+"` succeeds on "+h.Name, func() bool { _, err = h.Run(line); return err == nil })
}

// runWithRetries is like runUntilOK for a command that should succeed at once, and records a retry
// if it does not.
func (h *host) runWithRetries(t *testing.T, line string) {
	t.Helper()
	if _, err := h.Run(line); err != nil {
		eventually.RecordRetry(t, "%v", err)
		h.runUntilOK(t, line)
	}
}

// startScript runs a service in a new session, and prints the ID of that session. With autogroups,
// nice ranks a process only within its session, so the script raises the session's priority. That
// keeps the rest of a busy machine from starving the service and failing its health check.
const startScript = `mkdir -p /run/log
setsid -f sh -c '[ ! -e /proc/self/autogroup ] || echo "$1" >/proc/self/autogroup
	echo $$; exec >>"/run/log/$0" 2>&1 </dev/null; eval "exec $2"' "$@"`

// start starts a service, which is a program that stays in the foreground. It first waits for the
// previous instance to exit. The service can be signalled as soon as start returns.
func (h *host) start(t *testing.T, name, line string) {
	t.Helper()
	pidFile := "/run/" + name + ".main"
	h.runUntilOK(t, fmt.Sprintf(`[ ! -e %s ] || ! kill -0 $(cat %[1]s)`, pidFile))
	pid, err := h.Command("sh", "-c", startScript, "sh", name, strconv.Itoa(lab.PackagedNice), line).CombinedOutput()
	if _, perr := strconv.Atoi(strings.TrimSpace(string(pid))); err != nil || perr != nil {
		t.Fatalf("start %s on %s: %v: %s", name, h.Name, err, pid)
	}
	h.writeFile(t, pidFile, string(pid))
}

// signal sends a signal to all processes of a service.
func (h *host) signal(t *testing.T, name, signal string) {
	t.Helper()
	h.run(t, fmt.Sprintf("kill -%s -$(cat /run/%s.main)", signal, name))
}

// startQuorate starts the daemon on all hosts.
func (s *site) startQuorate(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.startQuorate(t)
	}
}

func (h *host) startQuorate(t *testing.T) {
	t.Helper()
	h.start(t, "quorate", fmt.Sprintf("nice -n %d quorate run", lab.PackagedNice))
}

// awaitAllNodes waits until `quorate status` succeeds on all hosts.
func (s *site) awaitAllNodes(t *testing.T) {
	t.Helper()
	until(t, "`quorate status` succeeds on all hosts", func() bool {
		for _, h := range s.hosts {
			if _, err := h.Run("quorate status"); err != nil {
				return false
			}
		}
		return true
	})
}

// awaitOwner waits until exactly one host has served the VIP for a second, and returns that host.
func (s *site) awaitOwner(t *testing.T) *host {
	t.Helper()
	var name string
	until(t, "exactly one host serves the VIP", func() bool {
		now := lab.Now()
		replies := s.probe.TraceBetween(now.Add(-time.Second), now).Replies
		owners := lab.Owners(replies, now.Add(-time.Second), now)
		if len(owners) != 1 || lab.Outage(replies, now.Add(-time.Second), now).Length() > 500*time.Millisecond {
			return false
		}
		name = owners[0]
		return true
	})
	for _, h := range s.hosts {
		if h.Name == name {
			return h
		}
	}
	t.Fatalf("%s serves the VIP, want one of the cluster's nodes", name)
	return nil
}

// until waits until ok returns true, with a timeout that suits real services.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	eventually.True(t, what, time.Minute, ok)
}
