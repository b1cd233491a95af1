package vrrpcompat

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

func TestChecksumDetector(t *testing.T) {
	var m ChecksumDetector
	at := func(seconds int) election.Instant {
		return election.Instant(1_000_000_007).Add(sec * time.Duration(seconds))
	}
	if _, ok := m.Source(); ok || m.Variant() != PseudoHeader {
		t.Fatalf("a new mirror says %v", m.Variant())
	}
	for _, c := range []struct {
		name string
		at   int
		from string
		form Checksum
		want DetectResult
		then Checksum
	}{
		{"the default confirmed", 0, "192.0.2.4", PseudoHeader, DetectUnchanged, PseudoHeader},
		{"another router, another form, too soon", 9, "192.0.2.130", Plain, DetectConflict, PseudoHeader},
		{"the first again", 9, "192.0.2.4", PseudoHeader, DetectUnchanged, PseudoHeader},
		{"the other once more, nine seconds after the first", 18, "192.0.2.130", Plain, DetectConflict, PseudoHeader},
		{"the other, when the first was silent for long", 19, "192.0.2.130", Plain, DetectSwitched, Plain},
		{"the same router was set up anew", 20, "192.0.2.130", GroupPseudoHeader, DetectSwitched, GroupPseudoHeader},
		{"and agrees with itself", 21, "192.0.2.130", GroupPseudoHeader, DetectUnchanged, GroupPseudoHeader},
		{"after days it is not forgotten", 500_000, "192.0.2.130", GroupPseudoHeader, DetectUnchanged,
			GroupPseudoHeader},
	} {
		if got := m.Learn(at(c.at), addrs(c.from)[0], c.form); got != c.want || m.Variant() != c.then {
			t.Fatalf("%s: %v, form %v; want %v, %v", c.name, got, m.Variant(), c.want, c.then)
		}
	}
	if from, ok := m.Source(); !ok || from != highAddr {
		t.Errorf("the teacher is %v, %v", from, ok)
	}
	// What was only the default is learned as soon as anybody says otherwise.
	var fresh ChecksumDetector
	if got := fresh.Learn(at(0), lowAddr, Plain); got != DetectSwitched || fresh.Variant() != Plain {
		t.Errorf("a new mirror: %v, form %v", got, fresh.Variant())
	}
}
