package election

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

const renew = 30 * time.Millisecond

// newReadyDetector returns the failure detector of n0. It has ticked punctually until now, and has
// just received a renewal from n1 and n2, which both report all nodes as reachable.
func newReadyDetector(now Instant) *FailureDetector {
	fd := NewFailureDetector(n0, now-Instant(10*lease), lease, renew)
	for at := now - Instant(10*lease); at <= now; at += Instant(renew) {
		fd.Tick(at)
	}
	fd.Tick(now)
	for _, id := range []fsm.InstanceID{n1, n2} {
		fd.RecordRenewal(now, id)
		fd.RecordReport(now, id, lease, []PeerContact{{n0, 0}, {n1, 0}, {n2, 0}})
	}
	return fd
}

func isLost(fd *FailureDetector, now Instant, id fsm.InstanceID) bool {
	_, lost := fd.Lost(now, id, trio)
	return lost
}

// A node is lost only when no majority receives from it, which requires reports from other voters.
func TestLostNeedsAMajority(t *testing.T) {
	fd := newReadyDetector(0)
	now := Instant(lease)
	fd.RecordRenewal(now-msec, n2)
	fd.RecordReport(now-msec, n2, lease, []PeerContact{{n1, 50 * time.Millisecond}, {n0, 0}})
	fd.RecordReport(now-msec, n1, lease, []PeerContact{{n0, 0}, {n2, 0}})
	if !fd.Unreachable(now, n1) {
		t.Fatal("Unreachable(n1) = false after a lease without renewals, want true")
	}
	if isLost(fd, now, n1) {
		t.Fatal("Lost(n1) = true while n2 still receives from n1, want false")
	}
	fd.RecordReport(now, n2, lease, []PeerContact{{n1, lease}, {n0, 0}})
	if !isLost(fd, now, n1) {
		t.Fatal("Lost(n1) = false when no voter receives from n1, want true")
	}
	fd.RecordRenewal(now+msec, n1)
	if isLost(fd, now+msec, n1) {
		t.Fatal("Lost(n1) = true after a new renewal from n1, want false")
	}
}

// A node that reports receiving from no other node is lost, even though all nodes receive from it.
func TestIsolatedNodeIsLost(t *testing.T) {
	fd := newReadyDetector(0)
	if isLost(fd, 0, n1) {
		t.Fatal("Lost(n1) = true while all nodes are reachable, want false")
	}
	fd.RecordReport(msec, n1, lease, []PeerContact{{n0, lease}, {n2, lease}})
	if !isLost(fd, msec, n1) {
		t.Fatal("Lost(n1) = false when n1 reports that it receives from no node, want true")
	}
	fd.RecordReport(2*msec, n1, lease, []PeerContact{{n0, lease}, {n2, 0}})
	if isLost(fd, 2*msec, n1) {
		t.Fatal("Lost(n1) = true when n1 reports that it receives from a majority, want false")
	}
}

// A node that sends only to one voter and receives only from another gets no confirmations.
func TestNodeWithoutTwoWayPathIsLost(t *testing.T) {
	fd := newReadyDetector(0)
	fd.RecordReport(msec, n1, lease, []PeerContact{{n0, lease}, {n2, 0}})
	fd.RecordReport(msec, n2, lease, []PeerContact{{n0, 0}, {n1, lease}})
	if !isLost(fd, msec, n1) {
		t.Fatal("Lost(n1) = false when it sends only to n0 and receives only from n2, want true")
	}
	fd.RecordReport(2*msec, n2, lease, []PeerContact{{n0, 0}, {n1, 0}})
	if isLost(fd, 2*msec, n1) {
		t.Fatal("Lost(n1) = true when n1 and n2 receive from each other, want false")
	}
}

