package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// clientsCluster has the group edge on a second LAN, with a client that asks for it there. The
// nodes hear each other by the first.
func clientsCluster(t *testing.T, keys string) (c *Cluster, client *Client) {
	t.Helper()
	c = newCluster(t, ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   "edge: {addresses: [" + edgeVIP.String() + "], interface: eth1, " + keys + "}\n",
	})
	br := c.Lab.bridge.name
	must(t, run("ip", "-n", br, "link", "add", "clients", "type", "bridge", "stp_state", "0", "forward_delay", "0",
		"mcast_snooping", "0"))
	must(t, run("ip", "-n", br, "link", "set", "clients", "up"))
	outside := addHost(t, c.Lab, "outside", 40)
	plug := func(h *Host) {
		plugEdge(t, h)
		must(t, run("ip", "-n", br, "link", "set", "e"+h.Name, "master", "clients"))
	}
	plug(outside)
	for _, n := range c.Nodes {
		plug(n.Host)
		must(t, n.Start())
	}
	healthy(t, c)
	edgeOwner(t, c)
	client = need(outside.StartClient(edgeVIP.Addr(), DefaultPeriod))(t)
	return c, client
}

// passes has the switch pass a node's frames on the clients' LAN, or none, as spanning tree does.
// The carrier stays.
func passes(t *testing.T, n *Node, yes bool) {
	t.Helper()
	state := map[bool]string{true: "3", false: "0"}[yes]
	must(t, run("bridge", "-n", n.Host.lab.bridge.name, "link", "set", "dev", "e"+n.Name, "state", state))
}

// greeted waits until every node has been heard on the clients' LAN. That has no sign, but begins
// when all have agreed on how they speak with each other.
func greeted(t *testing.T, c *Cluster) {
	t.Helper()
	until(t, "the cluster has its level", eventually.Slack, func() bool {
		return strings.Contains(says(t, c, c.Nodes[0], "status", "--json"), fmt.Sprintf(`"level": %d`, fsm.Level))
	})
	time.Sleep(5 * time.Second)
}

// says is what a command prints that asks a node, or its error.
func says(t *testing.T, c *Cluster, n *Node, args ...string) string {
	t.Helper()
	out, err := runCLI(t.Context(), c.opt.Binary, append(args, "--socket", n.Socket)...)
	if err != nil {
		return err.Error()
	}
	return string(out)
}

// TestClientLANFailure makes the owner's switch port on the client LAN drop all traffic. Another
// node must take over, and the reported reason must name the cause.
func TestClientLANFailure(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, client := clientsCluster(t, "placement: leader")
	greeted(t, c)
	owner := edgeOwner(t, c)
	since := Now()
	until(t, "the client is served", eventually.Slack, func() bool { return answering(client.Trace, since) })
	died := Now()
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
