package fsm

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// routed returns a group that is announced by BGP.
func routed() Group {
	g := group("web", "10.99.0.1/32")
	g.Announce.By = AnnounceByBGP
	return g
}

// TestRank checks that each owner in quick succession gets a shorter AS path, down to the minimum,
// and that the sequence restarts after a long quiet period.
func TestRank(t *testing.T) {
	s := formed(t, routed())
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for i, step := range []struct {
		after time.Duration
		want  int
	}{
		{0, MaxASPathLength}, // the first owner
		{time.Hour, 16}, {2*StaleRouteTime - 1, 11}, {time.Second, 6}, {time.Second, 1}, {time.Second, 1},
		{2 * StaleRouteTime, 16}, {0, 11},
	} {
		at = at.Add(step.after)
		c := assign("web", []InstanceID{a, b}[i%2], s.Assignments["web"].Epoch)
		c.At = at
		next := mustApply(t, s, c)
		if got := next.Assignments["web"].ASPathLength(); got != step.want {
			t.Errorf("owner %d, assigned %v after the previous one: ASPathLength() = %d, want %d",
				i, step.after, got, step.want)
		}
		// A node that restores a snapshot and applies a batch reaches the same result.
		stored := must.Get(s.Encode())(t)
		again := must.Get(DecodeState(stored))(t)
		all, errs := again.ApplyAll([]Entry{{again.Index + 1, 1, c}})
		if errs[0] != nil || all.Assignments["web"] != next.Assignments["web"] {
			t.Errorf("owner %d: ApplyAll() after a snapshot gives %+v, %v; want %+v as from Apply",
				i, all.Assignments["web"], errs[0], next.Assignments["web"])
		}
		s = next
	}
}

// TestPathLength checks that, with a longer route retention, all owners within that time shorten
// the path and earlier ones do not.
func TestPathLength(t *testing.T) {
	const kept = 2 * time.Minute
	s := formed(t, routed())
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for i, step := range []struct {
		after       time.Duration
		short, long int // the path length if routers retain routes for StaleRouteTime, and for longer
	}{
		{0, 21, 16},
		{time.Hour, 16, 16},
		{time.Minute, 16, 11},
		{time.Second, 11, 6},
		{3 * time.Minute, 16, 1},
		{time.Minute, 16, 1},
		{2 * kept, 16, 16},
	} {
		at = at.Add(step.after)
		c := assign("web", []InstanceID{a, b}[i%2], s.Assignments["web"].Epoch)
		c.At = at
		s = mustApply(t, s, c)
		short := s.ASPathLength("web", StaleRouteTime)
		long := s.ASPathLength("web", kept)
		if short != step.short || long != step.long {
			t.Errorf("owner %d, assigned %v after the previous one: ASPathLength() = %d, and %d with long retention; want %d and %d",
				i, step.after, short, long, step.short, step.long)
		}
	}
}

// TestNoRankOnALAN checks that LAN groups have no Rank, which releases below level 4 cannot decode.
func TestNoRankOnALAN(t *testing.T) {
	s := mustApply(t, formed(t, web), assign("web", a, 0), assign("web", b, 2))
	if got := s.Assignments["web"].Rank; got != 0 {
		t.Errorf("Rank of a LAN group = %d, want 0", got)
	}
}

// TestRoutedNeedsLevel checks that the first BGP group is rejected while some node may not support
// it, and that a cluster formed with one accepts more.
func TestRoutedNeedsLevel(t *testing.T) {
	other := routed()
	other.Name = "db"
	other.Addresses = []netip.Prefix{netip.MustParsePrefix("10.99.0.2/32")}
	for _, level := range []uint8{0, 1, 4, 5, Level} { // no release used levels 2 and 3
		old := formed(t, web)
		young := formed(t, routed())
		if level > 0 {
			old = mustApply(t, old, raise(level))
			young = mustApply(t, young, raise(level))
		}
		if err := old.Check(doc(web, other)); (err == nil) != (level >= 4) ||
			err != nil && !errors.Is(err, ErrBadDocument) {
			t.Errorf("Check(first BGP group) at level %d = %v, want ErrBadDocument below level 4 and nil otherwise",
				level, err)
		}
		if err := young.Check(doc(routed(), other)); err != nil {
			t.Errorf("Check(second BGP group) at level %d = %v, want nil", level, err)
		}
	}
}
