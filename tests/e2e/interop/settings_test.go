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

// A setting is what a leaf has beside the example of the manual, and what follows for a host.
type setting struct {
	by     string
	start  func(t *testing.T, h *lab.Host, name string, oldnew ...string) *leaf
	oldnew []string
	more   []string // addresses of the group
	then   func(t *testing.T, b *leaf, n *node)
}

// routesOf waits until the leaf has these routes of the only host.
func (b *leaf) routesOf(what string, routes int) {
	b.t.Helper()
	until(b.t, what, eventually.Slack, func() bool { return len(b.routes()) == routes })
}

// says waits until the host's status names a problem with all of these words.
func says(t *testing.T, n *node, words ...string) {
	t.Helper()
	var s struct{ Problems []string }
	defer func() {
		if t.Failed() {
			t.Logf("it says %q, want %q", s.Problems, words)
		}
	}()
	until(t, "the status says why there is no session", eventually.Slack, func() bool {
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
	both = func(t *testing.T, b *leaf, _ *node) { b.routesOf("it has the routes", 2) }
)

var settings = map[string]setting{
	"ttl-security": {
		by:     "frr",
		start:  startFRRouting,
		oldnew: inFRR("neighbor HOSTS ttl-security hops 1"),
		then:   both,
	},
	"ttl security": {by: "bird", start: startBIRD, oldnew: inBIRD("ttl security on"), then: both},
	"no route refresh": {
		by:     "bird",
		start:  startBIRD,
		oldnew: inBIRD("enable route refresh off"),
		then:   notAsked,
	},
	"a limit of prefixes":      {by: "bird", start: startBIRD, more: many(), then: limited},
	"a host that was silent":   {by: "bird", start: startBIRD, then: silent},
	"a neighbour is shut down": {by: "frr", start: startFRRouting, then: shutDown},
	"a minimum hold time": {
		by:     "frr",
		start:  startFRRouting,
		oldnew: inFRR("bgp minimum-holdtime 10"),
		then: func(t *testing.T, _ *leaf, n *node) {
			says(t, n, "unacceptable hold time")
		},
	},
}

// TestLeafSettings runs a leaf router with each setting that is known to have caused
// interoperability problems.
func TestLeafSettings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for what, s := range settings {
		t.Run(s.by+" "+what, func(t *testing.T) {
			t.Parallel()
			l := lab.NewForTest(t)
			at := addHost(t, l, "leaf", 9)
			h := addHost(t, l, "n1", 1)
			b := s.start(t, at, "fabric-leaf-"+s.by+".conf", slices.Concat(s.oldnew, named([]*lab.Host{h}),
				[]string{"10.0.1.0/24", "10.0.0.0/24", "2001:db8:1::/64", "2001:db8::/64", "10.0.1.254",
					at.IPv4.String()})...)
			b.names[h.IPv4] = h.Name
			b.names[h.IPv6] = h.Name
			f := routedFleet(t, l, []*lab.Host{h}, fmt.Sprintf("{as: 64512, neighbors: [%s, %q]}", at.IPv4, at.IPv6),
				s.more...)
			s.then(t, b, f.nodes[0])
		})
	}
}

// many returns more addresses than the example of a leaf takes.
func many() (out []string) {
	for i := range 11 {
		out = append(out, fmt.Sprintf("10.99.0.%d/32", 100+i))
	}
	return out
}

// limited expects that the leaf takes as many as it may, and goes on.
func limited(t *testing.T, b *leaf, _ *node) {
	b.routesOf("it has ten routes for IPv4, and one for IPv6", 11)
	pause(3 * time.Second)
	if got := b.routes(); len(got) != 11 {
		t.Errorf("it has %d routes a while later: %q", len(got), got)
	}
}

// notAsked has the doctor look at everything. BIRD ends a session in which it is asked for what it
// has not offered.
func notAsked(t *testing.T, b *leaf, n *node) {
	both(t, b, n)
	out, _ := exec.Command(n.binary, "doctor", "--time", "2s", "--socket", n.socket).CombinedOutput()
	pause(time.Second)
	if got := b.routes(); len(got) != 2 {
		t.Errorf("after the doctor it has the routes %q; that one said:\n%s", got, out)
	}
}

// silent has a host say nothing for longer than the hold time. The leaf must take it again soon.
func silent(t *testing.T, b *leaf, n *node) {
	both(t, b, n)
	must.Do(t, n.proc.Freeze())
	until(t, "the leaf takes the host for dead", eventually.Slack, func() bool {
		out, err := exec.Command("birdc", "-s", b.socket, "show", "protocols", "all").CombinedOutput()
		return err == nil && strings.Contains(string(out), "Hold timer expired")
	})
	must.Do(t, n.proc.Thaw())
	// As it comes, BIRD refuses the host for a minute. So a busy machine gets a little less than
	// that here.
	until(t, "it has the routes again", 45*time.Second-eventually.Slack, func() bool { return len(b.routes()) == 2 })
}

// shutDown has a person end the session. What they say must stay to be read.
func shutDown(t *testing.T, b *leaf, n *node) {
	both(t, b, n)
	must.Get(b.frr.Vtysh("-c", "configure terminal", "-c", "router bgp", "-c",
		"neighbor "+n.host.IPv4.String()+" shutdown message new disk"))(t)
	says(t, n, "new disk", "latest error")
}
