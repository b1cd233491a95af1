package standby

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

var (
	ip     = netip.MustParseAddr
	prefix = netip.MustParsePrefix
)

func addrPorts(all ...string) []netip.AddrPort { return slicesx.Map(all, netip.MustParseAddrPort) }

// A fakeNode answers the queries of a comparison.
type fakeNode struct {
	doctor.Service
	facts    *doctor.Facts
	hasRoute bool
	firewall doctor.SYNResult // what becomes of every SYN to this node; zero if the firewall is open
	problem  string
	received []doctor.SYN
	queries  int
}

// A fakeCluster has the group web on n1, whose service listens on port 80 of every node and has a client
// behind a gateway. The nodes talk over a management network.
type fakeCluster struct {
	Input
	t      *testing.T
	nodes  map[string]*fakeNode
	n1, n2 *fakeNode
	web    *fsm.Group
}

func newFakeCluster(t *testing.T, size int) *fakeCluster {
	c := &fakeCluster{t: t, nodes: map[string]*fakeNode{}}
	c.Document.Groups = []fsm.Group{{Name: "web", Addresses: []netip.Prefix{prefix("10.0.0.200/24"), prefix("fd00::200/64")}}}
	c.Status.VIPs = []nodestatus.VIPStatus{{Name: "web", Owner: "n1", Open: true}}
	for i := 1; i <= size; i++ {
		name := fmt.Sprint("n", i)
		n := &fakeNode{hasRoute: true}
		n.facts = &doctor.Facts{AnswersServiceQueries: true, Standby: &doctor.Standby{Groups: []doctor.Readiness{doctor.Ready}}}
		n.Listeners = addrPorts("0.0.0.0:80")
		n.Addresses = map[int][]netip.Prefix{
			1: {prefix(fmt.Sprintf("10.9.0.%d/24", i))},
			2: {prefix(fmt.Sprintf("10.0.0.%d/24", i))},
		}
		n.facts.Interfaces = []doctor.Interface{{Index: 2, VIPs: []string{"10.0.0.200", "fd00::200", "192.0.2.50"}}}
		n.DefaultRoutes = []netip.Addr{netip.IPv4Unspecified()}
		c.nodes[name] = n
		c.Replies = append(c.Replies, doctor.Reply{Name: name, Instance: name, Facts: n.facts})
		c.Status.Members = append(c.Status.Members,
			nodestatus.MemberStatus{Name: name, Instance: name, Role: "member", Address: fmt.Sprintf("10.9.0.%d:7950", i)})
	}
	c.n1, c.n2, c.web = c.nodes["n1"], c.nodes["n2"], &c.Document.Groups[0]
	c.n1.Used = addrPorts("10.0.0.200:80")
	c.n1.Clients = []doctor.Client{{Address: ip("198.51.100.4"), Of: c.n1.Used[0], Gateway: ip("10.0.0.254")}}
	return c
}

func (c *fakeCluster) ask(queries map[string]doctor.ServiceQuery) map[string]doctor.ServiceAnswer {
	answers := map[string]doctor.ServiceAnswer{}
	for name, q := range queries {
		n := c.nodes[name]
		n.queries++
		if err := q.Validate(); err != nil {
			c.t.Errorf("the query to %s is invalid: %v", name, err)
		}
		answer := doctor.ServiceAnswer{SYNs: slicesx.Map(q.SYNs, c.deliver)}
		if q.Describe {
			answer.Service = &n.Service
		}
		if !n.hasRoute {
			answer.Unrouted = q.Clients
		}
		if n.problem != "" {
			answer = doctor.ServiceAnswer{Problem: n.problem}
		}
		answers[name] = answer
	}
	return answers
}

func (c *fakeCluster) deliver(syn doctor.SYN) doctor.SYNResult {
	to := c.nodes[fmt.Sprint("n", syn.To.Addr().As4()[3])]
	to.received = append(to.received, syn)
	switch {
	case to.firewall != doctor.SYNResult{}:
		return to.firewall
	case doctor.ListenerSet(slicesx.Set(to.Listeners)).Accepts(syn.To):
		return doctor.SYNResult{Outcome: doctor.SYNAccepted}
	}
	return refuses
}

var (
	drops   = doctor.SYNResult{Outcome: doctor.SYNUnanswered}
	refuses = doctor.SYNResult{Outcome: doctor.SYNRefused, Error: "connection refused"}
	rejects = doctor.SYNResult{Outcome: doctor.SYNRejected, Error: "no route to host"}
)

