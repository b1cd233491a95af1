package scenarios

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// clientLANCluster starts a cluster that serves the edge group on a second LAN, and a client on
// that LAN. The nodes reach each other over the first LAN.
func clientLANCluster(t *testing.T, keys string) (c *lab.Cluster, client *lab.Client) {
	t.Helper()
	c = newCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   "edge: {addresses: [" + edgeVIP.String() + "], interface: eth1, " + keys + "}\n",
	})
	br := c.Lab.SwitchNamespace()
	addBridge(t, c.Lab, "clients")
	outside := addHost(t, c.Lab, "outside", 40)
	plug := func(h *lab.Host) {
		plugEdge(t, h)
		must.Do(t, run("ip", "-n", br, "link", "set", "e"+h.Name, "master", "clients"))
	}
	plug(outside)
	for _, n := range c.Nodes {
		plug(n.Host)
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	waitForEdgeOwner(t, c)
	client = must.Get(outside.StartClient(edgeVIP.Addr(), lab.DefaultPeriod))(t)
	return c, client
}

// setPortForwarding sets whether a node's switch port on the client LAN forwards frames, as
// spanning tree does. The carrier stays up.
func setPortForwarding(t *testing.T, n *lab.Node, forward bool) {
	t.Helper()
	state := map[bool]string{true: "3", false: "0"}[forward] // BR_STATE_FORWARDING or BR_STATE_DISABLED
	must.Do(t, run("bridge", "-n", n.Host.Lab().SwitchNamespace(), "link", "set", "dev", "e"+n.Name, "state", state))
}

// TestClientLANFailure makes the owner's switch port on the client LAN drop all traffic. Another
// node must take over, and the reported reason must name the cause.
func TestClientLANFailure(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, client := clientLANCluster(t, "placement: leader")
	waitForHellos()
	owner := waitForEdgeOwner(t, c)
	since := lab.Now()
	waitUntil(t, "the client is served", eventually.Slack, func() bool { return client.Trace().HasReplySince(since) })
	died := lab.Now()
	setPortForwarding(t, owner, false)
	waitUntil(t, "another node serves the client", eventually.Slack, func() bool {
		replies := client.Trace().Replies
		return len(replies) > 0 && replies[len(replies)-1].Sent > died && replies[len(replies)-1].Host != owner.Name
	})
	for _, a := range client.Trace().Replies {
		if a.Host != owner.Name && a.At > died {
			t.Logf("the client's outage was %v", a.At.Sub(died))
			break
		}
	}
	next := waitForEdgeOwner(t, c)
	waitUntil(t, "the events give no-lan as the reason", eventually.Slack, func() bool {
		return strings.Contains(cliOutput(t, c, next, "events"), "no-lan")
	})
	waitUntil(t, "quorate explain says that "+owner.Name+" cannot reach the LAN", eventually.Slack, func() bool {
		return strings.Contains(cliOutput(t, c, owner, "explain", edge), "cannot reach the LAN")
	})
}
