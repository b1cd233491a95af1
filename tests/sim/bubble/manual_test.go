package bubble

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/tests/testutil/manual"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl"
)

// observationPeriod is how long an example runs before its status is checked. It covers the
// startup, during which findings are withheld, and a VRRP election at the default interval.
const observationPeriod = 6 * time.Second

// TestManualExamplesAreHealthy runs each YAML example of the manual that defines VIPs, and requires
// that no node reports a finding or a problem. Health checks, hooks, BGP sessions and the kernel
// are simulated and succeed. tests/e2e/services runs the files in deploy/examples on a real kernel.
func TestManualExamplesAreHealthy(t *testing.T) {
	tier.Long(t)
	for _, e := range readManualExamples(t) {
		t.Run(e.name, func(t *testing.T) {
			if e.parse(t, 1).Election == config.ElectVRRP {
				e.runRouters(t)
			} else {
				synctest.Test(t, e.runCluster)
			}
		})
	}
}

// A manualExample is a configuration file for node n1, taken from the manual.
type manualExample struct {
	name string // page and line number
	text string
}

// readManualExamples returns the YAML blocks of the README and the manual that define VIPs. Blocks
// that show only a part of the file are completed with the keys of a three-node cluster.
func readManualExamples(t *testing.T) (examples []manualExample) {
	const clusterKeys = "cluster: prod\n" +
		"peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\n" +
		"key_file: /etc/quorate/cluster.key"
	yamlBlock := regexp.MustCompile("(?s)( *)```yaml(\n.*?) *```")
	for _, p := range manual.Read(t, "../../../docs/*.md", "../../../docs/kubernetes", "../../../README.md") {
		page := p.Text
		for _, m := range yamlBlock.FindAllStringSubmatchIndex(page, -1) {
			indent := page[m[2]:m[3]]
			block := page[m[4]:m[5]]
			text := strings.ReplaceAll(block, "\n"+indent, "\n")
			if !strings.Contains(text, "\nvips:") {
				continue
			}
			if !strings.Contains(text, "\ncluster:") && !strings.Contains(text, "\nelection:") {
				text = clusterKeys + text
			}
			line := 1 + strings.Count(page[:m[0]], "\n")
			examples = append(examples, manualExample{fmt.Sprintf("%s:%d", filepath.Base(p.Path), line), text})
		}
	}
	if len(examples) == 0 {
		t.Fatal("found no YAML examples with vips in the manual, want at least one")
	}
	return examples
}

// parse returns the configuration of the host with the given number, such as n2 at 10.0.0.2.
func (e manualExample) parse(t *testing.T, number int) *config.Config {
	name := fmt.Sprintf("n%d", number)
	addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(number)})
	replacer := strings.NewReplacer("\nnode: n1", "\nnode: "+name, "\naddress: 10.0.0.1", "\naddress: "+addr.String())
	text := replacer.Replace(e.text)
	h := config.Host{
		Name:      func() (string, error) { return name, nil },
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{addr}, nil },
	}
	return must.Get(h.Parse(e.name, []byte(text)))(t)
}

// runRouters runs an example with election: vrrp on two routers.
func (e manualExample) runRouters(t *testing.T) {
	lan := coretest.NewLAN(t)
	for number := 1; number <= 2; number++ {
		cfg := e.parse(t, number)
		if len(cfg.Document.Groups) != 1 || len(cfg.Document.Checks) > 0 {
			t.Fatalf("the example has %d groups and %d health checks, but coretest.LAN supports only 1 and 0",
				len(cfg.Document.Groups), len(cfg.Document.Checks))
		}
		g := cfg.Document.Groups[0]
		lan.Add(cfg.Node, g.VRRP, g.Preempt, byte(number), byte(number), g.Addresses...)
	}
	lan.Run(observationPeriod)
	var statuses []nodestatus.Status
	for _, r := range lan.Routers {
		statuses = append(statuses, r.Core.Status(lan.Now))
	}
	wantHealthy(t, e.parse(t, 1).Document, statuses)
}