// summarize returns a line for each gap and omission.
func summarize(r doctor.ServiceComparison) (lines []string) {
	for _, g := range r.Gaps {
		severity := "warning: "
		if g.MayBeHarmless {
			severity = "note: "
		}
		lines = append(lines, severity+g.Message)
	}
	for _, o := range r.Omissions {
		lines = append(lines, "omitted "+o.Node+": "+o.Reason)
	}
	return lines
}

type change func(*fakeCluster)

func listen(node string, on ...string) change {
	return func(c *fakeCluster) { c.nodes[node].Listeners = addrPorts(on...) }
}

func firewall(node string, result doctor.SYNResult) change {
	return func(c *fakeCluster) { c.nodes[node].firewall = result }
}

func loseRoute(c *fakeCluster) {
	c.n2.hasRoute = false
	c.n2.DefaultRoutes = nil
}

func addHook(c *fakeCluster) { c.web.Hooks.Active = []string{"/bin/start"} }

func addCheck(check fsm.Check) change {
	return func(c *fakeCluster) {
		check.Name = "role"
		c.Document.Checks = []fsm.Check{check}
		c.web.Checks = []string{check.Name}
	}
}

// addHookToOtherGroup adds a group with a hook.
func addHookToOtherGroup(together ...string) change {
	return func(c *fakeCluster) {
		other := fsm.Group{Name: "db", Together: together, Hooks: fsm.Hooks{BeforeActive: []string{"/bin/start"}}}
		c.Document.Groups = append(c.Document.Groups, other)
	}
}

func addRoute(to string) change {
	return func(c *fakeCluster) { c.web.Routes = []fsm.Route{{To: prefix(to)}} }
}

func readiness(r doctor.Readiness) change {
	return func(c *fakeCluster) { c.n2.facts.Standby.Groups[0] = r }
}

