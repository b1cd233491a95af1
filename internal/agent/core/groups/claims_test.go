package groups_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

const defendInterval = 10 * time.Second

// newQuietOwner returns the owner of web, which has sent all announcements of its takeover.
func newQuietOwner(t *testing.T, change func(*fsm.Group)) *coretest.SingleNode {
	t.Helper()
	s := coretest.NewOwner(t)
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Announce = fsm.AnnounceConfig{Repeat: 1}
	change(&doc.Groups[0])
	s.ReplaceConfig(doc)
	s.Advance(25 * time.Second)
	return s
}

func withoutVRRP(g *fsm.Group) { g.VRRP = fsm.VRRP{} }

// wantAnnouncements advances time by d, and checks how often the VIP was announced meanwhile.
func wantAnnouncements(t *testing.T, s *coretest.SingleNode, when string, d time.Duration, want int) {
	t.Helper()
	if got := len(coretest.Effects[Announce](s.EffectsDuring(func() { s.Advance(d) }))); got != want {
		t.Fatalf("%s: got %d announcements in %v, want %d", when, got, d, want)
	}
}

// The other host may drop the VIP after any claim, so the owner must announce after the last one.
func TestLastClaimIsAnswered(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	s.ReceiveClaim()
	s.Advance(5 * time.Second)
	s.ReceiveClaim()
	wantAnnouncements(t, s, "within the defend interval", 4900*time.Millisecond, 0)
	wantAnnouncements(t, s, "at the end of the defend interval", 200*time.Millisecond, 1)
	wantAnnouncements(t, s, "without another claim", 2*defendInterval, 0)
}

func TestDefenceWaitsOnlyIfGroupCanYield(t *testing.T) {
	for name, tt := range map[string]struct {
		change        func(*fsm.Group)
		atOnce, later int
	}{
		"no vrrp":          {withoutVRRP, 1, 0},
		"outranked: hold":  {func(g *fsm.Group) { g.VRRP.Outranked = fsm.OutrankedHold }, 1, 0},
		"outranked: yield": {func(*fsm.Group) {}, 0, 1},
	} {
		s := newQuietOwner(t, tt.change)
		if got := len(coretest.Effects[Announce](s.ReceiveClaim())); got != tt.atOnce {
			t.Errorf("%s: a claim caused %d announcements at once, want %d", name, got, tt.atOnce)
		}
		wantAnnouncements(t, s, name, 110*time.Millisecond, tt.later)
	}
}

// The announcement of a router that takes over can be read before its advert.
func TestNoDefenceBeforeYield(t *testing.T) {
	s := newQuietOwner(t, func(*fsm.Group) {})
	effects := s.EffectsDuring(func() {
		s.ReceiveClaim()
		s.Advance(20 * time.Millisecond)
		s.ReceiveAdvert(keepalivedAddr, 255)
		s.Advance(time.Second)
	})
	if got := len(coretest.Effects[Announce](effects)); got != 0 {
		t.Errorf("got %d announcements of a VIP that a router took over, want none", got)
	}
}

// When another host claims a VIP, the status must name that host, and the node must defend the VIP
// at most once every ten seconds.
func TestClaimIsReportedAndDefended(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	if effects := s.ReceiveClaim(); len(coretest.Effects[Announce](effects)) != 1 {
		t.Fatalf("the first claim by another host caused %d announcements, want 1",
			len(coretest.Effects[Announce](effects)))
	}
	s.Advance(time.Second)
	if effects := s.ReceiveClaim(); len(coretest.Effects[Announce](effects)) != 0 {
		t.Fatal("a second claim one second later caused an announcement, want at most one per 10s")
	}
	v := s.VIP()
	if len(v.Claims) != 1 || v.Claims[0].MAC != coretest.OtherMAC || v.Claims[0].Count != 6 ||
		v.Claims[0].Address != coretest.Addr.Addr().String() || v.Problem == "" {
		t.Fatalf("after two claims of 3 frames: Claims %+v, problem %q; "+
			"want one entry for %v from %s with Count 6, and a problem",
			v.Claims, v.Problem, coretest.Addr.Addr(), coretest.OtherMAC)
	}
	s.Advance(2 * defendInterval) // past the answer to the second claim
	if effects := s.ReceiveClaim(); len(coretest.Effects[Announce](effects)) != 1 {
		t.Fatalf("a claim after the defend interval caused %d announcements, want 1",
			len(coretest.Effects[Announce](effects)))
	}
	s.Advance(time.Minute)
	if v := s.VIP(); len(v.Claims) != 1 || v.Problem != "" {
		t.Errorf("a minute after the last claim: claims %+v and problem %q, want the record without a problem",
			v.Claims, v.Problem)
	}
}

// After a pause, the daemon can read the new owner's announcement before it notices that its lease has
// expired. That announcement is no conflict.
func TestClaimAfterExpiryIsIgnored(t *testing.T) {
	s := newQuietOwner(t, withoutVRRP)
	s.Now = s.Now.Add(time.Minute)
	for _, entry := range coretest.Effects[Log](s.ReceiveClaim()) {
		if strings.Contains(entry.Text, "address conflict") {
			t.Errorf("a claim after the lease expired logged %q, want no conflict", entry.Text)
		}
	}
}

// Alternating claims from two hosts must be counted without flooding the log.
func TestAlternatingClaimsDoNotFloodLog(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(20 * time.Second)
	logged := 0
	for i := range 20 {
		mac := coretest.OtherMAC
		if i%2 == 1 {
			mac = "02:00:00:00:00:98"
		}
		effects := s.EffectsDuring(func() {
			s.Step(AddressClaimed{Link: "eth0", Addr: coretest.Addr.Addr(), MAC: mac, Count: 1})
		})
		logged += len(coretest.Effects[Log](effects))
	}
	if v := s.VIP(); logged != 1 || len(v.Claims) != 1 || v.Claims[0].Count != 20 {
		t.Errorf("20 alternating claims from two hosts caused %d log messages and Claims %+v, "+
			"want 1 message and one entry with Count 20", logged, v.Claims)
	}
	s.Advance(defendInterval)
	if effects := s.ReceiveClaim(); len(coretest.Effects[Log](effects)) != 1 {
		t.Errorf("a claim from a different host after the defend interval caused %d log messages, want 1",
			len(coretest.Effects[Log](effects)))
	}
}

// Claims just after a takeover are late frames from the previous owner. The node must defend the
// VIP without reporting a conflict. A node that does not hold the VIP must not respond.
func TestPreviousOwnerClaimIsNotReported(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(500 * time.Millisecond)
	s.ReceiveClaim()
	if v := s.VIP(); len(v.Claims) != 0 {
		t.Fatalf("after a claim right after the takeover, Claims = %+v, want none", v.Claims)
	}
	s.AssignToOther()
	s.Advance(2 * time.Second)
	if effects := s.ReceiveClaim(); len(coretest.Effects[Announce](effects)) != 0 || len(s.VIP().Claims) != 0 {
		t.Fatalf("a claim to a VIP that another node owns caused the effects %+v and Claims %+v, "+
			"want no announcement and no entry", effects, s.VIP().Claims)
	}
}
