package election

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// In a cluster of the maximum size, the reachability of every node is reported correctly, however
// many nodes are silent.
func TestReachabilityInLargestCluster(t *testing.T) {
	var all []fsm.Node
	for i := range MaxNodes {
		all = append(all, fsm.Node{ID: fsm.InstanceID{2: byte(i), 15: 1}})
	}
	voters := VoterSet{Voters: []fsm.InstanceID{all[0].ID, all[1].ID, all[2].ID}}
	for _, silent := range []int{0, 1, 40, 62, 63, 100, MaxNodes - 3} {
		at := Instant(10 * lease)
		observer := NewFailureDetector(voters.Voters[0], 0, lease, renew)
		for _, id := range voters.Voters[1:] {
			voter := NewFailureDetector(id, 0, lease, renew)
			for i, n := range all {
				if i < len(all)-silent {
					voter.RecordRenewal(at-1, n.ID)
				}
			}
			contacts, others := voter.Report(at, voters, all)
			r := decode(t, AppendRenewal(nil, Renewal{Hears: contacts, Others: others})[0]).(Renewal)
			observer.RecordRenewal(at, id)
			observer.RecordReport(at, id, lease, r.Hears)
			observer.RecordNonvoterReport(id, r.Others)
		}
		for i, n := range all[1:] {
			_, lost := observer.Lost(at, n.ID, voters)
			if want := i+1 >= len(all)-silent; lost != want || observer.ReachableByMajority(at, n.ID, voters) == want {
				t.Errorf("with %d unreachable nodes, Lost(node %d) = %v; want %v, and the opposite from ReachableByMajority",
					silent, i+1, lost, want)
			}
		}
	}
}

// A node with an outdated voter set reports ages for different nodes, but its report still shows
// that it receives from the current voters.
func TestReportWithOutdatedVoterSet(t *testing.T) {
	fd := newReadyDetector(0)
	n := NewFailureDetector(n3, 0, lease, renew)
	for _, id := range []fsm.InstanceID{n0, n1, n2} {
		n.RecordRenewal(0, id)
	}
	contacts, others := n.Report(1, set(1, 1, n3, n4), []fsm.Node{{ID: n0}, {ID: n1}, {ID: n2}, {ID: n3}, {ID: n4}})
	if slices.ContainsFunc(contacts, func(s PeerContact) bool { return s.Node != n4 }) {
		t.Errorf("Report() has renewal ages for %v, want only the sender's own voters", contacts)
	}
	fd.RecordRenewal(1, n3)
	fd.RecordReport(1, n3, lease, append(contacts, PeerContact{Node: n3}))
	fd.RecordNonvoterReport(n3, others)
	for _, id := range []fsm.InstanceID{n1, n2} {
		fd.RecordReport(1, id, lease, []PeerContact{{n0, 0}, {n3, 0}})
	}
	if isLost(fd, 1, n3) {
		t.Error("Lost(n3) = true when n3 reports on an outdated voter set, want false")
	}
}

// A voter that has just started has never received from a voter that died earlier. Its report must
// not count that voter as reachable.
func TestNeverSeenVoterIsUnreachable(t *testing.T) {
	voters := set(1, 1, n0, n1, n2)
	all := []fsm.Node{{ID: n0}, {ID: n1}, {ID: n2}}
	at := Instant(10 * lease)
	observer := NewFailureDetector(n0, 0, lease, renew)
	started := NewFailureDetector(n2, 0, lease, renew)
	started.RecordRenewal(at-1, n0)
	contacts, others := started.Report(at, voters, all)
	observer.RecordRenewal(at, n2)
	observer.RecordReport(at, n2, lease, contacts)
	observer.RecordNonvoterReport(n2, others)
	if !isLost(observer, at, n1) {
		t.Error("Lost(n1) = false when no voter has ever received from n1, want true")
	}
	if isLost(observer, at, n2) {
		t.Error("Lost(n2) = true when n2 receives from a majority, want false")
	}
}