func TestCompare(t *testing.T) {
	const (
		noListener = "n1 serves 10.0.0.200:80, but n2 has no listener that would accept those connections"
		noRoute    = "n1 reaches the client 198.51.100.4 of 10.0.0.200:80 through the gateway 10.0.0.254, " +
			"but n2 has no route to that client"
		noDefault = "note: n1 has a default route for the replies of 10.0.0.200, but n2 has none"
	)
	blocked := func(how string) string {
		return "warning: connections from n1 to TCP port 80 of n2 (10.0.0.2) " + how + ", but those in the other direction are not blocked"
	}
	idle := func(c *fakeCluster) { c.n1.Used, c.n1.Clients = nil, nil }
	stopped := listen("n2")
	for _, tt := range []struct {
		name    string
		changes []change
		want    string
	}{
		{"identical hosts", nil, ""},
		{"standby binds the VIP", []change{listen("n2", "10.0.0.200:80")}, ""},
		{"service is stopped", []change{stopped}, "warning: " + noListener},
		{"service listens elsewhere", []change{listen("n2", "10.0.0.2:80", "127.0.0.1:80")},
			"warning: " + noListener + "; on port 80, n2 listens only on 10.0.0.2, 127.0.0.1"},
		{"service listens only on IPv6", []change{listen("n2", "[::]:80")},
			"warning: " + noListener + "; on port 80, n2 listens only on ::"},
		{"idle service binds the VIP", []change{idle, listen("n1", "10.0.0.200:80"), stopped}, "warning: " + noListener},
		{"idle service binds all addresses", []change{idle, stopped},
			"note: n1 listens on all addresses on TCP port 80, but n2 does not; no client of a VIP was seen there"},
		{"service binds each address", []change{listen("n1", "10.0.0.1:80", "10.0.0.200:80"), listen("n2", "10.0.0.2:80")},
			"note: " + noListener + "; on port 80, n2 listens only on 10.0.0.2"},
		{"loopback is no own address", []change{listen("n1", "127.0.0.1:80", "10.0.0.200:80"), listen("n2", "127.0.0.1:80")},
			"warning: " + noListener + "; on port 80, n2 listens only on 127.0.0.1"},

		{"hook may start the service", []change{stopped, addHook}, "note: " + noListener},
		{"cluster-wide hook", []change{stopped, func(c *fakeCluster) { c.Document.Hooks.Active = []string{"/bin/start"} }},
			"note: " + noListener},
		{"stop hook starts nothing", []change{stopped, func(c *fakeCluster) { c.web.Hooks.Backup = []string{"/bin/stop"} }},
			"warning: " + noListener},
		{"hook of a group that moves along", []change{stopped, addHookToOtherGroup("web")}, "note: " + noListener},
		{"hook of an unrelated group", []change{stopped, addHookToOtherGroup()}, "warning: " + noListener},
		{"replica", []change{stopped, addCheck(fsm.Check{SelectsRole: true}), readiness(doctor.OtherRole)}, "note: " + noListener},
		{"owner_only", []change{stopped, addCheck(fsm.Check{OwnerOnly: true})}, "note: " + noListener},
		{"ordinary check", []change{stopped, addCheck(fsm.Check{})}, "warning: " + noListener},

		{"firewall drops", []change{firewall("n2", drops)}, blocked("get no reply")},
		{"firewall rejects", []change{firewall("n2", rejects)}, blocked("are rejected with an ICMP error (no route to host)")},
		{"firewall refuses", []change{firewall("n2", refuses)}, blocked("are reset although n2 listens there")},
		{"firewall rejects a service on the VIP", []change{firewall("n2", rejects), listen("n2", "10.0.0.200:80")},
			blocked("are rejected with an ICMP error (no route to host)")},
		{"both firewalls reset", []change{firewall("n1", refuses), firewall("n2", refuses), listen("n1", "10.0.0.200:80")}, ""},
		{"hook is no excuse for a firewall", []change{firewall("n2", drops), addHook}, blocked("get no reply")},
		{"firewall and service on the VIP", []change{firewall("n2", drops), listen("n1", "10.0.0.200:80")}, blocked("get no reply")},
		{"both admit only clients", []change{firewall("n1", refuses), firewall("n2", drops)}, ""},
		{"SYN cannot be sent", []change{firewall("n2", drops), firewall("n1", doctor.SYNResult{Error: "network is unreachable"})},
			"omitted n2: the test from n2 to 10.0.0.1:80 has no result: network is unreachable"},

		{"route is lost", []change{loseRoute}, "warning: " + noRoute},
		{"route in the support bundle", []change{loseRoute, func(c *fakeCluster) { c.HideClients = true }},
			"warning: " + strings.Replace(noRoute, "the client 198.51.100.4", "a client", 1)},
		{"hook may add the route", []change{loseRoute, addHook}, "note: " + noRoute},
		{"no client needs the default route", []change{loseRoute, idle}, noDefault},
		{"group adds a default route", []change{loseRoute, addRoute("0.0.0.0/0")}, ""},
		{"group adds the client's route", []change{loseRoute, addRoute("198.51.100.0/24")}, noDefault},
		{"group adds another route", []change{loseRoute, addRoute("0.0.0.0/1")}, "warning: " + noRoute},
		{"group adds a rule", []change{loseRoute, func(c *fakeCluster) { c.web.Rules = []fsm.Rule{{Table: 7}} }}, ""},
		{"standby has a rule", []change{loseRoute, func(c *fakeCluster) { c.n2.SourceRouted = c.web.Addrs() }}, ""},

		{"standby is drained", []change{stopped, func(c *fakeCluster) { c.Status.Members[1].Drained = true }}, ""},
		{"standby is a witness", []change{stopped, func(c *fakeCluster) { c.Status.Members[1].Role = "witness" }}, ""},
		{"standby has priority 0", []change{stopped, readiness(doctor.Excluded)}, ""},
		{"standby fails its check", []change{stopped, readiness(doctor.Failing)}, ""},
		{"standby has another revision", []change{stopped, func(c *fakeCluster) { c.n2.facts.Standby.Revision++ }}, ""},
		{"standby is silent", []change{stopped, func(c *fakeCluster) { c.Replies[1].Facts = nil }}, ""},
		{"owner is silent", []change{stopped, func(c *fakeCluster) { c.Replies[0].Facts = nil }}, ""},
		{"group is down", []change{stopped, func(c *fakeCluster) { c.Status.VIPs[0].Open = false }}, ""},
		{"standby cannot list its listeners", []change{func(c *fakeCluster) { c.n2.problem = "no CONFIG_INET_TCP_DIAG" }},
			"omitted n2: its listeners, ports and routes were not compared: no CONFIG_INET_TCP_DIAG"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newFakeCluster(t, 2)
			for _, apply := range tt.changes {
				apply(c)
			}
			result := Compare(c.Input, c.ask)
			if got := strings.Join(summarize(result), "\n"); got != tt.want {
				t.Errorf("Compare() reports\n%s\nwant\n%s", got, tt.want)
			}
			if strings.HasPrefix(tt.want, "warning") && !slices.Contains(result.DoubtfulPorts, 80) {
				t.Errorf("Compare() has the doubtful ports %v, want port 80 among them", result.DoubtfulPorts)
			}
		})
	}
}

