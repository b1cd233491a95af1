package election

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

const renew = 30 * time.Millisecond

// newReadyHearing returns the hearing of n0 that has ticked in time until now and has
// just heard everyone, who all hear each other.
func newReadyHearing(now Instant) *FailureDetector {
	h := NewFailureDetector(n0, now-Instant(10*lease), lease, renew)
	for at := now - Instant(10*lease); at <= now; at += Instant(renew) {
		h.Tick(at)
	}
	h.Tick(now)
	for _, id := range []fsm.InstanceID{n1, n2} {
		h.RecordRenewal(now, id)
		h.RecordReport(now, id, lease, []PeerContact{{n0, 0}, {n1, 0}, {n2, 0}})
	}
	return h
}

func isLost(h *FailureDetector, now Instant, id fsm.InstanceID) bool {
	_, lost := h.Lost(now, id, trio)
	return lost
}

// A node is lost only when no majority receives from it, which requires reports from other voters.
func TestLostNeedsAMajority(t *testing.T) {
	h := newReadyHearing(0)
	now := Instant(lease)
	h.RecordRenewal(now-msec, n2)
	h.RecordReport(now-msec, n2, lease, []PeerContact{{n1, 50 * time.Millisecond}, {n0, 0}})
	h.RecordReport(now-msec, n1, lease, []PeerContact{{n2, 0}})
	if !h.Unreachable(now, n1) {
		t.Fatal("n1 is not silent after a lease")
	}
	if isLost(h, now, n1) {
		t.Fatal("n1 is lost although n2 hears it")
	}
	h.RecordReport(now, n2, lease, []PeerContact{{n1, lease}, {n0, 0}})
	if !isLost(h, now, n1) {
		t.Fatal("n1 is not lost although nobody hears it")
	}
	h.RecordRenewal(now+msec, n1)
	if isLost(h, now+msec, n1) {
		t.Fatal("n1 is still lost after it was heard")
	}
}

// A node that reports receiving from no other node is lost, even though all nodes receive from it.
func TestIsolatedNodeIsLost(t *testing.T) {
	h := newReadyHearing(0)
	if isLost(h, 0, n1) {
		t.Fatal("n1 is lost at the start")
	}
	h.RecordReport(msec, n1, lease, []PeerContact{{n0, lease}, {n2, lease}})
	if !isLost(h, msec, n1) {
		t.Fatal("n1 is not lost although it hears nobody")
	}
	h.RecordReport(2*msec, n1, lease, []PeerContact{{n0, lease}, {n2, 0}})
	if isLost(h, 2*msec, n1) {
		t.Fatal("n1 is lost although it hears a majority, itself included")
	}
}

// A shared witness is contacted rarely, and states a correspondingly long lease. That must not make
// it count as isolated while it is a non-voter, or it would never be promoted.
func TestRarelyPolledWitnessIsNotLost(t *testing.T) {
	h := newReadyHearing(0)
	pair := VoterSet{Voters: []fsm.InstanceID{n0, n1}}
	h.RecordRenewal(0, n2)
	for ago, want := range map[time.Duration]bool{3 * lease: false, 6 * lease: true} {
		h.RecordReport(0, n2, 6*lease, []PeerContact{{n0, 0}, {n1, ago}})
		if _, lost := h.Lost(0, n2, pair); lost != want {
			t.Errorf("it has heard n1 %v ago, with a lease of %v: lost: %v, want %v", ago, 6*lease, lost, want)
		}
	}
}

// After RestartListening, a node must listen for a whole lease again before CanDeclareLost is true.
func TestBeginResetsListeningPeriod(t *testing.T) {
	h := newReadyHearing(0)
	h.RestartListening(msec)
	if h.CanDeclareLost(msec) || h.CanDeclareLost(Instant(lease)) {
		t.Fatal("judges at once")
	}
	h.Tick(Instant(lease) / 2)
	h.Tick(Instant(lease))
	if !h.CanDeclareLost(Instant(lease) + msec) {
		t.Fatal("does not judge after a lease")
	}
}

// The report of a voter that is itself unreachable is ignored.
func TestOldReportDoesNotCount(t *testing.T) {
	h := newReadyHearing(0)
	if !isLost(h, Instant(lease), n1) {
		t.Fatal("a report as old as a lease keeps n1 alive")
	}
}

