package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/releases"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The tests in this file run releases below fsm.MinLevel, from which there is no rolling upgrade.

// memberTooOld is what this version logs when it exits because of such a member.
var memberTooOld = []string{"runs version", "too old"}

// forEachTooOld runs test on a cluster of each release in releases.TooOld. Its owner keeps the VIP
// without a quorum, so new nodes that merely ignored the old ones would add a second owner.
func forEachTooOld(t *testing.T, test func(*testing.T, *lab.Cluster, releases.Release)) {
	for _, r := range releases.TooOld() {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			test(t, releasedCluster(t, r, lab.ClusterOptions{ExtraGroupKeys: "on_quorum_loss: hold"}), r)
		})
	}
}

// checkLevel checks that the cluster of an old node still has the format version of its release.
func checkLevel(t *testing.T, n *lab.Node, r releases.Release) {
	t.Helper()
	if got := fullStatus(t, n).FormatVersion; got != r.Level {
		t.Errorf("%s, which runs %s, reports the format version %d, want %d as before", n.Name, r.Commit, got, r.Level)
	}
}

// TestUpgradeRefusedBesideOldMembers attempts a rolling upgrade, first of the owner and then of a
// second node. Both must exit, the old nodes must keep serving, and the rollback must work.
func TestUpgradeRefusedBesideOldMembers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachTooOld(t, func(t *testing.T, c *lab.Cluster, r releases.Release) {
		old, current := c.Nodes[0].Binary, c.Options().Binary
		first := ownerOf(t, c)
		rest := c.Without(first)
		stopNodes(t, first)
		waitHealthy(t, rest)
		owner := ownerOf(t, rest)
		second := rest.OtherNode(owner)

		from := lab.Now()
		expectExit(t, first, current, memberTooOld...)
		waitHealthy(t, rest)
		stopNodes(t, second)
		expectExit(t, second, current, memberTooOld...)
		time.Sleep(maxStall + lab.LongLease) // the last old node has no quorum, and its lease expires
		v := must.Get(c.Judge(from, lab.Now()))(t)
		if bound := maxStall + v.ProbeGap; v.Outage > bound {
			t.Errorf("while two upgraded nodes exited, the VIP on %s was down for %v, want at most %v",
				owner.Name, v.Outage, bound)
		}

		startWith(t, first, old)
		startWith(t, second, old)
		waitHealthy(t, c)
		checkLevel(t, owner, r)
	})
}

// TestUpgradeWithAllNodesStopped stops all nodes, and starts two of them with this version. They must
// serve with the stored data. The previous owner returns late with the old release, and must exit.
func TestUpgradeWithAllNodesStopped(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachTooOld(t, func(t *testing.T, c *lab.Cluster, _ releases.Release) {
		old, current := c.Nodes[0].Binary, c.Options().Binary
		heir, drained, late := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		editConfig(t, heir, "vips:\n", "vips:\n  db: {addresses: [10.0.0.201/24], interface: eth0}\n")
		must.Get(lab.RunCLI(t.Context(), old, "apply", heir.Config, "--socket", heir.Socket))(t)
		must.Do(t, c.Move(t.Context(), heir, late))
		mustCLI(t, c, heir, "drain", drained.Name)
		waitHealthy(t, c)
		before := storedStateOf(t, heir)
		stopNodes(t, c.Nodes...) // late is the last, and has nobody to hand the VIP over to

		startWith(t, heir, current)
		startWith(t, drained, current)
		waitHealthy(t, c.Without(late))
		waitForLevel(t, c, fsm.Level)
		if d := cmp.Diff(before, storedStateOf(t, heir)); d != "" {
			t.Errorf("the upgrade of two nodes changed the stored state (-want +got):\n%s", d)
		}

		expectExit(t, late, old, dataTooNew)
		// The peers quote the node's own report, or conclude from gossip that it is too old.
		waitUntil(t, "quorate status says why the old node does not run", eventually.Slack, func() bool {
			return containsAll(cliOutput(t, c, heir, "status"), "node "+late.Name, "format version")
		})
		waitHealthy(t, c.Without(late))
		waitUntil(t, "the peers no longer assume that the stopped node is too old", eventually.Slack, func() bool {
			return !strings.Contains(strings.Join(status(t, heir).Problems, "\n"), "too old")
		})
		startWith(t, late, current)
		waitUntilFaultTolerant(t, c)
		if problems := status(t, heir).Problems; len(problems) > 0 {
			t.Errorf("after the last node was upgraded, %s reports the problems %q, want none", heir.Name, problems)
		}
		if d := cmp.Diff(before, storedStateOf(t, late)); d != "" {
			t.Errorf("the stored state on the node that was upgraded last differs (-want +got):\n%s", d)
		}
	})
}

