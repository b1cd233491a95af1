package lab

import (
	"slices"
	"testing"
)

// The checks in this file run when a test ends, and cover everything that the probes have recorded.
// A step that is repeated or abandoned therefore cannot hide two owners.

// ForbidTwoOwners makes the test fail when it ends if p has ever seen two owners. The probes of a
// Cluster do not need this call; see [NewForTest].
func ForbidTwoOwners(t testing.TB, p *Probe) {
	t.Helper()
	t.Cleanup(func() { checkOneOwner(t, []*Probe{p}, func(Reply) bool { return false }) })
}

// addCluster registers c for checkClusters.
func (l *Lab) addCluster(c *Cluster) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clusters = append(l.clusters, c)
}

// checkClusters fails the test if two nodes of a cluster have ever served a VIP at once. It ignores
// other hosts, because VRRP allows a short overlap with an external router.
func (l *Lab) checkClusters(t testing.TB) {
	t.Helper()
	l.mu.Lock()
	clusters := l.clusters
	l.mu.Unlock()
	for _, c := range clusters {
		isExternal := func(r Reply) bool { return !c.nodeNames[r.Host] }
		checkOneOwner(t, c.Probes4, isExternal)
		checkOneOwner(t, c.Probes6, isExternal)
	}
}

// checkOneOwner fails the test if the probes of one VIP have seen two owners, or have failed.
func checkOneOwner(t testing.TB, probes []*Probe, ignore func(Reply) bool) {
	t.Helper()
	var traces []Trace
	for _, p := range probes {
		trace := p.Trace()
		trace.Replies = slices.DeleteFunc(trace.Replies, ignore)
		traces = append(traces, trace)
		if err := p.Err(); err != nil {
			t.Errorf("the probe for %s has failed, so it may have missed two owners: %v", p.Target(), err)
		}
	}
	if spans := Overlaps(traces); len(spans) > 0 {
		t.Errorf("%s had two owners for %v (at %v), want never", traces[0].Target, TotalLength(spans), spans)
	}
}