// A shared witness is contacted rarely, and states a correspondingly long lease. That must not make
// it count as isolated while it is a non-voter, or it would never be promoted.
func TestRarelyPolledWitnessIsNotLost(t *testing.T) {
	fd := newReadyDetector(0)
	pair := VoterSet{Voters: []fsm.InstanceID{n0, n1}}
	fd.RecordRenewal(0, n2)
	for ago, want := range map[time.Duration]bool{3 * lease: false, 6 * lease: true} {
		fd.RecordReport(0, n2, 6*lease, []PeerContact{{n0, 0}, {n1, ago}})
		if _, lost := fd.Lost(0, n2, pair); lost != want {
			t.Errorf("Lost(witness) when it last received from n1 %v ago and has a lease of %v = %v, want %v",
				ago, 6*lease, lost, want)
		}
	}
}

// After RestartObservation, a node must listen for a whole lease again before CanDeclareLost is
// true.
func TestBeginResetsListeningPeriod(t *testing.T) {
	fd := newReadyDetector(0)
	fd.RestartObservation(msec)
	if fd.CanDeclareLost(msec) || fd.CanDeclareLost(Instant(lease)) {
		t.Fatal("CanDeclareLost() = true within a lease of RestartObservation, want false")
	}
	fd.Tick(Instant(lease) / 2)
	fd.Tick(Instant(lease))
	if !fd.CanDeclareLost(Instant(lease) + msec) {
		t.Fatal("CanDeclareLost() = false a lease after RestartObservation, want true")
	}
}

// The report of a voter that is itself unreachable is ignored.
func TestOldReportDoesNotCount(t *testing.T) {
	fd := newReadyDetector(0)
	if !isLost(fd, Instant(lease), n1) {
		t.Fatal("Lost(n1) = false when the only report of n1 is a lease old, want true")
	}
}

// A process that resumes after a pause has received nothing, and must not consider other nodes
// lost.
func TestPausedProcessDoesNotJudge(t *testing.T) {
	fd := newReadyDetector(0)
	woke := Instant(time.Second)
	if fd.CanDeclareLost(woke) {
		t.Fatal("CanDeclareLost() = true after a pause and before the next tick, want false")
	}
	fd.Tick(woke)
	for at := woke; at < woke.Add(lease); at += Instant(renew) {
		fd.Tick(at)
		if fd.CanDeclareLost(at) {
			t.Fatalf("CanDeclareLost() = true %v after a pause, want false for a whole lease", at.Sub(woke))
		}
		if _, ok := fd.NextCampaign(at, n1, trio, nil, 0); ok {
			t.Fatalf("NextCampaign() schedules a campaign %v after a pause, want none for a whole lease", at.Sub(woke))
		}
	}
	fd.Tick(woke.Add(lease))
	if !fd.CanDeclareLost(woke.Add(lease)) {
		t.Fatal("CanDeclareLost() = false a lease after a pause, want true")
	}
}

// A tick that is two renewal intervals late still counts as punctual.
func TestTickLateness(t *testing.T) {
	fd := newReadyDetector(0)
	fd.Tick(Instant(3 * renew))
	if !fd.CanDeclareLost(Instant(3 * renew)) {
		t.Fatal("CanDeclareLost() = false after a tick that was two renewal intervals late, want true")
	}
	fd.Tick(Instant(3*renew) + Instant(3*renew) + 1)
	if fd.CanDeclareLost(Instant(6*renew) + 1) {
		t.Fatal("CanDeclareLost() = true after a tick that was more than two renewal intervals late, want false")
	}
}

