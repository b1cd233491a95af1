package groups_test

import (
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl"
)

const removeRetryInterval = 100 * time.Millisecond

// An address that leaves an open group must be fenced off, removed, confirmed gone and deleted from
// the fence, in that order. The other addresses must neither close nor expire, and no release may
// be sent.
func TestAddressLeavesAnOpenGroup(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
	before := len(s.Emitted)
	s.SetAddresses(coretest.Addr)
	gone := []netip.Addr{coretest.OtherAddr.Addr()}
	effects := s.Emitted[before:]
	fenceWrites := coretest.Effects[SetFence](effects)
	removals := coretest.Removals(effects)
	if len(fenceWrites) == 0 || fenceWrites[0].Until != 0 || !slices.Equal(fenceWrites[0].Addrs, gone) ||
		len(removals) != 1 ||
		!slices.Equal(PlainAddrs(removals[0].Remove.Addrs), gone) {
		t.Fatalf("after an address left the group: fence writes %+v, removals %+v; "+
			"want the fence closed first and one removal, both for only %v", fenceWrites, removals, gone)
	}
	for _, e := range fenceWrites[1:] {
		if e.Until == 0 || slices.Contains(e.Addrs, gone[0]) {
			t.Fatalf("a later fence write sets %v to %v, want only open deadlines for the address that stays",
				e.Addrs, e.Until)
		}
	}
	s.EffectCursor = len(s.Emitted)
	for _, e := range coretest.Effects[ResolveLinks](effects) {
		s.Step(coretest.ResolvedOn("eth0", e))
	}
	s.AdvanceWithoutInstall(coretest.Lease)
	if len(coretest.Effects[ClearFence](s.Emitted[before:])) > 0 {
		t.Fatal("the fence entry was deleted before the address removal was confirmed, want it kept until then")
	}
	s.Step(EnsureResult{Group: "web", Gen: removals[0].Gen, Err: coretest.ErrKernel})
	s.AdvanceWithoutInstall(removeRetryInterval)
	if got := coretest.Removals(s.Emitted[before:]); len(got) != 2 {
		t.Fatalf("after a failed removal there are %d removal requests in total, want 2", len(got))
	}
	s.Step(EnsureResult{Group: "web", Gen: removals[0].Gen, FenceClosedAt: s.Now})
	s.AdvanceWithoutInstall(10 * time.Millisecond)
	if got := coretest.Effects[ClearFence](s.Emitted[before:]); len(got) != 1 || !slices.Equal(got[0].Addrs, gone) {
		t.Fatalf("after the removal was confirmed, ClearFence effects = %+v, want one for %v", got, gone)
	}
	s.AdvanceWithoutInstall(2 * coretest.Lease)
	effects = s.Emitted[before:]
	if v := s.VIP(); v.State != "active" || s.HasRelease(effects) || len(coretest.Transitions(effects)) > 0 ||
		len(coretest.Installs(effects)) > 0 {
		t.Fatalf("after an address left: state %q, release sent %t, transitions %q, installs %+v; "+
			"want active with no release, transitions or installs",
			v.State, s.HasRelease(effects), coretest.Transitions(effects), coretest.Installs(effects))
	}
}

// If anything else happens while an address is leaving, the whole group must close. The release may
// be sent only when all addresses are gone, including the one that was leaving.
func TestCloseDuringAddressRemoval(t *testing.T) {
	for name, do := range map[string]func(s *coretest.SingleNode){
		"reassigned to another node": func(s *coretest.SingleNode) {
			s.AssignToOther()
		},
		"closing the fence fails": func(s *coretest.SingleNode) {
			s.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel})
		},
		"interface changes": func(s *coretest.SingleNode) {
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(coretest.ResolvedOn("eth1", all[len(all)-1]))
		},
		"interface disappears": func(s *coretest.SingleNode) {
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(LinksResolved{Group: "web", Gen: all[len(all)-1].Gen, Err: coretest.ErrKernel})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
			before := len(s.Emitted)
			s.SetAddresses(coretest.Addr)
			first := coretest.Removals(s.Emitted[before:])[0]
			second := len(s.Emitted)
			do(s)
			removals := coretest.Removals(s.Emitted[second:])
			if len(removals) != 1 || !slices.Equal(PlainAddrs(removals[0].Remove.Addrs),
				[]netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}) {
				t.Fatalf("removals when the group closes = %+v, want one with both the remaining and the leaving address",
					removals)
			}
			s.Step(EnsureResult{Group: "web", Gen: first.Gen, FenceClosedAt: s.Now})
			s.AdvanceWithoutInstall(50 * time.Millisecond)
			if s.HasRelease(s.Emitted[before:]) {
				t.Fatal("a release was sent when only the leaving address was gone, want none until all addresses are gone")
			}
			s.Step(EnsureResult{Group: "web", Gen: removals[0].Gen, FenceClosedAt: s.Now})
			s.AdvanceWithoutInstall(50 * time.Millisecond)
			if !s.HasRelease(s.Emitted[before:]) {
				t.Fatal("no release was sent after all addresses were removed, want one")
			}
		})
	}
}

