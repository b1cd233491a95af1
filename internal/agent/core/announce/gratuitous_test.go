package announce_test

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
	"github.com/quorate/quorate/vipctl"
)

const addressInterval = 200 * time.Microsecond

const unicastInterval = 3200 * time.Microsecond

// The node must stop sending shortly before the deadline.
func TestNothingIsSentAfterCutoff(t *testing.T) {
	s := coretest.NewOwner(t)
	s.AdvanceWithoutInstall(coretest.Lease)
	for _, e := range coretest.Effects[Announce](s.Emitted) {
		if e.Until.After(s.Deadline.Add(-20 * time.Millisecond)) {
			t.Fatalf("an announcement may be sent until %v, want at least 20ms before the lease deadline %v",
				e.Until, s.Deadline)
		}
	}
	if len(coretest.Effects[Announce](s.Emitted)) == 0 {
		t.Fatal("the new owner emitted no Announce effect, want at least one")
	}
}

// Each of a thousand addresses must be announced with one frame as soon as the fence opens, before
// the addresses are installed. The full announcements must follow in paced chunks, each before the
// group's current deadline. Unicast announcements must come last.
func TestThousandAddressesAreAnnounced(t *testing.T) {
	var addrs []netip.Prefix
	for i := range 1000 {
		addrs = append(addrs, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(1 + i%250)}), 16))
	}
	s := coretest.NewSingleNode(t, time.Hour)
	doc := coretest.Document()
	doc.Groups[0].Addresses = addrs
	doc.Groups[0].VRRP.ID = 0
	s.Form(doc)
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	var announced []netip.Addr
	lastChunkAt := election.Instant(0)
	onceCount := 0
	for i, end := len(s.Emitted), s.Now.Add(time.Second); len(announced) < len(addrs); {
		s.Advance(time.Millisecond)
		if s.Now > end {
			t.Fatalf("%d addresses were announced within a second, want all %d", len(announced), len(addrs))
		}
		for ; i < len(s.Emitted); i++ {
			switch e := s.Emitted[i].(type) {
			case Announce:
				late := s.Now.Sub(lastChunkAt) - vipctl.AnnounceBurstSize*addressInterval
				if len(e.Addrs) > vipctl.AnnounceBurstSize || late < -2*time.Millisecond ||
					announced != nil && late > 10*time.Millisecond {
					t.Fatalf("a chunk of %d addresses was announced %v after the previous one, "+
						"want at most %d addresses about every %v",
						len(e.Addrs), s.Now.Sub(lastChunkAt), vipctl.AnnounceBurstSize,
						vipctl.AnnounceBurstSize*addressInterval)
				}
				if cutoff := s.Deadline.Add(-election.AnnounceDeadlineMargin); e.Until > cutoff ||
					e.First != (announced == nil) {
					t.Fatalf("Announce has Until = %v, want at most the cutoff %v; and First = %t, "+
						"want it set only on the first chunk", e.Until, cutoff, e.First)
				}
				announced = append(announced, PlainAddrs(e.Addrs)...)
				lastChunkAt = s.Now
			case AnnounceOnce:
				if len(e.Addrs) != len(addrs) || announced != nil {
					t.Fatalf("AnnounceOnce covers %d addresses and follows the full announcement of %d, "+
						"want it to cover all and come first", len(e.Addrs), len(announced))
				}
				onceCount++
			case AnnounceUnicast:
				if len(announced) < len(addrs) {
					t.Fatalf("unicast announcements began after the broadcasts for %d addresses, want all %d first",
						len(announced), len(addrs))
				}
			}
		}
	}
	if onceCount != 1 {
		t.Errorf("AnnounceOnce was emitted %d times, want once", onceCount)
	}
	slices.SortFunc(announced, netip.Addr.Compare)
	if len(slices.Compact(announced)) != len(addrs) {
		t.Fatalf("%d distinct addresses were announced, want %d", len(slices.Compact(announced)), len(addrs))
	}
	s.Advance(2 * unicastInterval)
	unicasts := coretest.Effects[AnnounceUnicast](s.Emitted)
	if len(unicasts) != 1 || len(unicasts[0].Addrs) != len(addrs) {
		t.Fatalf("got %d AnnounceUnicast effects after the broadcasts, want one that covers all addresses",
			len(unicasts))
	}
	s.Step(UnicastAnnounced{Group: "web", Gen: unicasts[0].Gen, More: true})
	before := len(s.Emitted)
	s.Advance(2 * unicastInterval)
	next := coretest.Effects[AnnounceUnicast](s.Emitted[before:])
	if len(next) != 1 || next[0].Gen != unicasts[0].Gen || next[0].Addrs != nil {
		t.Fatalf("after a result with More set, AnnounceUnicast effects = %+v, want one with the same Gen and no Addrs",
			next)
	}
}

