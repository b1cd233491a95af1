package readme

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// addSecondGroup changes the cluster configuration on n1, so that a test can tell whether a
// snapshot took effect.
const addSecondGroup = "echo 'vips: {web: {addresses: [10.0.0.200/24]}, db: {addresses: [10.0.0.201/24]}}' | quorate apply -"

// Steps that occur in several procedures.
const (
	curlVIP  = "n3# curl -s http://10.0.0.200/"
	moveToN2 = "n1# quorate move web n2"
	waitOnN1 = "n1# quorate status --wait 2m"
)

// Sets of owners.
var (
	onlyN1 = []string{"n1"}
	onlyN2 = []string{"n2"}
	notN1  = []string{"n2", "n3"}
	notN2  = []string{"n1", "n3"}
	notN3  = []string{"n1", "n2"}
)

func hasGroups(n int) func(nodestatus.Status) bool {
	return func(st nodestatus.Status) bool { return len(st.VIPs) == n }
}

// TestTutorialAndOperations follows the tutorial, and then the routine procedures on the resulting
// cluster.
func TestTutorialAndOperations(t *testing.T) {
	s := newSite(t, 3)
	followTutorial(t, s)
	s.run(t, "all", "systemctl enable haproxy") // as its package does, but not the image
	s.rebootOwner(t, s.startClient(t))
	followMaintenance(t, s)

	s.follow(t, "disaster-recovery.md", "Back up the cluster configuration")
	s.run(t, "n1", addSecondGroup)
	s.waitStatus(t, "the second group is added", hasGroups(2))
	s.follow(t, "disaster-recovery.md", "Restore a snapshot", promise{step: "n1# quorate status", owners: allHosts})
	s.waitStatus(t, "the restore removes the second group", hasGroups(1))

	s.follow(t, "security.md", "Rotate the cluster key", promise{step: "n1# quorate keys rotate", owners: allHosts})
	s.waitHealthy(t, 3)
	s.run(t, "n3", "curl -sf -m 2 http://10.0.0.200/")
}

func followTutorial(t *testing.T, s *site) {
	t.Helper()
	s.follow(t, "tutorial.md", "1. Set up HAProxy")
	s.follow(t, "tutorial.md", "2. Create the cluster", promise{step: curlVIP, owners: allHosts, example: "n1"})
	for _, h := range s.hosts {
		h.checkLongLease(t)
	}
	s.follow(t, "tutorial.md", "3. Add a health check and a hook", promise{
		step:   "all# systemctl reload quorate",
		owners: allHosts,
	})
	if s.waitOwner(t) == "n2" { // the next command would fail, as the tutorial says
		s.makeOwner(t, "n1")
	}
	reset := func() {
		s.run(t, "n2", "systemctl start haproxy")
		s.makeOwner(t, "n1")
	}
	const tailLog = "n2# tail -n 1 /var/log/vip-changes.log"
	s.followRepeatable(t, "tutorial.md", "4. Test a service failure", skipFirstCall(reset),
		promise{step: moveToN2, owners: onlyN2},
		promise{step: curlVIP, owners: onlyN2},
		promise{step: curlVIP, owners: notN2, example: "n1"},
		promise{step: "n1# quorate events --group web", owners: notN2, example: "n1"},
		promise{step: tailLog, owners: notN2},
		promise{step: tailLog, owners: notN2}) // no failback after HAProxy has recovered
	s.followRepeatable(t, "tutorial.md", "5. Test a crash", skipFirstCall(reset),
		promise{step: moveToN2, owners: onlyN2},
		promise{step: "n1# quorate try --kill web --yes", owners: onlyN2},
		promise{step: waitOnN1, owners: onlyN2})
	s.waitHealthy(t, 3)
}

// skipFirstCall wraps the reset of a section that must follow the previous section without a pause.
func skipFirstCall(reset func()) func() {
	called := false
	return func() {
		if called {
			reset()
		}
		called = true
	}
}

func followMaintenance(t *testing.T, s *site) {
	t.Helper()
	reset := func() {
		s.unban(t, "n1")
		s.run(t, "n1", "quorate undrain n1")
		s.makeOwner(t, "n1")
	}
	s.followRepeatable(t, "maintenance.md", "Drain a node", reset,
		promise{step: "n1# quorate drain n1", owners: notN1, bans: "n1"},
		promise{step: "n1# systemctl restart quorate", owners: notN1},
		promise{step: waitOnN1, owners: notN1},
		promise{step: "n1# quorate undrain n1", unbans: "n1", owners: notN1}) // no failback
	s.followRepeatable(t, "maintenance.md", "Move a VIP manually", reset, promise{step: moveToN2, owners: onlyN2})
	s.waitHealthy(t, 3)

	restart := func() {
		s.run(t, "all", "systemctl start quorate")
		reset()
	}
	s.followRepeatable(t, "maintenance.md", "Shut down the whole cluster", restart,
		promise{step: "n3# systemctl stop quorate", owners: onlyN1},
		promise{step: "n1# systemctl stop quorate", bans: "n1"})
	s.follow(t, "maintenance.md", "Start the whole cluster",
		promise{step: "all# systemctl start quorate", unbans: "n1"},
		promise{step: waitOnN1, owners: allHosts})
	s.waitHealthy(t, 3)
}