// However quickly changes follow each other, an address that is in all of them must be served
// throughout. In the end exactly the addresses of the last change must be installed, with an open
// fence.
func TestConsecutiveAddressChanges(t *testing.T) {
	for seed := range uint64(tier.Size(30, 300)) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
		before := len(s.Emitted)
		var want []netip.Addr
		for range 2 + random.IntN(8) {
			want = []netip.Addr{coretest.Addr.Addr()}
			doc := []netip.Prefix{coretest.Addr}
			for _, p := range []netip.Prefix{coretest.OtherAddr, coretest.ThirdAddr,
				netip.MustParsePrefix("10.0.0.203/24")} {
				if random.IntN(2) == 0 {
					want = append(want, p.Addr())
					doc = append(doc, p)
				}
			}
			s.SetAddresses(doc...)
			s.Advance(time.Duration(random.IntN(9)) * time.Millisecond)
		}
		s.Advance(time.Second)
		installed := map[netip.Addr]bool{want[0]: true}
		open := map[netip.Addr]bool{want[0]: true}
		for _, e := range s.Emitted[before:] {
			switch e := e.(type) {
			case SetFence:
				for _, a := range e.Addrs {
					open[a] = e.Until != 0
					if a == want[0] && e.Until == 0 {
						t.Fatalf("seed %d: the fence was closed for %v, which is in every configuration; want it open",
							seed, a)
					}
				}
			case ClearFence:
				for _, a := range e.Addrs {
					delete(open, a)
					if installed[a] {
						t.Fatalf("seed %d: the fence entry of %v was deleted while the address is installed, "+
							"want it removed first", seed, a)
					}
				}
			case Ensure:
				for _, p := range e.Remove.Addrs {
					delete(installed, p.Prefix.Addr())
				}
				for _, p := range e.Addrs {
					installed[p.Prefix.Addr()] = true
					if !open[p.Prefix.Addr()] {
						t.Fatalf("seed %d: %v was installed without an open fence entry, want the fence opened first",
							seed, p)
					}
				}
			}
		}
		if got := slices.SortedFunc(maps.Keys(installed), netip.Addr.Compare); !slices.Equal(got, want) ||
			!maps.Equal(installed, open) || s.VIP().State != "active" || s.NextGroupState().Since == 0 {
			t.Fatalf("seed %d: installed %v, fence entries %v, state %q, renewal %+v; "+
				"want exactly %v installed and open, state active and a nonzero Since",
				seed, got, open, s.VIP().State, s.NextGroupState(), want)
		}
	}
}

// An address that joins a group must be probed, given a fence entry and installed on its own, and
// then announced.
func TestAddressJoinsAnOpenGroup(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
	s.SetAddresses(coretest.Addr, coretest.OtherAddr)
	all := coretest.Effects[ResolveLinks](s.Emitted)
	if r := s.NextGroupState(); r.Phase != election.PhaseServing || r.Since != 0 {
		t.Fatalf("while an address is still joining, the renewal reports %+v, want phase open and Since = 0", r)
	}
	// The core repeats the interface lookup if it gets no result.
	all = append(all, coretest.Effects[ResolveLinks](s.Emitted)...)
	s.Emitted = nil
	s.EffectCursor = 0
	s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
	s.Advance(time.Second)
	added := []vipctl.Address{{Link: "eth0", Prefix: coretest.OtherAddr}}
	probes := coretest.Effects[Probe](s.Emitted)
	installs := coretest.Installs(s.Emitted)
	if len(probes) != 1 || !slices.Equal(probes[0].Addrs, added) || len(installs) != 1 ||
		!slices.Equal(installs[0].Addrs, added) {
		t.Fatalf("probes %+v, installs %+v; want one of each, for only the new address %v", probes, installs, added)
	}
	fenced := false
	for _, e := range s.Emitted {
		switch e := e.(type) {
		case SetFence:
			if e.Until == 0 {
				t.Fatalf("the fence was closed for %v while an address joined, want it to stay open", e.Addrs)
			}
			fenced = fenced || slices.Contains(e.Addrs, coretest.OtherAddr.Addr())
		case Ensure:
			if !fenced {
				t.Fatal("the new address was installed before its fence entry was written, want the fence first")
			}
		case Announce:
			if !slices.Contains(e.Addrs, added[0]) {
				t.Fatalf("an announcement covers %v, want it to include the new address %v", e.Addrs, added)
			}
		}
	}
	if n := len(coretest.Effects[Announce](s.Emitted)); n != 2 {
		t.Fatalf("the new address was announced %d times in the first second, want 2", n)
	}
	if r := s.NextGroupState(); r.Phase != election.PhaseServing || r.Since == 0 || s.VIP().Problem != "" {
		t.Fatalf("after the address has joined: renewal %+v, status %+v; want phase open, a nonzero Since and no problem",
			r, s.VIP())
	}
}

