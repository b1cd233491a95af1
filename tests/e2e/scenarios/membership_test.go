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
	checkClusterID := func(t *testing.T, nodes ...*lab.Node) {
		t.Helper()
		for _, n := range nodes {
			if s := status(t, n); s.ClusterID != id || id == "" {
				t.Errorf("the cluster ID of %s = %q, want the original, non-empty ID %q", n.Name, s.ClusterID, id)
			}
		}
	}
	waitForVoter := func(t *testing.T, n *lab.Node) {
		t.Helper()
		asked := lab.Now()
		waitUntil(t, "every node lists "+n.Name+" as a live voter", 30*time.Second, func() bool {
			for _, m := range c.Nodes {
				s, err := m.APIStatus(t.Context())
				if err != nil || !isLiveVoter(s, n.Name) {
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
	waitForVoter(t, fourth)
	checkClusterID(t, c.Nodes...)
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
	waitForProblem(t, wiped, 10*time.Second, "refused", fmt.Sprintf("the name %q belongs to instance", wiped.Name),
		"quorate remove "+wiped.Name)
	waitForLog(t, wiped, 5*time.Second, "step=refused", "belongs to instance")
	time.Sleep(lab.LongLease + time.Second) // long enough for a disturbed owner to lose the group
	if s := status(t, wiped); s.State != "refused" || s.ClusterID != "" {
		t.Errorf("the wiped node %s has state %q and cluster ID %q, want refused and no ID",
			wiped.Name, s.State, s.ClusterID)
	}
	checkClusterID(t, rest.Nodes...)
	if g := groupOf(t, owner); g.Owner != before.Owner || g.Epoch != before.Epoch || g.State != "active" {
		t.Fatalf("after the wiped node started, the group is %s on %s in epoch %d, want active on %s in epoch %d",
			g.State, g.Owner, g.Epoch, before.Owner, before.Epoch)
	}
	must.Do(t, wiped.Process().Stop(10*time.Second))

	// The node may join with another name and address.
	must.Do(t, run("ip", "-n", wiped.Host.Namespace(), "addr", "add", "10.0.0.9/24", "dev", "eth0"))
	editConfig(t, wiped, "node: "+wiped.Name+"\n", "node: n9\n")
	editConfig(t, wiped, "address: "+wiped.Host.IPv4.String()+":7950", "address: 10.0.0.9:7950")
	editConfig(t, wiped, "peers: [", "peers: [10.0.0.9:7950, ")
	wiped.Name = "n9"
	must.Do(t, wiped.Start())
	waitForVoter(t, wiped)
	waitHealthy(t, c)
	checkClusterID(t, c.Nodes...)
}

func isLiveVoter(s lab.Status, name string) bool {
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
	waitForVoting := func(n *lab.Node, voting bool) {
		desc := fmt.Sprintf("isLiveVoter(%s) is %t in the owner's status", n.Name, voting)
		waitUntil(t, desc, time.Minute, func() bool {
			s, err := owner.APIStatus(t.Context())
			return err == nil && isLiveVoter(s, n.Name) == voting
		})
	}
	dead := c.OtherNode(owner)
	from := lab.Now()
	must.Do(t, dead.Process().Kill())
	must.Do(t, os.RemoveAll(dead.Data))
	rest := c.Without(dead)
	waitForVoting(dead, false)
	mustCLI(t, c, owner, "remove", dead.Name)

	must.Do(t, os.Mkdir(dead.Data, 0o700))
	must.Do(t, dead.Start())
	waitForVoting(dead, true)
	waitHealthy(t, c)

	must.Do(t, dead.Process().Kill())
	waitForVoting(dead, false)
	mustCLI(t, c, owner, "remove", dead.Name)
	fresh := addNode(t, c, "n4", 4)
	must.Do(t, fresh.Start())
	waitForVoting(fresh, true)
	rest.Nodes = append(rest.Nodes, fresh)
	must.Do(t, rest.WaitHealthy(t.Context(), eventually.Slack))
	v := must.Get(c.Judge(from, lab.Now()))(t)
	if limit := lab.Handover.MaxOutage(0) + maxStall; len(v.Owners) != 1 || v.Outage > limit {
		t.Errorf("while a standby was replaced, the owners were %v with an outage of %v, want only %s and at most %v",
			v.Owners, v.Outage, owner.Name, limit)
	}
	t.Logf("a dead node was replaced twice: outage %v, longest probe gap %v",
		v.Outage, v.ProbeGap)
	c.Nodes = rest.Nodes
	if members := status(t, owner).Members; len(members) != 3 {
		t.Errorf("after the replacements, the members are %+v, want three", members)
	}
}