// Unicast announcements must not include addresses that have left the group.
func TestUnicastSkipsRemovedAddresses(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
	s.Advance(100 * time.Millisecond)
	first := coretest.Effects[AnnounceUnicast](s.Emitted)
	if len(first) != 1 || len(first[0].Addrs) != 2 {
		t.Fatalf("AnnounceUnicast effects after the takeover = %+v, want one with both addresses", first)
	}
	before := len(s.Emitted)
	s.SetAddresses(coretest.Addr)
	s.Step(UnicastAnnounced{Group: "web", Gen: first[0].Gen, More: true})
	s.Advance(100 * time.Millisecond)
	for _, e := range coretest.Effects[AnnounceUnicast](s.Emitted[before:]) {
		if e.Gen == first[0].Gen || !slices.Equal(PlainAddrs(e.Addrs), []netip.Addr{coretest.Addr.Addr()}) {
			t.Fatalf("after an address left the group, AnnounceUnicast = %+v, want a new Gen and only %v",
				e, coretest.Addr.Addr())
		}
	}
}

// Each group must send its first announcement immediately, even behind a group with many addresses.
func TestFirstAnnouncementIsImmediate(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	doc := coretest.Document()
	doc.Groups[0].VRRP = fsm.VRRP{}
	bulk := doc.Groups[0]
	bulk.Name = "bulk"
	bulk.Addresses = nil
	for i := range 5 * vipctl.AnnounceBurstSize {
		bulk.Addresses = append(bulk.Addresses,
			netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(i % 250)}), 32))
	}
	doc.Groups = append(doc.Groups, bulk)
	s.Form(doc)
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	for _, g := range doc.Groups {
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	}
	s.Advance(2 * time.Second)
	first := map[string]int{}
	announcements := 0
	for _, e := range coretest.Effects[AnnounceOnce](s.Emitted) {
		first[e.Group] += len(e.Addrs)
	}
	for _, e := range coretest.Effects[Announce](s.Emitted) {
		announcements++
		if e.First {
			first[e.Group] += len(e.Addrs)
		}
	}
	// Addresses that were announced before their installation get a first announcement again
	// afterwards, so one chunk of bulk counts twice.
	if first["bulk"] != len(bulk.Addresses)+vipctl.AnnounceBurstSize || first["web"] != 1 || announcements < 6 {
		t.Errorf("first announcements covered %v addresses per group, with %d Announce effects in total; "+
			"want bulk:%d, web:1 and at least 6 effects", first, announcements,
			len(bulk.Addresses)+vipctl.AnnounceBurstSize)
	}
}

// A group that was released because a fence write failed is announced in the same way when it
// reopens.
func TestFirstAnnouncementAfterFenceFailure(t *testing.T) {
	var addrs []netip.Prefix
	for i := range 2 * vipctl.AnnounceBurstSize {
		addrs = append(addrs, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, 0, byte(1 + i)}), 16))
	}
	s := coretest.NewOwnerWithAddrs(t, addrs...)
	effects := s.EffectsDuring(func() {
		s.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel})
		s.Advance(10 * time.Second)
	})
	if v := s.VIP(); v.State != "active" {
		t.Fatalf("10s after a fence failure the group's state = %q (problem %q), want active", v.State, v.Problem)
	}
	if once := coretest.Effects[AnnounceOnce](effects); len(once) != 1 || len(once[0].Addrs) != len(addrs) {
		t.Errorf("the reopened group emitted %d AnnounceOnce effects, want one that covers all addresses", len(once))
	}
}

