package vrrpcompat

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

func TestChecksumDetector(t *testing.T) {
	var detector ChecksumDetector
	at := func(seconds int) election.Instant {
		return election.Instant(1_000_000_007).Add(sec * time.Duration(seconds))
	}
	if _, ok := detector.Source(); ok || detector.Variant() != ChecksumPseudoHeader {
		t.Fatalf("new ChecksumDetector: Variant() = %v, has a source = %t; want %v, false",
			detector.Variant(), ok, ChecksumPseudoHeader)
	}
	for _, c := range []struct {
		name        string
		at          int
		from        string
		variant     Checksum
		want        DetectResult
		wantVariant Checksum
	}{
		{"advert with the default variant", 0, "192.0.2.4", ChecksumPseudoHeader, DetectUnchanged,
			ChecksumPseudoHeader},
		{"second router with another variant, within the hold time", 9, "192.0.2.130", ChecksumPlain, DetectConflict,
			ChecksumPseudoHeader},
		{"first router again", 9, "192.0.2.4", ChecksumPseudoHeader, DetectUnchanged, ChecksumPseudoHeader},
		{"second router, 9s after the first", 18, "192.0.2.130", ChecksumPlain, DetectConflict, ChecksumPseudoHeader},
		{"second router, after the hold time", 19, "192.0.2.130", ChecksumPlain, DetectSwitched, ChecksumPlain},
		{"same router changes its variant", 20, "192.0.2.130", ChecksumGroupPseudoHeader, DetectSwitched,
			ChecksumGroupPseudoHeader},
		{"same router repeats its variant", 21, "192.0.2.130", ChecksumGroupPseudoHeader, DetectUnchanged,
			ChecksumGroupPseudoHeader},
		{"same router days later", 500_000, "192.0.2.130", ChecksumGroupPseudoHeader, DetectUnchanged,
			ChecksumGroupPseudoHeader},
	} {
		if got := detector.Learn(at(c.at), addrs(c.from)[0], c.variant); got != c.want ||
			detector.Variant() != c.wantVariant {
			t.Fatalf("%s: Learn() = %v, then Variant() = %v; want %v, %v",
				c.name, got, detector.Variant(), c.want, c.wantVariant)
		}
	}
	if from, ok := detector.Source(); !ok || from != highAddr {
		t.Errorf("Source() = %v, %v; want %v, true", from, ok, highAddr)
	}
	// The default variant has no hold time: the first advert with another variant replaces it.
	var fresh ChecksumDetector
	if got := fresh.Learn(at(0), lowAddr, ChecksumPlain); got != DetectSwitched || fresh.Variant() != ChecksumPlain {
		t.Errorf("new ChecksumDetector: Learn(ChecksumPlain) = %v, then Variant() = %v; want %v, %v",
			got, fresh.Variant(), DetectSwitched, ChecksumPlain)
	}
}