// TestNodeProcedures replaces, adds and removes a node. The hosts drop all traffic except that
// which the manual's nftables rules allow.
func TestNodeProcedures(t *testing.T) {
	s := newSite(t, 4)
	rules := regexp.MustCompile(`(?m)^nft .*$`).FindAllString(readSection(t, "install.md", "Firewall ports"), -1)
	for name := range s.hosts {
		s.run(t, name, "nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; policy drop; }; "+
			"add rule inet filter input ct state established,related accept; add rule inet filter input iif lo accept'")
		for _, rule := range rules {
			s.run(t, name, rule)
		}
	}
	s.install(t)
	s.formCluster(t)
	s.makeOwner(t, "n3")
	s.destroy(t, "n3")
	s.follow(t, "nodes.md", "Replace a node",
		promise{step: "n1# quorate status", owners: notN3},
		promise{step: "n1# quorate remove n3", owners: notN3},
		promise{step: "n3# quorate init --join -", unbans: "n3"})
	s.waitHealthy(t, 3)
	s.makeOwner(t, "n3") // the replacement can serve
	s.follow(t, "nodes.md", "Add a node")
	s.waitHealthy(t, 4)
	s.makeOwner(t, "n4") // so can the new node, and draining it must move the VIP
	s.follow(t, "nodes.md", "Remove a node",
		promise{step: "n1# quorate drain n4", owners: allHosts, bans: "n4"},
		promise{step: "n1# quorate remove n4", owners: allHosts},
		promise{step: waitOnN1, owners: allHosts})
	s.waitHealthy(t, 3)
}

// TestDisasterRecovery recovers from the loss of two nodes, and then from the loss of all three.
func TestDisasterRecovery(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.formCluster(t)
	s.destroy(t, "n2")
	s.destroy(t, "n3")
	s.waitStatus(t, "the quorum is lost", func(st nodestatus.Status) bool { return !st.Quorum })
	s.follow(t, recoveryPage, recoverySection,
		promise{step: "n1# systemctl stop quorate", bans: "n1"},
		promise{step: "n1# systemctl start quorate", unbans: "n1", owners: onlyN1},
		promise{step: "n2# quorate init --join -", unbans: "n2"},
		promise{step: "n3# quorate init --join -", unbans: "n3"},
		promise{step: waitOnN1, owners: allHosts})
	s.waitHealthy(t, 3)

	s.run(t, "n1", addSecondGroup)
	s.waitStatus(t, "the second group is added", hasGroups(2))
	s.follow(t, "disaster-recovery.md", "Back up the cluster configuration")
	for _, name := range allHosts {
		s.destroy(t, name)
	}
	s.follow(t, "disaster-recovery.md", "Rebuild the cluster from a backup",
		promise{step: "n1# quorate init --peers 10.0.0.2,10.0.0.3 --vip 10.0.0.200/24", unbans: "n1"},
		promise{step: "n2# quorate init --join -", unbans: "n2"},
		promise{step: "n3# quorate init --join -", unbans: "n3"},
		promise{step: waitOnN1, owners: allHosts},
		promise{step: "n1# quorate apply /var/backups/vips.yaml", owners: allHosts})
	s.waitStatus(t, "both groups are back", hasGroups(2))
	s.waitHealthy(t, 3)
}

// TestMoveCluster gives all hosts new addresses, and resumes the cluster.
func TestMoveCluster(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.formCluster(t)
	s.run(t, "n1", addSecondGroup)
	s.waitStatus(t, "the second group is added", hasGroups(2))
	s.run(t, "all", "systemctl stop quorate")
	for i, name := range allHosts {
		s.ban(name, "the change of its address")
		s.run(t, name, fmt.Sprintf("ip -4 address flush dev eth0 && ip address add 10.0.0.%d/24 dev eth0", 11+i))
	}
	s.run(t, "all", `sed -i -E 's/10\.0\.0\.([123])\b/10.0.0.1\1/g' `+configFile)
	s.followSteps(t, "the move to new IP addresses", movedClusterSteps(t),
		promise{step: "n1# systemctl start quorate", unbans: "n1", owners: onlyN1},
		promise{step: "n2# systemctl start quorate", unbans: "n2"},
		promise{step: "n3# systemctl start quorate", unbans: "n3"},
		promise{step: waitOnN1, owners: allHosts})
	s.waitStatus(t, "both groups are kept", hasGroups(2))
	s.waitHealthy(t, 3)
}
