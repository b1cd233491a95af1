package scenarios

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A backlogRun says which parts of a pair run an earlier release.
type backlogRun struct {
	name                string
	oldStale, oldLeader bool
	oldWitness          bool
	// The witness changes between the two versions while the stale host is down.
	swapWitness bool
}

// TestBacklogAcrossVersions lets one host of a pair miss a committed entry, and return after the other host
// and the witness have failed. The stale host must serve with the witness if all three run this version by
// then. Otherwise it must wait for the other host, as in the earlier releases. No entry may be lost.
func TestBacklogAcrossVersions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, commit := range []string{"d55a7e5c", "de8baebf"} {
		for _, run := range []backlogRun{
			{name: "old witness", oldWitness: true},
			{name: "old leader", oldLeader: true},
			{name: "old stale host", oldStale: true},
			{name: "witness is upgraded", oldWitness: true, swapWitness: true},
			{name: "witness is downgraded", oldStale: true, swapWitness: true},
		} {
			t.Run(commit+"/"+run.name, func(t *testing.T) {
				t.Parallel()
				run.run(t, buildRelease(t, commit))
			})
		}
	}
}

func (r backlogRun) run(t *testing.T, old string) {
	c := newCluster(t, lab.ClusterOptions{Lease: time.Second})
	stale, leader := c.Nodes[0], c.Nodes[1]
	binaries := map[bool]string{false: leader.Binary, true: old}
	stale.Binary = binaries[r.oldStale]
	leader.Binary = binaries[r.oldLeader]
	w := startSharedWitness(t, c, binaries[r.oldWitness])
	must.Do(t, stale.Start())
	must.Do(t, leader.Start())
	witnessID := waitForThreeVotes(t, stale, leader)

	must.Do(t, stale.Process().Kill())
	waitUntilServing(t, leader)
	mustCLI(t, c, leader, "drain", stale.Name)
	mustCLI(t, c, leader, "undrain", stale.Name)
	upgraded := r.oldWitness && r.swapWitness
	if r.swapWitness {
		must.Do(t, w.Process().Kill())
		w.Program = []string{binaries[!r.oldWitness]}
		must.Do(t, w.Start())
	}
	if upgraded {
		waitUntil(t, "the upgraded witness has the backlog", time.Minute, func() bool {
			return !hasProblem(t, leader, nodestatus.CodeBacklogIncomplete)
		})
	}
	committed := memberNamed(fullStatus(t, leader), leader.Name).Applied
	must.Do(t, leader.Process().Kill())
	must.Do(t, w.Process().Kill())

	must.Do(t, w.Start())
	must.Do(t, stale.Start())
	if upgraded {
		waitUntilServing(t, stale)
	} else {
		waitForProblem(t, stale, time.Minute, "start quorate on the other host")
	}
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

func memberNamed(s nodestatus.Status, name string) nodestatus.MemberStatus {
	m, _ := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return m.Name == name })
	return m
}

func hasProblem(t *testing.T, n *lab.Node, code nodestatus.Code) bool {
	t.Helper()
	return slices.ContainsFunc(fullStatus(t, n).ProblemDetails, func(p nodestatus.Problem) bool { return p.Code == code })
}

func waitUntilServing(t *testing.T, n *lab.Node) {
	t.Helper()
	waitUntil(t, n.Name+" serves the VIP", time.Minute, func() bool {
		s, err := n.APIStatus(t.Context())
		group, _ := s.Group()
		return err == nil && group.Owner == n.Name && group.Open
	})
}

// waitForThreeVotes waits until both hosts see three ready voters, none of which lags. It returns the instance
// ID of the witness.
func waitForThreeVotes(t *testing.T, hosts ...*lab.Node) (witnessID string) {
	t.Helper()
	for _, n := range hosts {
		waitUntil(t, n.Name+" sees three ready voters", time.Minute, func() bool {
			var s nodestatus.Status
			err := lab.GetJSON(t.Context(), n.Socket, "/v1/status", &s)
			witnessID = memberNamed(s, "witness").Instance
			return err == nil && diagnose.FaultTolerance(s.Members) == 1
		})
	}
	return witnessID
}