// TestUpgradeRefusesNewcomers starts an empty host of this version beside an old cluster, which must not
// get a member that exits. After the upgrade, an empty host of the old release must learn why it cannot join.
func TestUpgradeRefusesNewcomers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachTooOld(t, func(t *testing.T, c *lab.Cluster, _ releases.Release) {
		old, current := c.Nodes[0].Binary, c.Options().Binary
		newcomer := c.OtherNode(ownerOf(t, c))
		rest := c.Without(newcomer)
		first := rest.Nodes[0]
		stopNodes(t, newcomer)
		waitHealthy(t, rest)
		must.Get(lab.RunCLI(t.Context(), old, "remove", newcomer.Name, "--force", "--socket", first.Socket))(t)
		checkRefused := func(version string) {
			t.Helper()
			if members := storedStateOf(t, first).Members; len(members) != len(rest.Nodes) {
				t.Errorf("after a host of the %s release has tried to join, the members are %+v, want only the %d others",
					version, members, len(rest.Nodes))
			}
		}

		must.Do(t, os.RemoveAll(newcomer.Data))
		expectExit(t, newcomer, current, memberTooOld...)
		checkRefused("new")

		stopNodes(t, rest.Nodes...)
		for _, n := range rest.Nodes {
			startWith(t, n, current)
		}
		waitHealthy(t, rest)
		waitForLevel(t, rest, fsm.Level)
		must.Do(t, os.RemoveAll(newcomer.Data))
		startWith(t, newcomer, old)
		waitForLog(t, newcomer, eventually.Slack, "too old for this cluster")
		checkRefused("old")
	})
}

// TestUpgradeThroughLastRelease takes two nodes to a release that supports fsm.MinLevel, while the third
// stays down. That release waits for it, so the first follower with this version must raise the level.
func TestUpgradeThroughLastRelease(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	r := releases.TooOldWithWitness
	c := releasedCluster(t, r, lab.ClusterOptions{})
	dead := c.OtherNode(ownerOf(t, c))
	rest := c.Without(dead)
	stopNodes(t, dead)
	for _, n := range rest.Nodes {
		stopNodes(t, n)
		startWith(t, n, buildRelease(t, "2c249059"))
		waitHealthy(t, rest)
	}
	leader := rest.Node(fullStatus(t, rest.Nodes[0]).Leader)
	checkLevel(t, leader, r)

	follower := rest.OtherNode(leader)
	stopNodes(t, follower)
	startWith(t, follower, c.Options().Binary)
	waitForLevel(t, rest, fsm.MinLevel)
	waitHealthy(t, rest)
}

// A storedState is the part of the status that an upgrade must not change.
type storedState struct {
	ClusterID string `json:"cluster_id"`
	Revision  uint64
	VIPs      []struct{ Name string }
	Members   []struct {
		Name, Instance string
		Drained        bool
	}
}

func storedStateOf(t *testing.T, n *lab.Node) (s storedState) {
	t.Helper()
	getStatus(t, n, &s)
	return s
}

// oldPair starts two hosts and a shared witness of releases.TooOldWithWitness. It also returns the
// instance ID of the witness.
func oldPair(t *testing.T) (pair *lab.Cluster, w *lab.Witness, witnessID string) {
	t.Helper()
	r := releases.TooOldWithWitness
	old := buildRelease(t, r.Commit)
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes})
	w = startSharedWitness(t, c, old)
	pair = c.Without(c.Nodes[2])
	for _, n := range pair.Nodes {
		startWith(t, n, old)
	}
	witnessID = waitForThreeVotes(t, pair.Nodes...)
	waitForLevel(t, pair, r.Level)
	return pair, w, witnessID
}