// Voters campaign in the order of their IDs, one step apart, and retry only after every voter has
// had its slot.
func TestCampaignTurns(t *testing.T) {
	now := Instant(lease)
	at := func(self fsm.InstanceID, silent ...fsm.InstanceID) (Instant, bool) {
		fd := NewFailureDetector(self, -1e12, lease, renew)
		for i := Instant(-1e9); i <= now; i += Instant(renew) {
			fd.Tick(i)
		}
		fd.Tick(now)
		for _, id := range []fsm.InstanceID{n0, n1, n2, n3, n4} {
			if id == self || id == n2 {
				continue
			}
			quiet := false
			for _, s := range silent {
				quiet = quiet || s == id
			}
			for at := Instant(0); !quiet && at <= now; at += Instant(lease / 2) {
				fd.RecordRenewal(at, id)
				fd.RecordReport(at, id, lease, []PeerContact{{n2, lease}, {n0, 0}, {n1, 0}, {n3, 0}, {n4, 0}})
			}
		}
		return fd.NextCampaign(now, n2, set(1, 1, n0, n1, n2, n3, n4), nil, 0)
	}
	for _, tt := range []struct {
		self   fsm.InstanceID
		silent []fsm.InstanceID
		want   Instant
		ok     bool
	}{
		{n0, nil, now, true},
		{n1, nil, now.Add(lease/5 + CampaignStagger), true},
		{n3, nil, now.Add(lease/5 + 2*CampaignStagger), true},
		{n1, []fsm.InstanceID{n0}, now, true},
		{n1, []fsm.InstanceID{n0, n3, n4}, 0, false}, // no majority
		{n2, nil, 0, false},                          // the leader itself
	} {
		if got, ok := at(tt.self, tt.silent...); ok != tt.ok || got != tt.want {
			t.Errorf("NextCampaign() on %s with %d unreachable voters = %v, %v; want %v, %v",
				tt.self.Short(), len(tt.silent), got, ok, tt.want, tt.ok)
		}
	}
	fd := newReadyDetector(0)
	for at := now / 2; at <= now; at += now / 2 {
		fd.Tick(at)
		fd.RecordRenewal(at, n2)
		fd.RecordReport(at, n2, lease, []PeerContact{{n1, lease}})
	}
	want := now.Add(3*CampaignStagger + lease)
	if got, ok := fd.NextCampaign(now, n1, trio, nil, now); !ok || got != want {
		t.Errorf("NextCampaign() after a first campaign = %v, %v; want %v, true", got, ok, want)
	}
}

// A witness campaigns only if no other voter has won, regardless of the order of the IDs.
func TestWitnessCampaignsLast(t *testing.T) {
	missed := Instant(lease - lease/5)
	witness := func(id fsm.InstanceID) bool { return id == n0 }
	for self, want := range map[fsm.InstanceID]Instant{
		n0: missed.Add(lease/5 + 2*lease + CampaignStagger), // after n2
		n2: missed,                                          // first, though n0 has the lower id
	} {
		fd := NewFailureDetector(self, -1e12, lease, renew)
		other := n0
		if self == n0 {
			other = n2
		}
		for at := Instant(-1e9); at <= missed; at += Instant(renew) {
			fd.Tick(at)
			fd.RecordRenewal(at, other)
			fd.RecordReport(at, other, lease, []PeerContact{{self, 0}, {n1, max(0, at.Sub(0))}})
			if at <= 0 {
				fd.RecordRenewal(at, n1)
			}
		}
		fd.Tick(missed)
		fd.RecordRenewal(missed, other)
		fd.RecordReport(missed, other, lease, []PeerContact{{self, 0}, {n1, missed.Sub(0)}})
		if got, campaigns := fd.NextCampaign(missed, n1, trio, witness, 0); !campaigns || got != want {
			t.Errorf("NextCampaign() on %s with n0 as the witness = %v, %v; want %v, true",
				self.Short(), got, campaigns, want)
		}
	}
}

// Voters campaign against a silent leader before it counts as lost, so that a new leader is in
// place when its groups may move. A partitioned node does not campaign, because it gets no reports
// that other voters miss the leader too.
func TestCampaignStartsBeforeLeaseExpires(t *testing.T) {
	missed := Instant(lease - lease/5)
	for _, alone := range []bool{false, true} {
		fd := newReadyDetector(0)
		for at := Instant(renew); at <= missed; at += Instant(renew) {
			fd.Tick(at)
			if !alone {
				fd.RecordRenewal(at, n2)
				fd.RecordReport(at, n2, lease, []PeerContact{{n0, 0}, {n1, at.Sub(0)}})
			}
			if _, campaigns := fd.NextCampaign(at, n1, trio, nil, 0); campaigns && at < missed {
				t.Errorf("NextCampaign() schedules a campaign %v after the leader's last renewal, want none before %v",
					at.Sub(0), missed)
			}
		}
		fd.Tick(missed)
		if !alone {
			fd.RecordReport(missed, n2, lease, []PeerContact{{n0, 0}, {n1, missed.Sub(0)}})
		}
		if _, campaigns := fd.NextCampaign(missed, n1, trio, nil, 0); campaigns == alone {
			t.Errorf("NextCampaign() at the leader timeout (partitioned: %v) returns ok = %v, want %v",
				alone, campaigns, !alone)
		}
		if isLost(fd, missed, n1) {
			t.Error("Lost(leader) = true before its lease has expired, want false")
		}
	}
}

