package groups_test

import (
	"testing"
	"time"

	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

const defendInterval = 10 * time.Second

// When another host claims a VIP, the status must name that host, and the node must defend the VIP
// at most once every ten seconds.
func TestClaimIsReportedAndDefended(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(20 * time.Second) // past the announcements of the takeover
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
	s.Advance(defendInterval)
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