// A switch passes 50 ARP frames a second and drops the rest. Every address must pass within 30
// seconds, whether the addresses are in one group or in many.
func TestAnnouncementsPassASwitchThatDropsMost(t *testing.T) {
	const addrs, rate, burst = 100, 50, 20
	for _, groups := range []int{1, addrs} {
		s := coretest.NewSingleNode(t, time.Hour)
		doc := coretest.Document()
		template := doc.Groups[0]
		doc.Groups = nil
		template.VRRP = fsm.VRRP{}
		template.Addresses = nil
		for i := range groups {
			g := template
			g.Name = fmt.Sprintf("g%02d", i)
			for n := range addrs / groups {
				g.Addresses = append(g.Addresses,
					netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i), byte(1 + n)}), 16))
			}
			doc.Groups = append(doc.Groups, g)
		}
		s.Form(doc)
		s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
		for _, g := range doc.Groups {
			s.Apply(fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
		}
		passed := map[netip.Addr]bool{}
		tokens := float64(burst)
		seen := len(s.Emitted)
		for range 3000 {
			s.Advance(10 * time.Millisecond)
			tokens = min(tokens+rate/100.0, burst)
			for _, e := range coretest.Effects[Announce](s.Emitted[seen:]) {
				for form := range 3 { // the third frame is a request, which updates no neighbour cache
					for _, a := range PlainAddrs(e.Addrs) {
						if tokens >= 1 {
							tokens--
							if form < 2 {
								passed[a] = true
							}
						}
					}
				}
			}
			seen = len(s.Emitted)
		}
		if len(passed) != addrs {
			t.Errorf("with %d groups, the rate-limiting switch passed announcements for %d addresses within 30s, want all %d",
				groups, len(passed), addrs)
		}
	}
}

// A change of announce.refresh must apply from the next round on, however long the group has been up.
func TestRefreshChanges(t *testing.T) {
	const observed = 30 * time.Second
	for _, tt := range []struct{ from, to time.Duration }{
		{time.Second, 5 * time.Second},
		{10 * time.Second, time.Second},
		{0, 5 * time.Second},
		{time.Second, 0},
	} {
		s := coretest.NewOwner(t)
		setRefresh := func(refresh time.Duration) {
			doc := s.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			doc.Groups[0].Announce.Refresh = refresh
			s.ReplaceConfig(doc)
		}
		setRefresh(tt.from)
		s.Advance(58 * time.Second)
		setRefresh(tt.to)
		s.Advance(7 * time.Second) // the round in progress ends
		got := len(coretest.Effects[Announce](s.EffectsDuring(func() { s.Advance(observed) })))
		want := 0
		if tt.to > 0 {
			want = int(observed / tt.to)
		}
		// The address has a random place in each round, so one round more or less can be counted.
		if slack := min(want, 1); got < want-slack || got > want+slack {
			t.Errorf("after refresh changed from %v to %v: %d announcements in %v, want about %d",
				tt.from, tt.to, got, observed, want)
		}
	}
}

// The first rounds must keep the offsets of vipctl.Schedule, which `quorate explain` prints.
func TestInitialRoundsFollowTheSchedule(t *testing.T) {
	s := coretest.NewOwner(t)
	repeat := s.State.Document.Groups[0].Announce.Repeat
	s.Advance(time.Minute)
	var starts []election.Instant
	before := len(s.Emitted)
	s.SetAddresses(coretest.Addr, coretest.OtherAddr) // restarts the schedule
	for end := s.Now.Add(10 * time.Second); len(starts) < repeat && s.Now < end; s.Advance(time.Millisecond) {
		for range coretest.Effects[Announce](s.Emitted[before:]) {
			starts = append(starts, s.Now)
		}
		before = len(s.Emitted)
	}
	if len(starts) < repeat {
		t.Fatalf("%d rounds within 10s, want %d", len(starts), repeat)
	}
	for n, start := range starts[:repeat] {
		want, _ := vipctl.Schedule(repeat, 0).At(n)
		if got := start.Sub(starts[0]); (got - want).Abs() > 5*time.Millisecond {
			t.Errorf("round %d started %v after the first, want %v", n, got, want)
		}
	}
}
