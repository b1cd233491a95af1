package interop

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vrrpcompat"
)

// TestHungOwnerWithLongLease gives a cluster the lease that `quorate import` writes for adverts every second,
// and then stops all its daemons. The owner's fence must close before the backup router takes over.
func TestHungOwnerWithLongLease(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, k := range []peerKind{keepalivedKind, frrKind} {
		t.Run(k.String(), func(t *testing.T) {
			t.Parallel()
			runWithRetries(t, func(t *testing.T) *network { return hangOwner(t, k) })
		})
	}
}

func hangOwner(t *testing.T, k peerKind) *network {
	const lease = vrrpcompat.DownAdverts * intervalV2
	var rows []*row
	for i, version := range []int{2, 3} {
		r := &row{peer: k, mode: cluster, version: version, cells: map[scenario]result{}}
		r.virtual = newVirtualRouter(r, i)
		r.virtual.interval = intervalV2
		rows = append(rows, r)
	}
	n := assemble(t, k, cluster, rows, lease)
	for _, node := range n.quorate.nodes {
		text := must.Get(os.ReadFile(node.config))(t)
		must.Do(t, os.WriteFile(node.config, append(text, "renew: 250ms\n"...), 0o644))
	}
	must.Do(t, n.quorate.start(t.Context()))
	n.begin(takeoverToPeer)
	n.await(rows, n.quorateSide(), "quorate is Active after its start", lab.Now(), startLimit)
	n.configurePeer(rows, quoratePriority-1, nil)

	// The worst time for a hang is just before a regular advert is due.
	adverts := n.advertTimes(rows[0].virtual, n.quorateSide(), 0, lab.Now())
	if len(adverts) == 0 {
		return n // await has recorded the failure
	}
	pause(5*intervalV2 - lab.Now().Sub(adverts[0])%intervalV2 - 50*time.Millisecond)
	n.checkQuorateActive(lab.Now().Add(-2 * intervalV2))
	hungAt := lab.Now()
	for _, node := range n.quorate.nodes {
		must.Do(t, node.proc.Freeze())
	}
	n.await(rows, n.peerSide(), "the peer takes over from the hung cluster", hungAt, maxDownTimer+timerSlack)
	for _, r := range rows {
		n.checkFenceClosedInTime(r, hungAt)
	}
	return n
}

// checkFenceClosedInTime fails the test if a node that hung at the given time served the VIP when a backup
// router of any priority could have timed out.
func (n *network) checkFenceClosedInTime(r *row, hungAt lab.Instant) {
	n.t.Helper()
	v := r.virtual
	lastAdvert := slices.Max(n.advertTimes(v, n.quorateSide(), 0, lab.Now()))
	timeout := lastAdvert.Add(vrrpcompat.DownAdverts * v.interval)
	if late := repliesByHost(n.quorateProbes(v.addresses[0].Addr(), timeout, lab.Now())); len(late) > 0 {
		n.failUnsafe(r, "replies later than three intervals after the last advert = %v, want none", late)
	}
	if overlap := longestOverlap(n.wire.probesBetween(v.addresses[0].Addr(), hungAt, lab.Now())); overlap > 0 {
		n.failUnsafe(r, "the hung owner and the peer served the VIP at once for %v, want never", overlap)
	}
}
