package scenarios

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// demandingGroups are groups whose prerequisites are missing when the nodes start.
const demandingGroups = `db:
  addresses: [10.7.0.200/24]
  interface: card1
  track_interfaces: [card2]
  routes: [{to: 192.0.2.0/24, via: 10.7.0.1, interface: card1}]
  rules: [{interface: card3, table: 100, priority: 100}]
  checks: [gone]
  hooks: {active: [/nowhere/hook]}
six: {addresses: ["2001:db8::201/64"], interface: eth0}
`

// TestHostsMissingPrerequisites starts nodes on hosts that lack the interfaces, programs and IPv6
// support that two of three groups need. The third group must be served, the nodes must vote, and
// status and explain must name what is missing. A group must become active as soon as its
// prerequisites appear, and a node must be able to restart after they have disappeared.
func TestHostsMissingPrerequisites(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   demandingGroups,
		Checks:        "checks:\n  gone: {command: [/nowhere/check], weight: 1}\n",
	})
	for _, n := range c.Nodes {
		must.Do(t, n.Host.Do(func() error {
			return os.WriteFile("/proc/sys/net/ipv6/conf/eth0/disable_ipv6", []byte("1"), 0)
		}))
		want := []string{"card1", "the daemon can still start"}
		if code, out := runOn(t, n.Host, n.Binary, "check", n.Config); code != 1 || !containsAll(out, want...) {
			t.Errorf("quorate check with a missing interface exited with %d, want 1 and output with %q:\n%s",
				code, want, out)
		}
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	n := c.Nodes[0]
	waitForReason := func(group string, words ...string) {
		t.Helper()
		desc := fmt.Sprintf("status and explain report %q for group %s", words, group)
		waitUntil(t, desc, eventually.Slack, func() bool {
			v, _ := status(t, n).GroupByName(group)
			_, out := runOn(t, n.Host, n.Binary, "explain", group, "--socket", n.Socket)
			return containsAll(v.Problem, words...) && containsAll(strings.Join(strings.Fields(out), " "), words...)
		})
	}
	waitForReason("six", "IPv6 is disabled", "disable_ipv6=0", "a separate group")
	waitForReason("db", "card1")
	for _, card := range []string{"card2", "card3", "card1"} {
		runIP(t, n.Host, "link", "add", card, "type", "veth", "peer", "name", card+"-far")
		runIP(t, n.Host, "link", "set", card+"-far", "up")
		runIP(t, n.Host, "link", "set", card, "up")
	}
	runIP(t, n.Host, "addr", "add", "10.7.0.9/24", "dev", "card1")
	waitForOwner(t, n, "db", n, eventually.Slack)

	runIP(t, n.Host, "link", "del", "card1")
	waitForReason("db", "card1")
	must.Do(t, n.Process().Stop(20*time.Second))
	must.Do(t, n.Start())
	waitHealthy(t, c)
}
