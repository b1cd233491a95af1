package lab

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestJoinAndWipe adds a fourth node, and then wipes a node's state and lets it rejoin.
func TestJoinAndWipe(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, ClusterOptions{})
	id := status(t, c.Nodes[0]).ClusterID
	inCluster := func(t *testing.T, nodes ...*Node) {
		t.Helper()
		for _, n := range nodes {
			if s := status(t, n); s.ClusterID != id || id == "" {
				t.Errorf("%s is in cluster %q, want %q", n.Name, s.ClusterID, id)
			}
		}
	}
	voter := func(t *testing.T, n *Node) {
		t.Helper()
		asked := Now()
		until(t, n.Name+" votes, as every node sees", 30*time.Second, func() bool {
			for _, m := range c.Nodes {
				s, err := m.APIStatus(t.Context())
				if err != nil || !votes(s, n.Name) {
					return false
				}
			}
			return true
		})
		t.Logf("%s votes after %v", n.Name, Now().Sub(asked))
	}

	fourth := addNode(t, c, "n4", 4)
	must(t, fourth.Start())
	c.Nodes = append(c.Nodes, fourth)
	voter(t, fourth)
	inCluster(t, c.Nodes...)
	if _, err := testFault(t, c, DemoFaults()[0].WithDuration(LongLease+2*time.Second)); err != nil {
		t.FailNow()
	}

	waitUntilFaultTolerant(t, c)
	wiped := c.OtherNode(ownerOf(t, c))
	rest := c.without(wiped)
	must(t, wiped.proc.Stop(10*time.Second))
	must(t, os.RemoveAll(wiped.Data))
	owner := ownerOf(t, rest)
	before := groupOf(t, owner)
	must(t, wiped.Start())
	problem(t, wiped, 10*time.Second, "refused", fmt.Sprintf("the name %q belongs to instance", wiped.Name),
		"quorate remove "+wiped.Name)
	logged(t, wiped, 5*time.Second, "step=refused", "belongs to instance")
	pause(LongLease + time.Second) // long enough for a disturbed owner to lose the group
	if s := status(t, wiped); s.State != "refused" || s.ClusterID != "" {
		t.Errorf("%s: state %q, cluster %q, want refused and none", wiped.Name, s.State, s.ClusterID)
	}
	inCluster(t, rest.Nodes...)
	if g := groupOf(t, owner); g.Owner != before.Owner || g.Epoch != before.Epoch || g.State != "active" {
		t.Fatalf("the group was disturbed: %+v, and was %+v", g, before)
	}
	must(t, wiped.proc.Stop(10*time.Second))

	// The node may join with another name and address.
	must(t, run("ip", "-n", wiped.Host.Namespace(), "addr", "add", "10.0.0.9/24", "dev", "eth0"))
	edit(t, wiped, "node: "+wiped.Name+"\n", "node: n9\n")
	edit(t, wiped, "address: "+wiped.Host.IPv4.String()+":7950", "address: 10.0.0.9:7950")
	edit(t, wiped, "peers: [", "peers: [10.0.0.9:7950, ")
	wiped.Name = "n9"
	must(t, wiped.Start())
	voter(t, wiped)
	healthy(t, c)
	inCluster(t, c.Nodes...)
}

func votes(s Status, name string) bool {
	for _, m := range s.Members {
		if m.Name == name {
			return m.Voter && m.Alive
		}
	}
	return false
}
