package groups_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// takeOver moves a group to the other node and back for the given reason, and waits until the announcements of
// the takeover are over. The other node sends its release first, unless it is lost.
func takeOver(s *coretest.SingleNode, group string, reason fsm.Reason) {
	assign := func(owner fsm.InstanceID, reason fsm.Reason) {
		seen := s.State.Assignments[group].Epoch
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: group, Owner: owner, Seen: seen, Reason: reason}})
	}
	assign(s.Other.ID, fsm.ReasonMove)
	s.Advance(time.Second)
	if reason != fsm.ReasonLost {
		s.ReceiveRelease(election.GroupRelease{Group: group, At: 1})
	}
	assign(s.Self.ID, reason)
	s.Advance(30 * time.Second)
}

// repetitions advances time by d, and returns the groups that were announced without a probe.
func repetitions(s *coretest.SingleNode, d time.Duration) (groups []string) {
	for _, e := range coretest.Effects[AnnounceOnce](s.EffectsDuring(func() { s.Advance(d) })) {
		groups = append(groups, e.Group)
	}
	return groups
}

func hostMAC(host int) string { return fmt.Sprintf("02:00:00:00:01:%02x", host) }

func claimFrom(s *coretest.SingleNode, host int) {
	s.Step(AddressClaimed{Link: "eth0", Addr: coretest.Addr.Addr(), MAC: hostMAC(host)})
}

func TestOnlyLateReleaseIsFollowedByAnnouncement(t *testing.T) {
	for reason, want := range map[fsm.Reason]int{fsm.ReasonLost: 1, fsm.ReasonMove: 0} {
		s := newQuietOwner(t, withoutVRRP)
		takeOver(s, "web", reason)
		effects := s.EffectsDuring(func() {
			for range 4 {
				s.ReceiveRelease(election.GroupRelease{Group: "web", At: 1})
				s.Advance(coretest.Lease / 4)
			}
		})
		if got := len(coretest.Effects[Announce](effects)); got != want {
			t.Errorf("takeover for the reason %v: four copies of a release caused %d announcements, want %d", reason, got, want)
		}
	}
}

func TestClaimAfterFailoverIsAnsweredForOneLease(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	takeOver(s, "web", fsm.ReasonLost)
	claimFrom(s, 1)
	const almostLease = coretest.Lease - time.Millisecond
	if got, want := len(repetitions(s, almostLease)), int(almostLease/coretest.RenewInterval); got != want {
		t.Errorf("got %d repetitions during the claimant's lease, want %d", got, want)
	}
	if got := len(repetitions(s, 2*coretest.RenewInterval)); got != 1 {
		t.Errorf("got %d repetitions just after the claimant's lease, want 1", got)
	}
	for _, pause := range []time.Duration{time.Second, defendInterval, time.Minute, time.Second} {
		claimFrom(s, 1)
		if got := repetitions(s, pause); len(got) > 0 {
			t.Fatalf("a further claim of the same host caused %d repetitions, want only the usual defence", len(got))
		}
	}
}

func TestRepetitionsStartForFewClaimants(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	for failover := range 2 {
		takeOver(s, "web", fsm.ReasonLost)
		for host := range 6 {
			claimFrom(s, host)
			if got, want := len(repetitions(s, 2*coretest.Lease)) > 0, host < 4; got != want {
				t.Errorf("failover %d: claimant %d started repetitions: %v, want %v", failover+1, host+1, got, want)
			}
		}
	}
}

func TestClaimAfterMoveIsOnlyDefended(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	takeOver(s, "web", fsm.ReasonLost)
	takeOver(s, "web", fsm.ReasonMove)
	claimFrom(s, 1)
	if got := repetitions(s, 2*coretest.Lease); len(got) > 0 {
		t.Errorf("a claim after a planned move caused %d repetitions, want none", len(got))
	}
}

// The successor sees few of a resumed owner's claims, so one claim must do for all groups.
func TestRepetitionsCoverAllGroupsThatFailedOver(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	for i, name := range []string{"failed-over", "moved"} {
		g := doc.Groups[0]
		g.Name = name
		g.Addresses = []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.0.0.%d/24", 230+i))}
		doc.Groups = append(doc.Groups, g)
	}
	s.ReplaceConfig(doc)
	takeOver(s, "web", fsm.ReasonLost)
	takeOver(s, "failed-over", fsm.ReasonLost)
	takeOver(s, "moved", fsm.ReasonMove)
	claimFrom(s, 1)
	got := slices.Compact(slices.Sorted(slices.Values(repetitions(s, coretest.Lease))))
	if want := []string{"failed-over", "web"}; !slices.Equal(got, want) {
		t.Errorf("a claim to the VIP of web caused repetitions for %v, want %v", got, want)
	}
	s.Advance(coretest.Lease)
	s.Step(AddressClaimed{Link: "eth0", Addr: doc.Groups[1].Addresses[0].Addr(), MAC: hostMAC(1)})
	if got := repetitions(s, coretest.Lease); len(got) > 0 {
		t.Errorf("the same host's claim to another group caused repetitions for %v, want none", got)
	}
}

// The history is limited, whereas an assignment keeps its reason.
func TestRepetitionsAfterFailoverHasLeftHistory(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	s.AssignToOther()
	s.Advance(time.Second)
	seen := s.State.Assignments["web"].Epoch
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Seen: seen, Reason: fsm.ReasonLost}})
	forgetful := *s.State
	forgetful.Events = nil
	s.State = &forgetful
	s.Step(Applied{State: s.State})
	s.Advance(30 * time.Second)
	claimFrom(s, 1)
	if got := repetitions(s, coretest.Lease); len(got) == 0 {
		t.Error("a claim after a failover that is no longer in the history caused no repetitions, want some")
	}
}

func TestNoRepetitionAfterYield(t *testing.T) {
	s := newQuietOwner(t, func(*fsm.Group) {})
	takeOver(s, "web", fsm.ReasonLost)
	claimFrom(s, 1)
	early := repetitions(s, 90*time.Millisecond)
	s.ReceiveAdvert(keepalivedAddr, 255)
	if got := slices.Concat(early, repetitions(s, coretest.Lease)); len(got) > 0 {
		t.Errorf("the takeover of a VRRP router caused %d repetitions, want none", len(got))
	}
}
