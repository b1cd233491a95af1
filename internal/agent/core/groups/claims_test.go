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
	if did := s.ReceiveClaim(); len(coretest.Effects[Announce](did)) != 1 {
		t.Fatalf("defended %d times, want once", len(coretest.Effects[Announce](did)))
	}
	s.Advance(time.Second)
	if did := s.ReceiveClaim(); len(coretest.Effects[Announce](did)) != 0 {
		t.Fatal("defended twice in a second")
	}
	v := s.VIP()
	if len(v.Claims) != 1 || v.Claims[0].MAC != coretest.OtherMAC || v.Claims[0].Count != 6 ||
		v.Claims[0].Address != coretest.Addr.Addr().String() || v.Problem == "" {
		t.Fatalf("status %+v, problem %q", v.Claims, v.Problem)
	}
	s.Advance(defendInterval)
	if did := s.ReceiveClaim(); len(coretest.Effects[Announce](did)) != 1 {
		t.Fatal("not defended any more")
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
	said := 0
	for i := range 20 {
		mac := coretest.OtherMAC
		if i%2 == 1 {
			mac = "02:00:00:00:00:98"
		}
		did := s.EffectsDuring(func() {
			s.Step(AddressClaimed{Link: "eth0", Addr: coretest.Addr.Addr(), MAC: mac, Count: 1})
		})
		said += len(coretest.Effects[Log](did))
	}
	if v := s.VIP(); said != 1 || len(v.Claims) != 1 || v.Claims[0].Count != 20 {
		t.Errorf("said %d times, status %+v", said, v.Claims)
	}
	s.Advance(defendInterval)
	if did := s.ReceiveClaim(); len(coretest.Effects[Log](did)) != 1 {
		t.Error("who claims it now is not named")
	}
}

// Claims just after a takeover are late frames from the previous owner. The node must defend the
// VIP without reporting a conflict. A node that does not hold the VIP must not respond.
func TestPreviousOwnerClaimIsNotReported(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Advance(500 * time.Millisecond)
	s.ReceiveClaim()
	if v := s.VIP(); len(v.Claims) != 0 {
		t.Fatalf("complains of %+v", v.Claims)
	}
	s.AssignToOther()
	s.Advance(2 * time.Second)
	if did := s.ReceiveClaim(); len(coretest.Effects[Announce](did)) != 0 || len(s.VIP().Claims) != 0 {
		t.Fatal("an address is defended that is another node's")
	}
}
