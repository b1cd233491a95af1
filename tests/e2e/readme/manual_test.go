package readme

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

const (
	// addSecondGroup changes the cluster configuration on n1, so that a test can tell whether a
	// snapshot took effect.
	addSecondGroup = "echo 'vips: {web: {addresses: [10.0.0.200/24]}, db: {addresses: [10.0.0.201/24]}}' | quorate apply -"
	// resetOwner makes n1 the owner. `quorate move` fails if it already is.
	resetOwner = "quorate status --wait 2m && quorate undrain n1 && (quorate move web n1 || quorate status | grep -q '^web  *n1 ')"
)

func hasGroups(n int) func(nodestatus.Status) bool {
	return func(st nodestatus.Status) bool { return len(st.VIPs) == n }
}

// TestTutorialAndOperations follows the tutorial, and then the routine procedures on the resulting
// cluster.
func TestTutorialAndOperations(t *testing.T) {
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip("SKIPPED: haproxy is not installed")
	}
	s := newSite(t, 3)
	reset := func() { s.run(t, "n1", resetOwner) }
	s.follow(t, "tutorial.md", "1. Set up HAProxy")
	s.follow(t, "tutorial.md", "2. Create the cluster")
	s.follow(t, "tutorial.md", "3. Add a health check and a hook")
	s.followRepeatable(t, "tutorial.md", "4. Test a service failure", func() {
		s.run(t, "n2", "systemctl start haproxy")
		reset()
	})
	s.followRepeatable(t, "tutorial.md", "5. Test a crash", reset)
	s.waitHealthy(t, 3)

	s.followRepeatable(t, "maintenance.md", "Drain a node", reset)
	s.followRepeatable(t, "maintenance.md", "Move a VIP manually", reset)
	s.waitHealthy(t, 3)

	s.follow(t, "backup.md", "Back up the cluster configuration")
	s.run(t, "n1", addSecondGroup)
	s.waitStatus(t, "the second group is added", hasGroups(2))
	s.follow(t, "backup.md", "Restore a snapshot")
	s.waitStatus(t, "the restore removes the second group", hasGroups(1))

	s.follow(t, "security.md", "Rotate the cluster key")
	s.follow(t, "upgrade.md", "Rolling upgrade")
	s.follow(t, "upgrade.md", "Downgrade")
	s.waitHealthy(t, 3)
	s.run(t, "n3", "curl -sf -m 2 http://10.0.0.200/")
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
	s.formCluster(t)
	s.destroy(t, "n3")
	s.follow(t, "nodes.md", "Replace a node")
	s.waitHealthy(t, 3)
	s.follow(t, "nodes.md", "Add a node")
	s.waitHealthy(t, 4)
	s.follow(t, "nodes.md", "Remove a node")
	s.waitHealthy(t, 3)
}

// TestDisasterRecovery recovers from the loss of two nodes, and then from the loss of all three.
func TestDisasterRecovery(t *testing.T) {
	s := newSite(t, 3)
	s.formCluster(t)
	s.destroy(t, "n2")
	s.destroy(t, "n3")
	s.waitStatus(t, "the quorum is lost", func(st nodestatus.Status) bool { return !st.Quorum })
	s.follow(t, "disaster-recovery.md", "Recover from the loss of a majority")
	s.waitHealthy(t, 3)

	s.run(t, "n1", addSecondGroup)
	s.waitStatus(t, "the second group is added", hasGroups(2))
	s.follow(t, "backup.md", "Back up the cluster configuration")
	for _, name := range allHosts {
		s.destroy(t, name)
	}
	s.follow(t, "disaster-recovery.md", "Rebuild the cluster from a backup")
	s.waitStatus(t, "both groups are back", hasGroups(2))
	s.waitHealthy(t, 3)
}
