package scenarios

import (
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/releases"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A backlogRun says which parts of a pair run the last release.
type backlogRun struct {
	name                string
	oldStale, oldLeader bool
	oldWitness          bool
	// The witness returns with the other version, and must read the backlog that it had stored.
	swapWitness bool
}

// TestBacklogAcrossVersions lets one host of a pair miss a committed entry, and return after the other host
// and the witness have failed. The stale host must serve with the witness, whichever of the three run the
// last release. No entry may be lost.
func TestBacklogAcrossVersions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, run := range []backlogRun{
		{name: "old witness", oldWitness: true},
		{name: "old leader", oldLeader: true},
		{name: "old stale host", oldStale: true},
		{name: "witness is upgraded", oldWitness: true, swapWitness: true},
		{name: "witness is downgraded", oldStale: true, swapWitness: true},
	} {
		t.Run(run.name, func(t *testing.T) {
			t.Parallel()
			run.run(t, buildRelease(t, releases.Last().Commit))
		})
	}
}

func (r backlogRun) run(t *testing.T, old string) {
	c := newCluster(t, lab.ClusterOptions{Lease: time.Second})
	stale, leader := c.Nodes[0], c.Nodes[1]
	binaries := map[bool]string{false: c.Options().Binary, true: old}
	w := startSharedWitness(t, c, binaries[r.oldWitness])
	startWith(t, stale, binaries[r.oldStale])
	startWith(t, leader, binaries[r.oldLeader])
	witnessID := waitForThreeVotes(t, stale, leader)

	must.Do(t, stale.Process().Kill())
	waitUntilServing(t, leader)
	mustCLI(t, c, leader, "drain", stale.Name)
	mustCLI(t, c, leader, "undrain", stale.Name)
	committed := memberNamed(fullStatus(t, leader), leader.Name).Applied
	must.Do(t, leader.Process().Kill())
	must.Do(t, w.Process().Kill())

	if r.swapWitness {
		w.Program = []string{binaries[!r.oldWitness]}
	}
	must.Do(t, w.Start())
	must.Do(t, stale.Start())
	waitUntilServing(t, stale)
	must.Do(t, leader.Start())
	if id := waitForThreeVotes(t, stale, leader); id != witnessID {
		t.Errorf("the witness has the instance ID %s, want %s as before its restarts", id, witnessID)
	}
	if applied := memberNamed(fullStatus(t, stale), stale.Name).Applied; applied <= committed {
		t.Errorf("the stale host has applied entry %d, want one after the committed entry %d", applied, committed)
	}
	for _, p := range []*lab.Process{stale.Process(), leader.Process(), w.Process()} {
		checkNoPanic(t, p)
	}
}

func waitUntilServing(t *testing.T, n *lab.Node) {
	t.Helper()
	waitUntil(t, n.Name+" serves the VIP", time.Minute, func() bool {
		s, err := n.APIStatus(t.Context())
		group, _ := s.Group()
		return err == nil && group.Owner == n.Name && group.Open
	})
}
