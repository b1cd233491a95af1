package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// needy are groups that need what a host does not have when its node starts.
const needy = `db:
  addresses: [10.7.0.200/24]
  interface: card1
  track_interfaces: [card2]
  routes: [{to: 192.0.2.0/24, via: 10.7.0.1, interface: card1}]
  rules: [{interface: card3, table: 100, priority: 100}]
  checks: [gone]
  hooks: {active: [/nowhere/hook]}
six: {addresses: ["2001:db8::201/64"], interface: eth0}
`

// TestHostsMissingPrerequisites starts nodes on hosts without the devices, the programs and the
// IPv6 that two of three groups need. The other one is served, the nodes vote, and status and
// explain name what is missing. A group is held as soon as it is there, and a node starts again
// when it has gone.
func TestHostsMissingPrerequisites(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   needy,
		Checks:        "checks:\n  gone: {command: [/nowhere/check], weight: 1}\n",
	})
	for _, n := range c.Nodes {
		must.Do(t, n.Host.Do(func() error {
			return os.WriteFile("/proc/sys/net/ipv6/conf/eth0/disable_ipv6", []byte("1"), 0)
		}))
		if code, out := call(t, n.Host, n.Binary, "check", n.Config); code != 1 ||
			!hasAll(out, "card1", "the daemon can still start") {
			t.Errorf("check: exit code %d, %s", code, out)
		}
		must.Do(t, n.Start())
	}
	healthy(t, c)
	n := c.Nodes[0]
	says := func(group string, words ...string) {
		t.Helper()
		until(t, "status and explain name what "+group+" lacks", eventually.Slack, func() bool {
			v, _ := status(t, n).GroupByName(group)
			_, out := call(t, n.Host, n.Binary, "explain", group, "--socket", n.Socket)
			return hasAll(v.Problem, words...) && hasAll(strings.Join(strings.Fields(out), " "), words...)
		})
	}
	says("six", "IPv6 is disabled", "disable_ipv6=0", "a separate group")
	says("db", "card1")
	for _, card := range []string{"card2", "card3", "card1"} {
		ip(t, n.Host, "link", "add", card, "type", "veth", "peer", "name", card+"-far")
		ip(t, n.Host, "link", "set", card+"-far", "up")
		ip(t, n.Host, "link", "set", card, "up")
	}
	ip(t, n.Host, "addr", "add", "10.7.0.9/24", "dev", "card1")
	held(t, n, "db", n, eventually.Slack)

	ip(t, n.Host, "link", "del", "card1")
	says("db", "card1")
	must.Do(t, n.Process().Stop(20*time.Second))
	must.Do(t, n.Start())
	healthy(t, c)
}
