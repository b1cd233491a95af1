package scenarios

import (
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestOtherNamespace kills an owner and immediately restarts it in another network namespace, with
// the same data directory and node address. The first namespace keeps serving the VIP until the
// lease expires. The new process cannot prevent that, so it must wait like any other node.
func TestOtherNamespace(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const lease = 10 * time.Second // longer than a daemon takes to start on a busy machine
	c := formedCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, Lease: lease, AdvertInterval: 6 * time.Second})
	spare := must.Get(c.Lab.AddHost("spare", 9))(t)
	must.Do(t, c.ArrangeOwner(t.Context(), false))
	owner := ownerOf(t, c)
	from := lab.Now()
	own := owner.Host.IPv4.String() + "/24"
	must.Do(t, owner.Process().Kill())
	for _, step := range [][]string{
		// Keeps the VIP when the node address is deleted.
		{"netns", "exec", owner.Host.Namespace(), "sysctl", "-qw", "net.ipv4.conf.all.promote_secondaries=1"},
		{"-n", owner.Host.Namespace(), "addr", "del", own, "dev", "eth0"},
		{"-n", spare.Namespace(), "addr", "add", own, "dev", "eth0"},
	} {
		must.Do(t, run("ip", step...))
	}
	for _, n := range c.Nodes {
		must.Do(t, run("ip", "-n", n.Host.Namespace(), "neigh", "flush", "all")) // as after an announcement
	}
	if _, there, err := owner.Host.LookupAddress(lab.VIP4.Addr()); err != nil || !there {
		t.Fatalf("in the first namespace, LookupAddress(VIP) = %t, %v, want the killed daemon's VIP to remain",
			there, err)
	}
	left := owner.Host
	owner.Host = spare
	must.Do(t, owner.Start())
	waitHealthy(t, c)
	waitUntil(t, "the lease of the first process has expired", 2*lease, func() bool {
		return lab.Now() > from.Add(2*lease)
	})
	v := must.Get(c.Judge(from, lab.Now()))(t)
	t.Logf("owners %v, client outage %v", v.Owners, v.ClientOutage.Round(time.Millisecond))
	if v.TwoOwners != 0 {
		t.Errorf("after the restart in another namespace, the VIP had two owners for %v, want never", v.TwoOwners)
	}
	if len(v.Owners) == 0 || v.Owners[0] != left.Name {
		t.Errorf("the owners after the kill were %v, want %s first; otherwise the test proves nothing",
			v.Owners, left.Name)
	}
}
