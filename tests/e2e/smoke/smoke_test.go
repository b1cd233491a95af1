package smoke

import (
	"context"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// advertInterval makes keepalived wait for 18 s, which outlasts a failover on a busy machine.
const advertInterval = 5 * time.Second

// TestCluster injects each fault into the owner of an IPv4 and an IPv6 VIP. Another node must take
// over while the fault lasts, there must never be two owners, and keepalived must stay a Backup.
//
// The test runs alongside the compiler and other tests, so it uses a long lease and asserts no time
// limits.
func TestCluster(t *testing.T) {
	l := lab.NewForTest(t)
	if _, err := exec.LookPath("keepalived"); err != nil {
		t.Skip("needs keepalived (apt-get install keepalived)")
	}
	c := must.Get(lab.StartCluster(t.Context(), l, lab.ClusterOptions{
		Binary:         must.Get(testbin.Build(t.TempDir()))(t),
		Nice:           lab.PackagedNice,
		Lease:          lab.LongLease,
		AdvertInterval: advertInterval,
		IPv6:           true,
		Keepalived:     true,
		InsideProbe:    true,
		ProbeInterval:  4 * lab.DefaultPeriod,
		ClientInterval: 10 * lab.DefaultPeriod,
		StablePeriod:   500 * time.Millisecond,
	}))(t)
	// By then keepalived would have taken over if it had received no adverts.
	keepalivedTimeout := time.After(4 * advertInterval)
	t.Run("subnets", func(t *testing.T) { awaitSubnets(t, c) })
	for _, name := range []string{"kill", "partition", "move"} {
		if !t.Run(name, func(t *testing.T) { runFault(t, c, name) }) {
			break
		}
	}
	<-keepalivedTimeout
	verdict := must.Get(c.Judge(0, lab.Now()))(t)
	if verdict.TwoOwners != 0 {
		t.Errorf("the VIP had two owners for %v (at %v), want never", verdict.TwoOwners, verdict.Overlaps)
	}
	if verdict.KeepalivedActive {
		t.Error("the external keepalived became active, want it to stay in the Backup state")
	}
}

// awaitSubnets waits until one node reports the LAN's subnet for every node, as the Kubernetes
// controller requires.
func awaitSubnets(t *testing.T, c *lab.Cluster) {
	client := api.NewClient(c.Nodes[0].Socket, "")
	isOnLAN := func(n api.NodeSubnets) bool { return slices.Contains(n.Interfaces["eth0"], lab.VIP4.Masked()) }
	eventually.True(t, "every node reports its subnet", lab.LongLease, func() bool {
		nodes := must.Get(client.Subnets(t.Context()))(t)
		return len(slicesx.Filter(nodes, isOnLAN)) == len(c.Nodes)
	})
}

// runFault injects the named fault, and undoes it once another host replies in both address
// families.
func runFault(t *testing.T, c *lab.Cluster, name string) {
	fault, ok := lab.FaultByName(name)
	if !ok {
		t.Fatalf("FaultByName(%q) found no fault", name)
	}
	fault.Duration = 0
	fault.During = func(_ context.Context, inj *lab.Injection) error {
		for _, probe := range []*lab.Probe{c.Probes4[0], c.Probes6[0]} {
			eventually.True(t, "a host other than "+inj.Node.Name+" replies for the VIP", lab.LongLease, func() bool {
				now := lab.Now()
				replies := probe.TraceBetween(now.Add(-time.Second), now).Replies
				return len(replies) > 0 && replies[len(replies)-1].Host != inj.Node.Name
			})
		}
		return nil
	}
	result := must.Get(c.RunFault(t.Context(), fault))(t)
	t.Logf("the VIPs moved from %s to %s with an outage of %v", result.Owner, result.FinalOwner, result.Outage())
	if result.FinalOwner == result.Owner {
		t.Errorf("the VIPs returned to %s after the fault, want them to stay on the new owner", result.Owner)
	}
}