// An address that another host uses must not join the group. The status must report the conflict,
// and the other addresses must still be served.
func TestConflictOnJoiningAddress(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
	s.SetAddresses(coretest.Addr, coretest.OtherAddr)
	all := coretest.Effects[ResolveLinks](s.Emitted)
	s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
	probes := coretest.Effects[Probe](s.Emitted)
	s.Step(Probed{
		Group: "web",
		Gen:   probes[len(probes)-1].Gen,
		Addr:  coretest.OtherAddr.Addr(),
		MAC:   "02:00:00:00:00:99",
	})
	s.EffectCursor = len(s.Emitted)
	s.Advance(900 * time.Millisecond)
	if v := s.VIP(); v.State != "active" || v.Problem != "10.0.0.201 is at 02:00:00:00:00:99" {
		t.Fatalf("with a conflict on the joining address, status = %+v, want state active and the conflict as its problem",
			v)
	}
	if r := s.NextGroupState(); r.Unfit != 0 || r.Since != 0 {
		t.Fatalf("with a conflict on the joining address, the renewal reports %+v, "+
			"want Unfit = 0 (a move would not help) and Since = 0", r)
	}
	s.Advance(200 * time.Millisecond)
	if v := s.VIP(); v.Problem != "" || s.NextGroupState().Since == 0 {
		t.Fatalf("after the conflicting host is gone, status = %+v, want no problem, and a nonzero Since in the renewal",
			v)
	}
}

// If an address moves to a group on another node, its old group must be released entirely and
// immediately. Otherwise the other node would have to wait for the lease records to expire.
func TestAddressForAnotherNode(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr, coretest.OtherAddr)
	doc := s.State.Document
	db := doc.Groups[0]
	db.Name = "db"
	db.Addresses = []netip.Prefix{coretest.ThirdAddr}
	db.VRRP.ID = 52
	doc.Groups = append(slices.Clone(doc.Groups), db)
	s.ReplaceConfig(doc)
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "db", Owner: s.Other.ID, Reason: fsm.ReasonFirstOwner}})
	s.Advance(time.Second)
	before := len(s.Emitted)
	doc = s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = []netip.Prefix{coretest.Addr}
	doc.Groups[1].Addresses = []netip.Prefix{coretest.ThirdAddr, coretest.OtherAddr}
	s.ReplaceConfig(doc)
	if got := coretest.Removals(s.Emitted[before:]); len(got) != 1 || len(got[0].Remove.Addrs) != 2 {
		t.Fatalf("after an address moved to another node's group, removals = %+v, "+
			"want one with both addresses of the old group", got)
	}
}

// The release waits until the frames that passed the fence have left the host. The wait counts from
// the closing of the fence if that time is known, and never ends before the addresses are gone.
func TestReleaseWaitsForQueuesToFlush(t *testing.T) {
	for name, tt := range map[string]struct {
		lifetime bool
		fails    bool
		want     time.Duration
	}{
		"fence closed":             {want: 0},
		"fence: lifetime":          {lifetime: true, want: election.GraceWithBPFFence},
		"closing the fence failed": {fails: true, want: election.GraceWithBPFFence},
	} {
		s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
		s.Core.Shared.LifetimeFence = tt.lifetime
		before := len(s.Emitted)
		s.AssignToOther()
		if tt.fails {
			s.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel})
		}
		removals := coretest.Removals(s.Emitted[before:])
		closedAt := s.Now
		s.Now = s.Now.Add(20 * time.Millisecond)
		s.Step(EnsureResult{Group: "web", Gen: removals[len(removals)-1].Gen, FenceClosedAt: closedAt})
		removedAt := s.Now
		for !s.HasRelease(s.Emitted[before:]) && s.Now.Sub(removedAt) < time.Second {
			s.Step(TimerFired{})
		}
		if got := s.Now.Sub(removedAt); got != tt.want {
			t.Errorf("%s: the release was sent %v after the address was removed, want %v", name, got, tt.want)
		}
	}
}

// The result of a probe must apply only to the addresses that were probed.
func TestOutdatedProbeResultIsIgnored(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.FinishCleanup()
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirstOwner}})
	s.Step(coretest.ResolvedOn("eth0", coretest.Effects[ResolveLinks](s.Emitted)[0]))
	end := s.Now.Add(time.Second)
	for s.Now.Before(end) && len(coretest.Effects[Probe](s.Emitted)) == 0 {
		for _, e := range coretest.Effects[WriteLeaseBound](s.Emitted) {
			s.Step(LeaseBoundWritten{Bound: e.Bound})
		}
		s.Step(TimerFired{})
	}
	first := coretest.Effects[Probe](s.Emitted)
	if len(first) != 1 {
		t.Fatalf("setup: the new owner emitted %d probes, want 1", len(first))
	}
	s.SetAddresses(coretest.OtherAddr)
	s.Step(Probed{Group: "web", Gen: first[0].Gen})
	s.Advance(time.Second)
	got := coretest.Effects[Probe](s.Emitted)
	if len(got) != 2 || !slices.Equal(got[1].Addrs, []vipctl.Address{{Link: "eth0", Prefix: coretest.OtherAddr}}) ||
		s.VIP().State != "active" {
		t.Fatalf("after the VIP changed during a probe: probes %+v, state %q; "+
			"want a second probe for %s, and then state active", got, s.VIP().State, coretest.OtherAddr)
	}
}
