package scenarios

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestJoinAndWipe adds a fourth node, and then wipes a node's state and lets it rejoin.
func TestJoinAndWipe(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{})
	id := status(t, c.Nodes[0]).ClusterID
	inCluster := func(t *testing.T, nodes ...*lab.Node) {
		t.Helper()
		for _, n := range nodes {
			if s := status(t, n); s.ClusterID != id || id == "" {
				t.Errorf("%s is in cluster %q, want %q", n.Name, s.ClusterID, id)
			}
		}
	}
	voter := func(t *testing.T, n *lab.Node) {
		t.Helper()
		asked := lab.Now()
		until(t, n.Name+" votes, as every node sees", 30*time.Second, func() bool {
			for _, m := range c.Nodes {
				s, err := m.APIStatus(t.Context())
				if err != nil || !votes(s, n.Name) {
					return false
				}
			}
			return true
		})
		t.Logf("%s votes after %v", n.Name, lab.Now().Sub(asked))
	}

	fourth := addNode(t, c, "n4", 4)
	must.Do(t, fourth.Start())
	c.Nodes = append(c.Nodes, fourth)
	voter(t, fourth)
	inCluster(t, c.Nodes...)
	if _, err := testFault(t, c, lab.DemoFaults()[0].WithDuration(lab.LongLease+2*time.Second)); err != nil {
		t.FailNow()
	}

	waitUntilFaultTolerant(t, c)
	wiped := c.OtherNode(ownerOf(t, c))
	rest := c.Without(wiped)
	must.Do(t, wiped.Process().Stop(10*time.Second))
	must.Do(t, os.RemoveAll(wiped.Data))
	owner := ownerOf(t, rest)
	before := groupOf(t, owner)
	must.Do(t, wiped.Start())
	problem(t, wiped, 10*time.Second, "refused", fmt.Sprintf("the name %q belongs to instance", wiped.Name),
		"quorate remove "+wiped.Name)
	logged(t, wiped, 5*time.Second, "step=refused", "belongs to instance")
	time.Sleep(lab.LongLease + time.Second) // long enough for a disturbed owner to lose the group
	if s := status(t, wiped); s.State != "refused" || s.ClusterID != "" {
		t.Errorf("%s: state %q, cluster %q, want refused and none", wiped.Name, s.State, s.ClusterID)
	}
	inCluster(t, rest.Nodes...)
	if g := groupOf(t, owner); g.Owner != before.Owner || g.Epoch != before.Epoch || g.State != "active" {
		t.Fatalf("the group was disturbed: %+v, and was %+v", g, before)
	}
	must.Do(t, wiped.Process().Stop(10*time.Second))

	// The node may join with another name and address.
	must.Do(t, run("ip", "-n", wiped.Host.Namespace(), "addr", "add", "10.0.0.9/24", "dev", "eth0"))
	edit(t, wiped, "node: "+wiped.Name+"\n", "node: n9\n")
	edit(t, wiped, "address: "+wiped.Host.IPv4.String()+":7950", "address: 10.0.0.9:7950")
	edit(t, wiped, "peers: [", "peers: [10.0.0.9:7950, ")
	wiped.Name = "n9"
	must.Do(t, wiped.Start())
	voter(t, wiped)
	healthy(t, c)
	inCluster(t, c.Nodes...)
}

func votes(s lab.Status, name string) bool {
	for _, m := range s.Members {
		if m.Name == name {
			return m.Voter && m.Alive
		}
	}
	return false
}

// TestPlacementReplace replaces a dead node with a new one as docs/nodes.md describes, once
// with the same name and once with a different name.
func TestPlacementReplace(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes})
	owner := ownerOf(t, c)
	seen := func(n *lab.Node, voting bool) {
		until(t, fmt.Sprintf("%s votes: %v", n.Name, voting), time.Minute, func() bool {
			s, err := owner.APIStatus(t.Context())
			return err == nil && votes(s, n.Name) == voting
		})
	}
	dead := c.OtherNode(owner)
	from := lab.Now()
	must.Do(t, dead.Process().Kill())
	must.Do(t, os.RemoveAll(dead.Data))
	rest := c.Without(dead)
	seen(dead, false)
	command(t, c, owner, "remove", dead.Name)

	must.Do(t, os.Mkdir(dead.Data, 0o700))
	must.Do(t, dead.Start())
	seen(dead, true)
	healthy(t, c)

	must.Do(t, dead.Process().Kill())
	seen(dead, false)
	command(t, c, owner, "remove", dead.Name)
	fresh := addNode(t, c, "n4", 4)
	must.Do(t, fresh.Start())
	seen(fresh, true)
	rest.Nodes = append(rest.Nodes, fresh)
	must.Do(t, rest.WaitHealthy(t.Context(), eventually.Slack))
	v := must.Get(c.Judge(from, lab.Now()))(t)
	if len(v.Owners) != 1 || v.Outage > lab.Handover.MaxOutage(0)+hiccup {
		t.Errorf("answered by %v, longest outage %v; want %s all the time", v.Owners, v.Outage, owner.Name)
	}
	t.Logf("a dead node was replaced twice: longest time without an answer %v, in which the probe itself asked nothing for %v",
		v.Outage, v.ProbeGap)
	c.Nodes = rest.Nodes
	if len(status(t, owner).Members) != 3 {
		t.Errorf("members: %+v, want three", status(t, owner).Members)
	}
}
