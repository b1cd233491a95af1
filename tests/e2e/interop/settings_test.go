package interop

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A leafSetting is a change to the manual's leaf example, with a check of its effect.
type leafSetting struct {
	daemon    string
	start     func(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf
	oldnew    []string
	extraVIPs []string // additional VIPs of the group
	check     func(t *testing.T, l *leaf, n *node)
}

// awaitRouteCount waits until the leaf has the given number of routes.
func (l *leaf) awaitRouteCount(what string, routes int) {
	l.t.Helper()
	until(l.t, what, eventually.Slack, func() bool { return len(l.routes()) == routes })
}

// awaitProblem waits until the node's status has a problem that contains all the given strings.
func awaitProblem(t *testing.T, n *node, words ...string) {
	t.Helper()
	var s struct{ Problems []string }
	defer func() {
		if t.Failed() {
			t.Logf("the status has the problems %q, want one that contains all of %q", s.Problems, words)
		}
	}()
	until(t, "the status explains why the BGP session is down", eventually.Slack, func() bool {
		return lab.GetJSON(t.Context(), n.socket, "/v1/status", &s) == nil &&
			slices.ContainsFunc(s.Problems, func(p string) bool {
				return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(p, w) })
			})
	})
}

var (
	inBIRD = func(line string) []string { return []string{"as 65001;", "as 65001;\n\t" + line + ";"} }
	inFRR  = func(line string) []string {
		return []string{" neighbor HOSTS passive\n", " neighbor HOSTS passive\n " + line + "\n"}
	}
	awaitBothRoutes = func(t *testing.T, l *leaf, _ *node) {
		l.awaitRouteCount("the leaf has the IPv4 and the IPv6 route", 2)
	}
)

var settings = map[string]leafSetting{
	"ttl-security": {
		daemon: "frr",
		start:  startFRRBGP,
		oldnew: inFRR("neighbor HOSTS ttl-security hops 1"),
		check:  awaitBothRoutes,
	},
	"ttl security": {daemon: "bird", start: startBIRD, oldnew: inBIRD("ttl security on"), check: awaitBothRoutes},
	"no route refresh": {
		daemon: "bird",
		start:  startBIRD,
		oldnew: inBIRD("enable route refresh off"),
		check:  checkNoRouteRefresh,
	},
	"prefix limit":       {daemon: "bird", start: startBIRD, extraVIPs: tooManyVIPs(), check: checkPrefixLimit},
	"hold timer expires": {daemon: "bird", start: startBIRD, check: checkHoldTimerRecovery},
	"neighbour shutdown": {daemon: "frr", start: startFRRBGP, check: checkShutdownMessage},
	"minimum hold time": {
		daemon: "frr",
		start:  startFRRBGP,
		oldnew: inFRR("bgp minimum-holdtime 10"),
		check: func(t *testing.T, _ *leaf, n *node) {
			awaitProblem(t, n, "unacceptable hold time")
		},
	},
}

// TestLeafSettings runs a leaf router with each setting that is known to have caused
// interoperability problems.
func TestLeafSettings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, s := range settings {
		t.Run(s.daemon+" "+name, func(t *testing.T) {
			t.Parallel()
			l := lab.NewForTest(t)
			leafHost := addHost(t, l, "leaf", 9)
			h := addHost(t, l, "n1", 1)
			replacements := slices.Concat(s.oldnew, frrNeighbors([]*lab.Host{h}), []string{
				"10.0.1.0/24", "10.0.0.0/24", "2001:db8:1::/64", "2001:db8::/64", "10.0.1.254", leafHost.IPv4.String(),
			})
			router := s.start(t, leafHost, "fabric-leaf-"+s.daemon+".conf", replacements...)
			router.names[h.IPv4] = h.Name
			router.names[h.IPv6] = h.Name
			bgpSection := fmt.Sprintf("{as: 64512, neighbors: [%s, %q]}", leafHost.IPv4, leafHost.IPv6)
			f := startBGPCluster(t, l, []*lab.Host{h}, bgpSection, s.extraVIPs...)
			s.check(t, router, f.nodes[0])
		})
	}
}

// tooManyVIPs returns more VIPs than the leaf example's prefix limit allows.
func tooManyVIPs() (out []string) {
	for i := range 11 {
		out = append(out, fmt.Sprintf("10.99.0.%d/32", 100+i))
	}
	return out
}

// checkPrefixLimit checks that the leaf accepts routes up to its limit, and keeps the session up.
func checkPrefixLimit(t *testing.T, l *leaf, _ *node) {
	l.awaitRouteCount("the leaf has 10 IPv4 routes and 1 IPv6 route", 11)
	pause(3 * time.Second)
	if got := l.routes(); len(got) != 11 {
		t.Errorf("3s after reaching its prefix limit the leaf has %d routes, want 11: %q", len(got), got)
	}
}

// checkNoRouteRefresh checks that the session survives `quorate doctor`. BIRD closes a session on
// which it receives a route refresh request without having offered that capability.
func checkNoRouteRefresh(t *testing.T, l *leaf, n *node) {
	awaitBothRoutes(t, l, n)
	out, _ := exec.Command(n.binary, "doctor", "--time", "2s", "--socket", n.socket).CombinedOutput()
	pause(time.Second)
	if got := l.routes(); len(got) != 2 {
		t.Errorf("after quorate doctor the leaf has the routes %q, want 2 routes; doctor's output:\n%s", got, out)
	}
}

// checkHoldTimerRecovery freezes a node for longer than the hold time. The leaf must accept it
// again soon afterwards.
func checkHoldTimerRecovery(t *testing.T, l *leaf, n *node) {
	awaitBothRoutes(t, l, n)
	must.Do(t, n.proc.Freeze())
	until(t, "the leaf's hold timer for the frozen node expires", eventually.Slack, func() bool {
		out, err := exec.Command("birdc", "-s", l.socket, "show", "protocols", "all").CombinedOutput()
		return err == nil && strings.Contains(string(out), "Hold timer expired")
	})
	must.Do(t, n.proc.Thaw())
	// By default BIRD would reject the node for a minute, so the total timeout here must be shorter
	// than that.
	until(t, "the leaf has both routes again after the node is thawed", 45*time.Second-eventually.Slack, func() bool {
		return len(l.routes()) == 2
	})
}

// checkShutdownMessage shuts the session down on the leaf, as an operator would. The node's status
// must keep showing the operator's message.
func checkShutdownMessage(t *testing.T, l *leaf, n *node) {
	awaitBothRoutes(t, l, n)
	must.Get(l.frr.Vtysh("-c", "configure terminal", "-c", "router bgp", "-c",
		"neighbor "+n.host.IPv4.String()+" shutdown message new disk"))(t)
	awaitProblem(t, n, "new disk", "latest error")
}
