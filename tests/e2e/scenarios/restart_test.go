package scenarios

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

var restartRounds = flag.Int("restart-rounds", 1, "how often TestEdgeRestart kills and starts each kind of owner")

// TestEdgeRestart kills owners with SIGKILL and restarts them immediately. An owner that returns
// within its lease must keep its VIPs, with no visible outage and no move.
func TestEdgeRestart(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const lease = 2 * lab.LongLease // on a busy machine, a daemon can take several seconds to start
	c := formedCluster(t, lab.ClusterOptions{IPv6: true, Lease: lease, AdvertInterval: lease})
	for _, leads := range []bool{false, true} {
		for range *restartRounds {
			must.Do(t, c.ArrangeOwner(t.Context(), leads))
			restartOwner(t, c, lease)
		}
	}
	stopOwner(t, c, lease)
	waitOnlyOwnerHasVIPs(t, c)
}

// stopOwner stops the owner gracefully and starts it again. The daemon must exit as soon as it has
// released its VIPs, and the next owner must not wait for the lease to expire.
func stopOwner(t *testing.T, c *lab.Cluster, lease time.Duration) {
	t.Helper()
	owner := ownerOf(t, c)
	from := lab.Now()
	must.Do(t, owner.Process().Stop(lease+20*time.Second))
	took := lab.Now().Sub(from)
	waitHealthy(t, c.Without(owner))
	if v := must.Get(c.Judge(from, lab.Now()))(t); max(took, v.Outage) >= lease {
		t.Errorf("a clean stop of the owner took %v and caused an outage of %v, want both below the lease of %v",
			took, v.Outage, lease)
	}
	must.Do(t, owner.Start())
	waitHealthy(t, c)
}

// restartOwner kills the owner, starts it again and watches for two leases.
func restartOwner(t *testing.T, c *lab.Cluster, lease time.Duration) {
	t.Helper()
	owner := ownerOf(t, c)
	epoch := groupOf(t, owner).Epoch
	from := lab.Now()
	const adoptedLog = "adopted addresses from previous run"
	before := strings.Count(readLog(t, owner.Process()), adoptedLog)
	must.Do(t, owner.Process().Kill())
	must.Do(t, owner.Start())
	kept := false
	waitUntil(t, owner.Name+" has adopted its VIPs or is ready without them", lease, func() bool {
		// The daemon logs the adoption before it is ready, so the status must be read first.
		s, err := owner.APIStatus(t.Context())
		kept = strings.Count(readLog(t, owner.Process()), adoptedLog) > before
		return kept || err == nil && s.Ready
	})
	took := lab.Now().Sub(from)
	if !kept {
		t.Errorf("%s was ready %v after the kill without adopting its VIPs, want it to adopt them",
			owner.Name, took.Round(time.Millisecond))
		return
	}
	waitUntil(t, "the restarted owner is active after its old lease has expired", 2*lease, func() bool {
		return lab.Now() > from.Add(lease) && groupOf(t, owner).State == "active"
	})
	must.Do(t, c.WaitHealthy(t.Context(), eventually.Slack))
	v := must.Get(c.Judge(from.Add(-20*lab.DefaultPeriod), lab.Now()))(t)
	t.Logf("the VIPs were adopted %v after the kill; the client's outage was %v",
		took.Round(time.Millisecond), v.ClientOutage.Round(time.Millisecond))
	for _, p := range outsideProbes(c) {
		tr := p.Trace()
		// The replies to the last requests may still be on their way.
		for _, lost := range lostRequests(tr, v.From, v.To.Add(-c.Options().StablePeriod)) {
			if lost.Length() > 2*lab.DefaultPeriod {
				t.Errorf("requests for %s got no reply for %v during the restart, want no outage",
					tr.Target, lost.Length())
			}
		}
	}
	if now := groupOf(t, owner); !slices.Equal(v.Owners, []string{owner.Host.Name}) || now.Epoch != epoch {
		t.Errorf("after the restart, the probe saw owners %v and the owner is %s in epoch %d, want only %s in epoch %d",
			v.Owners, now.Owner, now.Epoch, owner.Name, epoch)
	}
}