// startCluster starts the example on all of its peers. It must be called in a bubble.
func (e manualExample) startCluster(t *testing.T) *testCluster {
	cfg := e.parse(t, 1)
	c := newCluster(t, len(cfg.Peers), 1)
	c.lease = cfg.Lease
	c.editConfig = func(p *process, join *cluster.Config) {
		join.Config = e.parse(t, p.host.i+1)
		join.Config.KeyFile = p.host.keyFile // the node writes its address book next to this file
		services := healthyServices{p, cfg.Document}
		join.Agent.Services = services
		join.Agent.BGP = services
		join.Agent.Relay = idleRelay{}
		join.Agent.Core.CanRelay = true
	}
	for _, h := range c.hosts {
		h.start()
		c.run(c.jitter(0, renew))
	}
	c.await("all hosts to form the cluster", formBound, func() bool {
		return !slices.ContainsFunc(c.hosts, func(h *host) bool { return !h.formed() })
	})
	c.run(renew) // lets the agents apply the cluster configuration
	for _, h := range c.hosts {
		healthyServices{h.proc, cfg.Document}.start()
	}
	c.run(observationPeriod)
	return c
}

// runCluster requires the example to be healthy on all of its peers. It must be called in a bubble.
func (e manualExample) runCluster(t *testing.T) {
	c := e.startCluster(t)
	var statuses []nodestatus.Status
	for _, h := range c.hosts {
		s := h.status()
		if tolerance := diagnose.FaultTolerance(s.Members); !s.Quorum || !s.Ready || tolerance < 1 {
			t.Errorf("status of %s: quorum = %t, ready = %t, fault tolerance = %d; want true, true and at least 1",
				s.Node, s.Quorum, s.Ready, tolerance)
		}
		statuses = append(statuses, s)
	}
	wantHealthy(t, e.parse(t, 1).Document, statuses)
	c.killAll()
}

// wantHealthy requires that no status has a finding or a problem, and that each group of doc is
// active on exactly one node.
func wantHealthy(t *testing.T, doc fsm.Document, statuses []nodestatus.Status) {
	t.Helper()
	owners := map[string]int{}
	for _, s := range statuses {
		findings := diagnose.Findings(s)
		s.AppendProblems(diagnose.DerivedProblems(s)...)
		problems := s.Problems
		for _, v := range s.VIPs {
			if v.Problem != "" {
				problems = append(problems, v.Problem)
			}
			if v.State == nodestatus.GroupActive {
				owners[v.Name]++
			}
		}
		if len(findings) > 0 || len(problems) > 0 {
			t.Errorf("%s reports the findings %+v and the problems %q, want none", s.Node, findings, problems)
		}
	}
	for _, g := range doc.Groups {
		if owners[g.Name] != 1 {
			t.Errorf("group %s is active on %d nodes, want 1", g.Name, owners[g.Name])
		}
	}
}

// healthyServices stands in for the health checks, the hooks and the BGP speaker of one process.
type healthyServices struct {
	proc *process
	doc  fsm.Document
}

// start reports established BGP sessions and the first result of each health check that runs on all
// nodes. A check that selects a role passes only on n1.
func (s healthyServices) start() {
	post := s.proc.member.Agent().Post
	post(core.BGPChanged{V4: true, V6: true, RouteRetention: 9 * time.Second})
	for _, check := range s.doc.Checks {
		switch {
		case check.OwnerOnly:
		case check.SelectsRole && s.proc.host.i > 0:
			post(core.CheckResult{Check: check.Name, Reason: "status 503"})
		default:
			post(core.CheckResult{Check: check.Name, Pass: true})
		}
	}
}

// RunHook implements agent.Services. Every hook succeeds.
func (s healthyServices) RunHook(h core.RunHook) {
	s.proc.member.Agent().Post(core.HookFinished{Group: h.Group, Gen: h.Gen})
}

// SetOwnerChecks implements agent.Services. Owner-only checks pass as soon as they run.
func (s healthyServices) SetOwnerChecks(_ string, run bool) {
	for _, check := range s.doc.Checks {
		if check.OwnerOnly && run {
			s.proc.member.Agent().Post(core.CheckResult{Check: check.Name, Pass: true})
		}
	}
}

// Announce implements agent.BGPSpeaker.
func (healthyServices) Announce(string, []netip.Addr, int) {}

// idleRelay is the agent.ConnRelay of a host without connections.
type idleRelay struct{}

func (idleRelay) RelayToPrevious([]vipctl.Address, fsm.InstanceID, time.Duration) error  { return nil }
func (idleRelay) ResetUnrelayable([]vipctl.Address, fsm.InstanceID, time.Duration) error { return nil }
func (idleRelay) RetainConns([]vipctl.Address, time.Duration) error                      { return nil }
func (idleRelay) PollRelay([]vipctl.Address) (int, error)                                { return 0, nil }
func (idleRelay) StopRelay(context.Context, []vipctl.Address) (int, error)               { return 0, nil }
func (idleRelay) Reclaim([]vipctl.Address) error                                         { return nil }
func (idleRelay) Prepare() error                                                         { return nil }