// A healthy owner must not receive any SYN, and the standby gets one where the clients would arrive.
func TestDestinationOfSYNs(t *testing.T) {
	for _, tt := range []struct {
		name, vip string
		by        fsm.AnnounceBy
		want      string // the SYNs that the standby receives
	}{
		{name: "VIP in the subnet", vip: "10.0.0.200/24", want: "[{10.0.0.1 10.0.0.2:80}]"},
		{name: "VIP outside the subnet", vip: "192.0.2.50/32", want: "[{10.0.0.1 10.0.0.2:80}]"},
		{name: "BGP", vip: "192.0.2.50/32", by: fsm.AnnounceByBGP, want: "[{10.9.0.1 10.9.0.2:80}]"},
		{name: "no own address of the family", vip: "fd00::200/64", want: "[]"},
	} {
		c := newFakeCluster(t, 2)
		c.web.Addresses = []netip.Prefix{prefix(tt.vip)}
		c.web.Announce.By = tt.by
		c.n1.Listeners = []netip.AddrPort{netip.AddrPortFrom(prefix(tt.vip).Addr(), 80)}
		c.n2.Listeners = c.n1.Listeners
		result := Compare(c.Input, c.ask)
		if got := fmt.Sprint(c.n2.received); got != tt.want || len(c.n1.received) > 0 {
			t.Errorf("%s: the standby has received %s, and the owner %v; want %s and none", tt.name, got, c.n1.received, tt.want)
		}
		want := doctor.ServiceComparison{Standbys: []string{"n2"}, Ports: []uint16{80}}
		if len(c.n2.received) == 0 {
			want.DoubtfulPorts = want.Ports
			want.Omissions = []doctor.Omission{{Node: "n2", Reason: "its firewall was not tested for [fd00::200]:80, because " +
				"the test needs an own address of that family on the VIP's interface of both n1 and n2"}}
		}
		if diff := cmp.Diff(want, result, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s: Compare() of a healthy pair differs (-want +got):\n%s", tt.name, diff)
		}
	}
}

// A node that does not answer queries, as in shadow mode, gets none.
func TestNodeWithoutQueriesIsNotAsked(t *testing.T) {
	for _, name := range []string{"n1", "n2"} {
		c := newFakeCluster(t, 2)
		c.nodes[name].facts.AnswersServiceQueries = false
		got := summarize(Compare(c.Input, c.ask))
		want := []string{"omitted " + name + ": its listeners, ports and routes were not compared, because it does not describe them"}
		if n := c.nodes[name].queries; n > 0 || !slices.Equal(got, want) {
			t.Errorf("%s, which answers no queries, got %d queries, and Compare() reports %q; want no query, and %q", name, n, got, want)
		}
	}
}

// The limit on port tests must not hide the last standby's firewall, and must not pass untested ports.
func TestManyPorts(t *testing.T) {
	const ports = 100
	c := newFakeCluster(t, 4)
	for _, n := range c.nodes {
		for port := range uint16(ports - 1) {
			n.Listeners = append(n.Listeners, netip.AddrPortFrom(ip("10.0.0.200"), 1000+port))
		}
	}
	c.nodes["n4"].firewall = drops
	result := Compare(c.Input, c.ask)
	sent := len(c.n2.received) + len(c.nodes["n3"].received) + len(c.nodes["n4"].received)
	if sent != doctor.MaxPortTests {
		t.Errorf("the standbys have received %d SYNs, want %d", sent, doctor.MaxPortTests)
	}
	if len(result.Gaps) != 1 || result.Gaps[0].Standby != "n4" || len(result.Omissions) != 3 {
		t.Errorf("Compare() reports %q, want one gap of n4, and an omission for each standby", summarize(result))
	}
	if len(result.Ports) != ports || len(result.DoubtfulPorts) != ports {
		t.Errorf("Compare() has %d ports, of which %d are doubtful; want %d, all blocked or untested on n4",
			len(result.Ports), len(result.DoubtfulPorts), ports)
	}
}

func TestLimitGaps(t *testing.T) {
	var all []doctor.ServiceGap
	for i := range 2 * maxGaps {
		all = append(all, doctor.ServiceGap{Standby: "n2", Message: fmt.Sprint(i), MayBeHarmless: true})
	}
	harmful := doctor.ServiceGap{Standby: "n2", Message: "harmful"}
	other := doctor.ServiceGap{Standby: "n3", Message: "harmful"}
	want := slices.Concat([]doctor.ServiceGap{harmful, other}, all[:maxGaps-1])
	if diff := cmp.Diff(want, limitGaps(append(all, harmful, harmful, other))); diff != "" {
		t.Errorf("limitGaps() differs (-want +got):\n%s", diff)
	}
}