// upgradeWitness restarts the witness with this version.
func upgradeWitness(t *testing.T, pair *lab.Cluster, w *lab.Witness) {
	t.Helper()
	must.Do(t, w.Process().Stop(20*time.Second))
	w.Program = []string{pair.Options().Binary}
	must.Do(t, w.Start())
}

// checkPairUpgraded waits until the pair has the current format version and three votes.
func checkPairUpgraded(t *testing.T, pair *lab.Cluster, w *lab.Witness, witnessID string) {
	t.Helper()
	if id := waitForThreeVotes(t, pair.Nodes...); id != witnessID {
		t.Errorf("after the upgrade, the witness has the instance ID %s, want %s as before", id, witnessID)
	}
	waitForLevel(t, pair, fsm.Level)
	checkNoPanic(t, w.Process())
}

// TestUpgradeWitnessBeforeOldHosts checks that an upgraded witness votes for old hosts, because it
// cannot tell when the hosts of each of its clusters are upgraded.
func TestUpgradeWitnessBeforeOldHosts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	pair, w, witnessID := oldPair(t)
	current := pair.Options().Binary
	upgradeWitness(t, pair, w)
	waitForThreeVotes(t, pair.Nodes...)

	failed := pair.Node(groupOf(t, pair.Nodes[0]).Owner)
	survivor := pair.OtherNode(failed)
	must.Do(t, failed.Process().Kill())
	waitUntilServing(t, survivor)
	expectExit(t, failed, current, memberTooOld...)
	waitUntilServing(t, survivor)
	checkLevel(t, survivor, releases.TooOldWithWitness)

	stopNodes(t, survivor)
	startWith(t, survivor, current)
	waitUntilServing(t, survivor)
	startWith(t, failed, current)
	checkPairUpgraded(t, pair, w, witnessID)
}

// TestUpgradeHostsBeforeOldWitness checks that upgraded hosts exit until the witness is upgraded too.
func TestUpgradeHostsBeforeOldWitness(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	pair, w, witnessID := oldPair(t)
	stopNodes(t, pair.Nodes...)
	for _, n := range pair.Nodes {
		expectExit(t, n, pair.Options().Binary, memberTooOld...)
	}
	upgradeWitness(t, pair, w)
	for _, n := range pair.Nodes {
		must.Do(t, n.Start())
	}
	checkPairUpgraded(t, pair, w, witnessID)
}

// TestUpgradeWhileOldWitnessIsDown lets an old witness return after the raise. It runs and reports itself
// ready, but cannot read the log, so the status must not promise a failover.
func TestUpgradeWhileOldWitnessIsDown(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	pair, w, witnessID := oldPair(t)
	stopNodes(t, pair.Nodes...)
	must.Do(t, w.Process().Stop(20*time.Second))
	for _, n := range pair.Nodes {
		startWith(t, n, pair.Options().Binary)
	}
	waitHealthy(t, pair)
	waitForLevel(t, pair, fsm.Level)
	must.Do(t, w.Start())
	host := pair.Nodes[0]
	waitForProblem(t, host, eventually.Slack, "the witness", "too old")
	expectCLI(t, pair, host, 1, []string{"no fault tolerance", "upgrade the witness"}, "status", "--wait", "15s")
	s := fullStatus(t, host)
	if got := memberNamed(s, "witness").UnableCode; got != nodestatus.CodeWitnessOutdated {
		t.Errorf("the old witness has the unable_code %q, want %q", got, nodestatus.CodeWitnessOutdated)
	}
	if got := s.VIPs[0].Forecast.IfFails.Code; got != nodestatus.CodeQuorumLost {
		t.Errorf("with the old witness, the forecast for a failure of the owner has the code %q, want %q",
			got, nodestatus.CodeQuorumLost)
	}

	upgradeWitness(t, pair, w)
	checkPairUpgraded(t, pair, w, witnessID)
}
