package scenarios

import (
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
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
	present := order(t, c, n1, 0, nil, "history", "1", "--socket", n1.Socket)
	web, _ := status(t, n1).Group()

	must.Do(t, run("ip", "-n", n3.Host.Namespace(), "link", "add", "extra", "type", "veth", "peer", "name", "extra-end"))
	write(strings.Replace(present, "api:\n", "api:\n    track_interfaces: [extra]\n", 1))
	line := strings.Count(present[:strings.Index(present, "api:\n")], "\n") + 2
	where := ": " + file + ":" + strconv.Itoa(line) + ":24: vips.api.track_interfaces[extra]" // each refusal names the host and the line
	out := order(t, c, n1, 1, []string{"nothing was changed", n1.Name + where, n2.Name + where}, "apply", file,
		"--socket", n1.Socket)
	if strings.Contains(out, n3.Name+": ") {
		t.Errorf("%s has the device, and is said to miss it:\n%s", n3.Name, out)
	}

	from := lab.Now()
	write(strings.Replace(present, "10.0.0.201/24", "10.0.0.202/24", 1))
	order(t, c, n2, 0, []string{"api: 10.0.0.201/24 removed, 10.0.0.202/24 added", "would create revision 2"}, "diff",
		file, "--socket", n2.Socket)
	order(t, c, n2, 0, []string{"revision 1 → 2"}, "apply", file, "--socket", n2.Socket)
	order(t, c, n1, 0, []string{"no changes"}, "apply", file, "--socket", n1.Socket)
	order(t, c, n3, 1, []string{"at revision 2, applied by root@" + n2.Name, "based on revision 1"}, "apply", "--seen",
		"1", file, "--socket", n3.Socket)
	until(t, "the new address is held", 10*time.Second, func() bool {
		return somebodyHolds(t, c, netip.MustParseAddr("10.0.0.202"))
	})
	order(t, c, n3, 0, []string{"revision 2 → 3"}, "rollback", "1", "--socket", n3.Socket)
	until(t, "the old address is held again", 10*time.Second, func() bool {
		return somebodyHolds(t, c, netip.MustParseAddr("10.0.0.201")) &&
			!somebodyHolds(t, c, netip.MustParseAddr("10.0.0.202"))
	})
	order(t, c, n1, 0, []string{"root@" + n2.Name, "root@" + n3.Name + " (rollback to 1)"}, "history", "--socket",
		n1.Socket)
	if got, _ := status(t, n1).Group(); got.Owner != web.Owner || got.Epoch != web.Epoch {
		t.Errorf("web was %+v and is %+v, and no document changed it", web, got)
	}
	v := must.Get(c.Judge(from, lab.Now()))(t)
	if len(v.Owners) != 1 || v.Outage > hiccup {
		t.Errorf("web: answered by %v, longest outage %v, while documents were applied that leave it alone",
			v.Owners, v.Outage)
	}
}

func somebodyHolds(t *testing.T, c *lab.Cluster, ip netip.Addr) bool {
	t.Helper()
	for _, n := range c.Nodes {
		if holds(t, n, ip) {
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
	order(t, c, other, 1, []string{owner.Name + " is running and owns " + lab.Group, "quorate drain"}, "remove", owner.Name,
		"--socket", other.Socket)
	order(t, c, owner, 0, []string{owner.Name + " is drained; moved " + lab.Group}, "drain", "--socket", owner.Socket)
	order(t, c, other, 1, []string{"is drained"}, "move", lab.Group, owner.Name, "--socket", other.Socket)
	must.Do(t, owner.Process().Stop(20*time.Second))
	must.Do(t, owner.Start())
	healthy(t, c)
	order(t, c, owner, 0, []string{"this node, drained"}, "members", "--socket", owner.Socket)
	for _, n := range c.Without(owner).Nodes {
		order(t, c, other, 0, []string{n.Name + " is drained"}, "drain", n.Name, "--socket", other.Socket, "--timeout",
			"30s")
		if ownerOf(t, c) == owner {
			t.Fatalf("%s is drained and owns %s", owner.Name, lab.Group)
		}
		order(t, c, other, 0, nil, "undrain", n.Name, "--socket", other.Socket)
	}
	order(t, c, other, 0, nil, "undrain", owner.Name, "--socket", other.Socket)
	order(t, c, other, 0, []string{lab.Group + ":"}, "move", lab.Group, owner.Name, "--socket", other.Socket)
}