// When a partition heals, a node receives from one voter before the next. It evaluates the leader
// only after all voters have had time to report.
func TestNoCampaignRightAfterPartition(t *testing.T) {
	fd := newReadyDetector(0)
	for at := Instant(0); at <= Instant(4*lease); at += Instant(renew) {
		fd.Tick(at)
	}
	back := Instant(4 * lease)
	fd.RecordRenewal(back, n2)
	fd.RecordReport(back, n2, lease, []PeerContact{{n0, 0}, {n1, lease}})
	if _, campaigns := fd.NextCampaign(back, n1, trio, nil, 0); campaigns {
		t.Error("NextCampaign() schedules a campaign on the first report after a partition, want none")
	}
}

func TestNextSilence(t *testing.T) {
	fd := newReadyDetector(0)
	fd.RecordRenewal(20*msec, n2)
	if at, ok := fd.NextTimeout(30*msec, n3, trio); !ok || at != Instant(lease) {
		t.Fatalf("NextTimeout() = %v, %v; want the timeout of n1 at %v", at, ok, lease)
	}
	if at, ok := fd.NextTimeout(Instant(lease), n3, trio); !ok || at != 20*msec+Instant(lease) {
		t.Fatalf("NextTimeout() after n1 has timed out = %v, %v; want the timeout of n2 at %v",
			at, ok, 20*msec+Instant(lease))
	}
	if at, ok := fd.NextTimeout(30*msec, n1, trio); !ok || at != Instant(lease-lease/5) {
		t.Fatalf("NextTimeout() with n1 as the leader = %v, %v; want the earlier leader timeout at %v",
			at, ok, lease-lease/5)
	}
}

// A node with a longer lease is silent for longer between renewals, so all nodes must evaluate it
// by that lease. Otherwise a rolling restart with a new lease setting would move its groups between
// any two renewals.
func TestSilenceUsesLongerLease(t *testing.T) {
	fd := NewFailureDetector(n0, 0, lease, lease/3)
	voters := VoterSet{Voters: []fsm.InstanceID{n0, n1, n2}}
	tick := func(to Instant) {
		for at := fd.lastTick; at < to; at = at.Add(lease / 3) {
			fd.Tick(at)
		}
	}
	tick(Instant(10 * lease))
	now := Instant(10 * lease)
	for _, id := range []fsm.InstanceID{n1, n2} {
		fd.RecordRenewal(now, id)
	}
	fd.RecordReport(now, n1, 4*lease, []PeerContact{{n0, 0}, {n2, 0}})
	fd.RecordReport(now, n2, lease, []PeerContact{{n0, 0}, {n1, 0}})
	later := now.Add(2 * lease)
	fd.RecordRenewal(later, n2)
	fd.RecordReport(later, n2, lease, []PeerContact{{n0, 0}, {n1, 2 * lease}})
	if _, lost := fd.Lost(later, n1, voters); lost || fd.Unreachable(later, n1) {
		t.Error("n1 is lost or unreachable after half of its own, longer lease, want neither")
	}
	end := now.Add(4 * lease)
	fd.RecordRenewal(end, n2)
	fd.RecordReport(end, n2, lease, []PeerContact{{n0, 0}, {n1, 4 * lease}})
	if _, lost := fd.Lost(end, n1, voters); !lost {
		t.Error("Lost(n1) = false after the whole of its own, longer lease, want true")
	}
}
