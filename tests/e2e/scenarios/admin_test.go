package scenarios

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestAdminApplyConfig applies configurations. One that is invalid on any node, or is based on an
// older revision, must be rejected. A group that does not change must not be disturbed.
func TestAdminApplyConfig(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   "api:\n  addresses: [10.0.0.201/24]\n  interface: eth0\n",
	})
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	file := filepath.Join(t.TempDir(), "vips.yaml")
	write := func(text string) { must.Do(t, os.WriteFile(file, []byte(text), 0o600)) }
	current := expectCLI(t, c, n1, 0, nil, "history", "1")
	web, _ := status(t, n1).Group()

	must.Do(t, run("ip", "-n", n3.Host.Namespace(), "link", "add", "extra",
		"type", "veth", "peer", "name", "extra-end"))
	write(strings.Replace(current, "api:\n", "api:\n    track_interfaces: [extra]\n", 1))
	line := strings.Count(current[:strings.Index(current, "api:\n")], "\n") + 2
	// Each rejection names the host and the line.
	where := fmt.Sprintf(": %s:%d:24: vips.api.track_interfaces[extra]", file, line)
	out := expectCLI(t, c, n1, 1, []string{"nothing was changed", n1.Name + where, n2.Name + where}, "apply", file)
	if strings.Contains(out, n3.Name+": ") {
		t.Errorf("quorate apply reports an error for %s, want none because it has the interface:\n%s", n3.Name, out)
	}

	from := lab.Now()
	write(strings.Replace(current, "10.0.0.201/24", "10.0.0.202/24", 1))
	wantDiff := []string{"api: 10.0.0.201/24 removed, 10.0.0.202/24 added", "would create revision 2"}
	expectCLI(t, c, n2, 0, wantDiff, "diff", file)
	expectCLI(t, c, n2, 0, []string{"revision 1 → 2"}, "apply", file)
	expectCLI(t, c, n1, 0, []string{"no changes"}, "apply", file)
	expectCLI(t, c, n2, 0, []string{"undoes changes to vips.api.addresses"}, "diff", n2.Config)
	wantConflict := []string{"at revision 2, applied by root@" + n2.Name, "based on revision 1"}
	expectCLI(t, c, n3, 1, wantConflict, "apply", "--seen", "1", file)
	waitUntil(t, "a node has the VIP that was added", 10*time.Second, func() bool {
		return anyNodeHasAddress(t, c, netip.MustParseAddr("10.0.0.202"))
	})
	expectCLI(t, c, n3, 0, []string{"revision 2 → 3"}, "rollback", "1")
	waitUntil(t, "the rollback has replaced the new VIP with the old one", 10*time.Second, func() bool {
		return anyNodeHasAddress(t, c, netip.MustParseAddr("10.0.0.201")) &&
			!anyNodeHasAddress(t, c, netip.MustParseAddr("10.0.0.202"))
	})
	expectCLI(t, c, n1, 0, []string{"root@" + n2.Name, "root@" + n3.Name + " (rollback to 1)"}, "history")
	if got, _ := status(t, n1).Group(); got.Owner != web.Owner || got.Epoch != web.Epoch {
		t.Errorf("after changes to another group, web has owner %s in epoch %d, want %s in epoch %d as before",
			got.Owner, got.Epoch, web.Owner, web.Epoch)
	}
	v := must.Get(c.Judge(from, lab.Now()))(t)
	if len(v.Owners) != 1 || v.Outage > maxStall {
		t.Errorf("during changes to another group, web had owners %v and an outage of %v, want one owner and at most %v",
			v.Owners, v.Outage, maxStall)
	}
}

func anyNodeHasAddress(t *testing.T, c *lab.Cluster, ip netip.Addr) bool {
	t.Helper()
	for _, n := range c.Nodes {
		if hasAddress(t, n, ip) {
			return true
		}
	}
	return false
}

// TestAdminDrain checks that a drained node owns no groups, even after a restart, and that a node
// cannot be removed while it is needed or serves a group.
func TestAdminDrain(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{})
	owner := ownerOf(t, c)
	other := c.OtherNode(owner)
	wantRefusal := []string{owner.Name + " is running and owns " + lab.Group, "quorate drain"}
	expectCLI(t, c, other, 1, wantRefusal, "remove", owner.Name)
	expectCLI(t, c, owner, 0, []string{owner.Name + " is drained; moved " + lab.Group}, "drain")
	expectCLI(t, c, other, 1, []string{"is drained"}, "move", lab.Group, owner.Name)
	must.Do(t, owner.Process().Stop(20*time.Second))
	must.Do(t, owner.Start())
	waitHealthy(t, c)
	expectCLI(t, c, owner, 0, []string{"this node, drained"}, "members")
	for _, n := range c.Without(owner).Nodes {
		expectCLI(t, c, other, 0, []string{n.Name + " is drained"}, "drain", n.Name, "--timeout", "30s")
		if ownerOf(t, c) == owner {
			t.Fatalf("the drained node %s owns %s, want another owner", owner.Name, lab.Group)
		}
		expectCLI(t, c, other, 0, nil, "undrain", n.Name)
		waitBetweenHandovers(c)
	}
	expectCLI(t, c, other, 0, nil, "undrain", owner.Name)
	expectCLI(t, c, other, 0, []string{lab.Group + ":"}, "move", lab.Group, owner.Name)
}
