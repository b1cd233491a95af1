package scenarios

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// clientsCluster has the group edge on a second LAN, with a client that asks for it there. The
// nodes hear each other by the first.
func clientsCluster(t *testing.T, keys string) (c *lab.Cluster, client *lab.Client) {
	t.Helper()
	c = newCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   "edge: {addresses: [" + edgeVIP.String() + "], interface: eth1, " + keys + "}\n",
	})
	br := c.Lab.SwitchNamespace()
	must.Do(t, run("ip", "-n", br, "link", "add", "clients", "type", "bridge", "stp_state", "0", "forward_delay", "0",
		"mcast_snooping", "0"))
	must.Do(t, run("ip", "-n", br, "link", "set", "clients", "up"))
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
	healthy(t, c)
	edgeOwner(t, c)
	client = must.Get(outside.StartClient(edgeVIP.Addr(), lab.DefaultPeriod))(t)
	return c, client
}

// passes has the switch pass a node's frames on the clients' LAN, or none, as spanning tree does.
// The carrier stays.
func passes(t *testing.T, n *lab.Node, yes bool) {
	t.Helper()
	state := map[bool]string{true: "3", false: "0"}[yes]
	must.Do(t, run("bridge", "-n", n.Host.Lab().SwitchNamespace(), "link", "set", "dev", "e"+n.Name, "state", state))
}

// TestClientLANFailure makes the owner's switch port on the client LAN drop all traffic. Another
// node must take over, and the reported reason must name the cause.
func TestClientLANFailure(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, client := clientsCluster(t, "placement: leader")
	greeted(t, c)
	owner := edgeOwner(t, c)
	since := lab.Now()
	until(t, "the client is served", eventually.Slack, func() bool { return client.Trace().HasReplySince(since) })
	died := lab.Now()
	passes(t, owner, false)
	until(t, "another node serves the client", eventually.Slack, func() bool {
		answers := client.Trace().Replies
		return len(answers) > 0 && answers[len(answers)-1].Sent > died && answers[len(answers)-1].Host != owner.Name
	})
	for _, a := range client.Trace().Replies {
		if a.Host != owner.Name && a.At > died {
			t.Logf("no answer for %v", a.At.Sub(died))
			break
		}
	}
	next := edgeOwner(t, c)
	until(t, "the events give no-lan as the reason", eventually.Slack, func() bool {
		return strings.Contains(says(t, c, next, "events"), "no-lan")
	})
	until(t, "explain says why "+owner.Name+" is not chosen", eventually.Slack, func() bool {
		return strings.Contains(says(t, c, owner, "explain", edge), "cannot reach the LAN")
	})
}
