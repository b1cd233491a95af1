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
			t.Fatalf("may be announced until %v, and the deadline is %v", e.Until, s.Deadline)
		}
	}
	if len(coretest.Effects[Announce](s.Emitted)) == 0 {
		t.Fatal("nothing was announced")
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
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	var said []netip.Addr
	last := election.Instant(0)
	first := 0
	for i, end := len(s.Emitted), s.Now.Add(time.Second); len(said) < len(addrs); {
		if s.Advance(time.Millisecond); s.Now > end {
			t.Fatalf("%d announced in a second", len(said))
		}
		for ; i < len(s.Emitted); i++ {
			switch e := s.Emitted[i].(type) {
			case Announce:
				late := s.Now.Sub(last) - vipctl.AnnounceChunk*addressInterval
				if len(e.Addrs) > vipctl.AnnounceChunk || late < -2*time.Millisecond ||
					said != nil && late > 10*time.Millisecond {
					t.Fatalf("%d addresses %v after those before", len(e.Addrs), s.Now.Sub(last))
				}
				if quiet := s.Deadline.Add(-election.AnnounceMargin); e.Until > quiet || e.First != (said == nil) {
					t.Fatalf("announced until %v, and nothing is to be said from %v; first: %v",
						e.Until, quiet, e.First)
				}
				said = append(said, PlainAddrs(e.Addrs)...)
				last = s.Now
			case AnnounceOnce:
				if len(e.Addrs) != len(addrs) || said != nil {
					t.Fatalf("the first word is of %d addresses, after %d were announced", len(e.Addrs), len(said))
				}
				first++
			case AnnounceUnicast:
				if len(said) < len(addrs) {
					t.Fatal("neighbours are told before everybody is")
				}
			}
		}
	}
	if first != 1 {
		t.Errorf("the first word was sent %d times", first)
	}
	slices.SortFunc(said, netip.Addr.Compare)
	if len(slices.Compact(said)) != len(addrs) {
		t.Fatalf("%d different addresses announced", len(slices.Compact(said)))
	}
	s.Advance(2 * unicastInterval)
	tell := coretest.Effects[AnnounceUnicast](s.Emitted)
	if len(tell) != 1 || len(tell[0].Addrs) != len(addrs) {
		t.Fatalf("told: %d times", len(tell))
	}
	s.Step(UnicastAnnounced{Group: "web", Gen: tell[0].Gen, More: true})
	before := len(s.Emitted)
	s.Advance(2 * unicastInterval)
	if next := coretest.Effects[AnnounceUnicast](s.Emitted[before:]); len(next) != 1 || next[0].Gen != tell[0].Gen ||
		next[0].Addrs != nil {
		t.Fatalf("told on: %+v", next)
	}
}

// Unicast announcements must not include addresses that have left the group.
func TestUnicastSkipsRemovedAddresses(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
	s.Advance(100 * time.Millisecond)
	first := coretest.Effects[AnnounceUnicast](s.Emitted)
	if len(first) != 1 || len(first[0].Addrs) != 2 {
		t.Fatalf("told %+v", first)
	}
	before := len(s.Emitted)
	s.SetAddresses(coretest.Addr)
	s.Step(UnicastAnnounced{Group: "web", Gen: first[0].Gen, More: true})
	s.Advance(100 * time.Millisecond)
	for _, e := range coretest.Effects[AnnounceUnicast](s.Emitted[before:]) {
		if e.Gen == first[0].Gen || !slices.Equal(PlainAddrs(e.Addrs), []netip.Addr{coretest.Addr.Addr()}) {
			t.Fatalf("told %+v", e)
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
	for i := range 5 * vipctl.AnnounceChunk {
		bulk.Addresses = append(bulk.Addresses,
			netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i / 250), byte(i % 250)}), 32))
	}
	doc.Groups = append(doc.Groups, bulk)
	s.Form(doc)
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	for _, g := range doc.Groups {
		s.Apply(fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	}
	s.Advance(2 * time.Second)
	first := map[string]int{}
	said := 0
	for _, e := range coretest.Effects[AnnounceOnce](s.Emitted) {
		first[e.Group] += len(e.Addrs)
	}
	for _, e := range coretest.Effects[Announce](s.Emitted) {
		if said++; e.First {
			first[e.Group] += len(e.Addrs)
		}
	}
	// What was announced before it was on the host is announced first once more.
	if first["bulk"] != len(bulk.Addresses)+vipctl.AnnounceChunk || first["web"] != 1 || said < 6 {
		t.Errorf("the first announcements were of %v addresses; then there were %d announcements", first, said)
	}
}

// A group that was released because a fence write failed is announced in the same way when it
// reopens.
func TestFirstAnnouncementAfterFenceFailure(t *testing.T) {
	var addrs []netip.Prefix
	for i := range 2 * vipctl.AnnounceChunk {
		addrs = append(addrs, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, 0, byte(1 + i)}), 16))
	}
	s := coretest.NewOwnerWithAddrs(t, addrs...)
	did := s.EffectsDuring(func() {
		s.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel})
		s.Advance(10 * time.Second)
	})
	if v := s.VIP(); v.State != "active" {
		t.Fatalf("the group is %s (%s)", v.State, v.Problem)
	}
	if said := coretest.Effects[AnnounceOnce](did); len(said) != 1 || len(said[0].Addrs) != len(addrs) {
		t.Errorf("%d first words, want one for all addresses", len(said))
	}
}

// A switch passes 50 ARP frames a second and drops the rest. Every address must pass within 30
// seconds, whether the addresses are in one group or in many.
func TestAnnouncementsPassASwitchThatDropsMost(t *testing.T) {
	const addrs, rate, burst = 100, 50, 20
	for _, groups := range []int{1, addrs} {
		s := coretest.NewSingleNode(t, time.Hour)
		doc := coretest.Document()
		one := doc.Groups[0]
		doc.Groups = nil
		one.VRRP = fsm.VRRP{}
		one.Addresses = nil
		for i := range groups {
			g := one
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
			s.Apply(fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
		}
		passed := map[netip.Addr]bool{}
		room := float64(burst)
		seen := len(s.Emitted)
		for range 3000 {
			s.Advance(10 * time.Millisecond)
			room = min(room+rate/100.0, burst)
			for _, e := range coretest.Effects[Announce](s.Emitted[seen:]) {
				for form := range 3 { // the last one is a question, by which nobody learns anything
					for _, a := range PlainAddrs(e.Addrs) {
						if room >= 1 {
							room--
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
			t.Errorf("in %d groups: the switch let %d of %d addresses pass", groups, len(passed), addrs)
		}
	}
}