// A process that resumes after a pause has received nothing, and must not consider other nodes
// lost.
func TestPausedProcessDoesNotJudge(t *testing.T) {
	h := newReadyHearing(0)
	woke := Instant(time.Second)
	if h.CanDeclareLost(woke) {
		t.Fatal("judges before its first tick after the pause")
	}
	h.Tick(woke)
	for at := woke; at < woke.Add(lease); at += Instant(renew) {
		h.Tick(at)
		if h.CanDeclareLost(at) {
			t.Fatalf("judges %v after waking", at.Sub(woke))
		}
		if _, ok := h.CampaignAt(at, n1, trio, 0); ok {
			t.Fatal("campaigns after waking")
		}
	}
	h.Tick(woke.Add(lease))
	if !h.CanDeclareLost(woke.Add(lease)) {
		t.Fatal("does not judge after a lease of listening")
	}
}

// A tick that is two renewal intervals late still counts as punctual.
func TestTickLateness(t *testing.T) {
	h := newReadyHearing(0)
	h.Tick(Instant(3 * renew))
	if !h.CanDeclareLost(Instant(3 * renew)) {
		t.Fatal("a tick late by two renewals counts as a pause")
	}
	h.Tick(Instant(3*renew) + Instant(3*renew) + 1)
	if h.CanDeclareLost(Instant(6*renew) + 1) {
		t.Fatal("a tick late by more does not")
	}
}

// Voters campaign in the order of their IDs, one step apart, and retry only after every voter has
// had its slot.
func TestCampaignTurns(t *testing.T) {
	now := Instant(lease)
	at := func(self fsm.InstanceID, silent ...fsm.InstanceID) (Instant, bool) {
		h := NewFailureDetector(self, -1e12, lease, renew)
		for i := Instant(-1e9); i <= now; i += Instant(renew) {
			h.Tick(i)
		}
		h.Tick(now)
		for _, id := range []fsm.InstanceID{n0, n1, n2, n3, n4} {
			if id == self || id == n2 {
				continue
			}
			quiet := false
			for _, s := range silent {
				quiet = quiet || s == id
			}
			for at := Instant(0); !quiet && at <= now; at += Instant(lease / 2) {
				h.RecordRenewal(at, id)
				h.RecordReport(at, id, lease, []PeerContact{{n2, lease}, {n0, 0}, {n1, 0}, {n3, 0}, {n4, 0}})
			}
		}
		return h.CampaignAt(now, n2, set(1, 1, n0, n1, n2, n3, n4), 0)
	}
	for _, tt := range []struct {
		self   fsm.InstanceID
		silent []fsm.InstanceID
		want   Instant
		ok     bool
	}{
		{n0, nil, now, true},
		{n1, nil, now.Add(lease/5 + CampaignStep), true},
		{n3, nil, now.Add(lease/5 + 2*CampaignStep), true},
		{n1, []fsm.InstanceID{n0}, now, true},
		{n1, []fsm.InstanceID{n0, n3, n4}, 0, false}, // no majority
		{n2, nil, 0, false},                          // the leader itself
	} {
		if got, ok := at(tt.self, tt.silent...); ok != tt.ok || got != tt.want {
			t.Errorf("%s with %d silent: %v %v, want %v %v", tt.self.Short(), len(tt.silent), got, ok, tt.want, tt.ok)
		}
	}
	h := newReadyHearing(0)
	for at := now / 2; at <= now; at += now / 2 {
		h.Tick(at)
		h.RecordRenewal(at, n2)
		h.RecordReport(at, n2, lease, []PeerContact{{n1, lease}})
	}
	if got, ok := h.CampaignAt(now, n1, trio, now); !ok || got != now.Add(3*CampaignStep+lease) {
		t.Errorf("second campaign at %v %v", got, ok)
	}
}

// A witness campaigns only if no other voter has won, regardless of the order of the IDs.
func TestWitnessCampaignsLast(t *testing.T) {
	missed := Instant(lease - lease/5)
	witness := func(id fsm.InstanceID) bool { return id == n0 }
	for self, want := range map[fsm.InstanceID]Instant{
		n0: missed.Add(lease/5 + 2*lease + CampaignStep), // after n2
		n2: missed,                                       // first, though n0 has the lower id
	} {
		h := NewFailureDetector(self, -1e12, lease, renew)
		other := n0
		if self == n0 {
			other = n2
		}
		for at := Instant(-1e9); at <= missed; at += Instant(renew) {
			h.Tick(at)
			h.RecordRenewal(at, other)
			h.RecordReport(at, other, lease, []PeerContact{{self, 0}, {n1, max(0, at.Sub(0))}})
			if at <= 0 {
				h.RecordRenewal(at, n1)
			}
		}
		h.Tick(missed)
		h.RecordRenewal(missed, other)
		h.RecordReport(missed, other, lease, []PeerContact{{self, 0}, {n1, missed.Sub(0)}})
		if got, stands := h.NextCampaign(missed, n1, trio, witness, 0); !stands || got != want {
			t.Errorf("%s stands at %v, %v, want %v", self.Short(), got, stands, want)
		}
	}
}

// Voters campaign against a silent leader before it counts as lost, so that a new leader is in
// place when its groups may move. A partitioned node does not campaign, because it gets no reports
// that other voters miss the leader too.
func TestCampaignStartsBeforeLeaseExpires(t *testing.T) {
	missed := Instant(lease - lease/5)
	for _, alone := range []bool{false, true} {
		h := newReadyHearing(0)
		for at := Instant(renew); at <= missed; at += Instant(renew) {
			h.Tick(at)
			if !alone {
				h.RecordRenewal(at, n2)
				h.RecordReport(at, n2, lease, []PeerContact{{n0, 0}, {n1, at.Sub(0)}})
			}
			if _, stands := h.CampaignAt(at, n1, trio, 0); stands && at < missed {
				t.Errorf("stands %v after the leader's last word", at.Sub(0))
			}
		}
		h.Tick(missed)
		if !alone {
			h.RecordReport(missed, n2, lease, []PeerContact{{n0, 0}, {n1, missed.Sub(0)}})
		}
		if _, stands := h.CampaignAt(missed, n1, trio, 0); stands == alone {
			t.Errorf("alone %v: stands %v", alone, stands)
		}
		if isLost(h, missed, n1) {
			t.Error("the leader's groups may be moved before its lease is over")
		}
	}
}

// When a partition heals, a node receives from one voter before the next. It evaluates the leader
// only after all voters have had time to report.
func TestNoCampaignRightAfterPartition(t *testing.T) {
	h := newReadyHearing(0)
	for at := Instant(0); at <= Instant(4*lease); at += Instant(renew) {
		h.Tick(at)
	}
	back := Instant(4 * lease)
	h.RecordRenewal(back, n2)
	h.RecordReport(back, n2, lease, []PeerContact{{n0, 0}, {n1, lease}})
	if _, stands := h.CampaignAt(back, n1, trio, 0); stands {
		t.Error("stands for leader by the first word that it hears")
	}
}

func TestNextSilence(t *testing.T) {
	h := newReadyHearing(0)
	h.RecordRenewal(20*msec, n2)
	if at, ok := h.NextTimeout(30*msec, n3, trio); !ok || at != Instant(lease) {
		t.Fatalf("next silence %v %v, want n1's at %v", at, ok, lease)
	}
	if at, ok := h.NextTimeout(Instant(lease), n3, trio); !ok || at != 20*msec+Instant(lease) {
		t.Fatalf("next silence %v %v, want n2's", at, ok)
	}
	if at, ok := h.NextTimeout(30*msec, n1, trio); !ok || at != Instant(lease-lease/5) {
		t.Fatalf("next silence %v %v, want the leader's, sooner", at, ok)
	}
}

// A node with a longer lease is silent for longer between renewals, so all nodes must evaluate it
// by that lease. Otherwise a rolling restart with a new lease setting would move its groups between
// any two renewals.
func TestSilenceUsesLongerLease(t *testing.T) {
	h := NewFailureDetector(n0, 0, lease, lease/3)
	voters := VoterSet{Voters: []fsm.InstanceID{n0, n1, n2}}
	tick := func(to Instant) {
		for at := h.lastTick; at < to; at = at.Add(lease / 3) {
			h.Tick(at)
		}
	}
	tick(Instant(10 * lease))
	now := Instant(10 * lease)
	for _, id := range []fsm.InstanceID{n1, n2} {
		h.RecordRenewal(now, id)
	}
	h.RecordReport(now, n1, 4*lease, []PeerContact{{n0, 0}, {n2, 0}})
	h.RecordReport(now, n2, lease, []PeerContact{{n0, 0}, {n1, 0}})
	later := now.Add(2 * lease)
	h.RecordRenewal(later, n2)
	h.RecordReport(later, n2, lease, []PeerContact{{n0, 0}, {n1, 2 * lease}})
	if _, lost := h.Lost(later, n1, voters); lost || h.Unreachable(later, n1) {
		t.Error("lost after half of the lease that it states")
	}
	end := now.Add(4 * lease)
	h.RecordRenewal(end, n2)
	h.RecordReport(end, n2, lease, []PeerContact{{n0, 0}, {n1, 4 * lease}})
	if _, lost := h.Lost(end, n1, voters); !lost {
		t.Error("not lost after the whole lease that it states")
	}
}
