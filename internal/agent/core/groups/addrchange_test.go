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
	did := s.Emitted[before:]
	shut := coretest.Effects[SetFence](did)
	off := coretest.Removals(did)
	if len(shut) == 0 || shut[0].Until != 0 || !slices.Equal(shut[0].Addrs, gone) || len(off) != 1 ||
		!slices.Equal(PlainAddrs(off[0].Remove.Addrs), gone) {
		t.Fatalf("fence %+v, removed %+v; want %v shut and taken off", shut, off, gone)
	}
	for _, e := range shut[1:] {
		if e.Until == 0 || slices.Contains(e.Addrs, gone[0]) {
			t.Fatalf("then the fence of %v is set to %v", e.Addrs, e.Until)
		}
	}
	s.EffectCursor = len(s.Emitted)
	for _, e := range coretest.Effects[ResolveLinks](did) {
		s.Step(coretest.ResolvedOn("eth0", e))
	}
	s.AdvanceWithoutInstall(coretest.Lease)
	if len(coretest.Effects[ClearFence](s.Emitted[before:])) > 0 {
		t.Fatal("the entry is deleted before the address was seen gone")
	}
	s.Step(EnsureResult{Group: "web", Gen: off[0].Gen, Err: coretest.ErrKernel})
	s.AdvanceWithoutInstall(removeRetryInterval)
	if got := coretest.Removals(s.Emitted[before:]); len(got) != 2 {
		t.Fatalf("a removal that failed is tried %d times, want twice", len(got))
	}
	s.Step(EnsureResult{Group: "web", Gen: off[0].Gen, FenceClosedAt: s.Now})
	s.AdvanceWithoutInstall(10 * time.Millisecond)
	if got := coretest.Effects[ClearFence](s.Emitted[before:]); len(got) != 1 || !slices.Equal(got[0].Addrs, gone) {
		t.Fatalf("deleted %+v, want the entry of %v", got, gone)
	}
	s.AdvanceWithoutInstall(2 * coretest.Lease)
	did = s.Emitted[before:]
	if v := s.VIP(); v.State != "active" || s.HasRelease(did) || len(coretest.Transitions(did)) > 0 ||
		len(coretest.Installs(did)) > 0 {
		t.Fatalf("the group is %s, released: %v, hooks told %q, bound %+v",
			v.State, s.HasRelease(did), coretest.Transitions(did), coretest.Installs(did))
	}
}

// If anything else happens while an address is leaving, the whole group must close. The release may
// be sent only when all addresses are gone, including the one that was leaving.
func TestCloseDuringAddressRemoval(t *testing.T) {
	for name, do := range map[string]func(s *coretest.SingleNode){
		"another owner": func(s *coretest.SingleNode) {
			s.Apply(fsm.Command{
				Assign: &fsm.Assign{
					Group:  "web",
					Owner:  s.Other.ID,
					Seen:   s.State.Assignments["web"].Epoch,
					Reason: fsm.ReasonMove,
				},
			})
		},
		"the fence of what leaves cannot be shut": func(s *coretest.SingleNode) {
			s.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel})
		},
		"another device": func(s *coretest.SingleNode) {
			all := coretest.Effects[ResolveLinks](s.Emitted)
			s.Step(coretest.ResolvedOn("eth1", all[len(all)-1]))
		},
		"no device": func(s *coretest.SingleNode) {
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
			off := coretest.Removals(s.Emitted[second:])
			if len(off) != 1 || !slices.Equal(PlainAddrs(off[0].Remove.Addrs),
				[]netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}) {
				t.Fatalf("taken off: %+v, want both", off)
			}
			s.Step(EnsureResult{Group: "web", Gen: first.Gen, FenceClosedAt: s.Now})
			s.AdvanceWithoutInstall(50 * time.Millisecond)
			if s.HasRelease(s.Emitted[before:]) {
				t.Fatal("released when only what left it before was gone")
			}
			s.Step(EnsureResult{Group: "web", Gen: off[0].Gen, FenceClosedAt: s.Now})
			s.AdvanceWithoutInstall(50 * time.Millisecond)
			if !s.HasRelease(s.Emitted[before:]) {
				t.Fatal("not released")
			}
		})
	}
}

// However quickly changes follow each other, an address that is in all of them must be served
// throughout. In the end exactly the addresses of the last change must be installed, with an open
// fence.
func TestConsecutiveAddressChanges(t *testing.T) {
	for seed := range uint64(300) {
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
		there := map[netip.Addr]bool{want[0]: true}
		open := map[netip.Addr]bool{want[0]: true}
		for _, e := range s.Emitted[before:] {
			switch e := e.(type) {
			case SetFence:
				for _, a := range e.Addrs {
					if open[a] = e.Until != 0; a == want[0] && e.Until == 0 {
						t.Fatalf("seed %d: the address that stays is shut", seed)
					}
				}
			case ClearFence:
				for _, a := range e.Addrs {
					if delete(open, a); there[a] {
						t.Fatalf("seed %d: the entry of %v is deleted, and it is on the host", seed, a)
					}
				}
			case Ensure:
				for _, p := range e.Remove.Addrs {
					delete(there, p.Prefix.Addr())
				}
				for _, p := range e.Addrs {
					if there[p.Prefix.Addr()] = true; !open[p.Prefix.Addr()] {
						t.Fatalf("seed %d: %v is put on the host behind a shut fence, or none", seed, p)
					}
				}
			}
		}
		if has := slices.SortedFunc(maps.Keys(there), netip.Addr.Compare); !slices.Equal(has, want) ||
			!maps.Equal(there, open) || s.VIP().State != "active" || s.NextGroupState().Since == 0 {
			t.Fatalf("seed %d: want %v, on the host is %v, and the fence is open for %v; it says %+v",
				seed, want, has, open, s.NextGroupState())
		}
	}
}

// An address that joins a group must be probed, given a fence entry and installed on its own, and
// then announced.
func TestAddressJoinsAnOpenGroup(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
	s.SetAddresses(coretest.Addr, coretest.OtherAddr)
	all := coretest.Effects[ResolveLinks](s.Emitted)
	if r := s.NextGroupState(); r.Phase != election.PhaseOpen || r.Since != 0 {
		t.Fatalf("it says %+v, and has not all addresses yet", r)
	}
	// It looks again if no answer came.
	all = append(all, coretest.Effects[ResolveLinks](s.Emitted)...)
	s.Emitted = nil
	s.EffectCursor = 0
	s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
	s.Advance(time.Second)
	fresh := []vipctl.Address{{Link: "eth0", Prefix: coretest.OtherAddr}}
	asked := coretest.Effects[Probe](s.Emitted)
	bound := coretest.Installs(s.Emitted)
	if len(asked) != 1 || !slices.Equal(asked[0].Addrs, fresh) || len(bound) != 1 ||
		!slices.Equal(bound[0].Addrs, fresh) {
		t.Fatalf("asked for %+v, bound %+v; want %v", asked, bound, fresh)
	}
	fenced := false
	for _, e := range s.Emitted {
		switch e := e.(type) {
		case SetFence:
			if e.Until == 0 {
				t.Fatalf("the fence of %v is shut", e.Addrs)
			}
			fenced = fenced || slices.Contains(e.Addrs, coretest.OtherAddr.Addr())
		case Ensure:
			if !fenced {
				t.Fatal("bound before its fence was written")
			}
		case Announce:
			if !slices.Contains(e.Addrs, fresh[0]) {
				t.Fatalf("announced %v, want %v among them", e.Addrs, fresh)
			}
		}
	}
	if n := len(coretest.Effects[Announce](s.Emitted)); n != 2 {
		t.Fatalf("announced %d times in the first second, want 2", n)
	}
	if r := s.NextGroupState(); r.Phase != election.PhaseOpen || r.Since == 0 || s.VIP().Problem != "" {
		t.Fatalf("it says %+v, status %+v", r, s.VIP())
	}
}

// An address that another host uses must not join the group. The status must report the conflict,
// and the other addresses must still be served.
func TestConflictOnJoiningAddress(t *testing.T) {
	s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
	s.SetAddresses(coretest.Addr, coretest.OtherAddr)
	all := coretest.Effects[ResolveLinks](s.Emitted)
	s.Step(coretest.ResolvedOn("eth0", all[len(all)-1]))
	asked := coretest.Effects[Probe](s.Emitted)
	s.Step(Probed{
		Group: "web",
		Gen:   asked[len(asked)-1].Gen,
		Addr:  coretest.OtherAddr.Addr(),
		MAC:   "02:00:00:00:00:99",
	})
	s.EffectCursor = len(s.Emitted)
	s.Advance(900 * time.Millisecond)
	if v := s.VIP(); v.State != "active" || v.Problem != "10.0.0.201 is at 02:00:00:00:00:99" {
		t.Fatalf("status %+v", v)
	}
	if r := s.NextGroupState(); r.Unfit != 0 || r.Since != 0 {
		t.Fatalf("it says %+v; no other node could do better", r)
	}
	s.Advance(200 * time.Millisecond)
	if v := s.VIP(); v.Problem != "" || s.NextGroupState().Since == 0 {
		t.Fatalf("the other host is gone: %+v", v)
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
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "db", Owner: s.Other.ID, Reason: fsm.ReasonFirst}})
	s.Advance(time.Second)
	before := len(s.Emitted)
	doc = s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = []netip.Prefix{coretest.Addr}
	doc.Groups[1].Addresses = []netip.Prefix{coretest.ThirdAddr, coretest.OtherAddr}
	s.ReplaceConfig(doc)
	if got := coretest.Removals(s.Emitted[before:]); len(got) != 1 || len(got[0].Remove.Addrs) != 2 {
		t.Fatalf("taken off: %+v, want both", got)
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
		"the fence was shut":        {want: 0},
		"the lifetime is the fence": {lifetime: true, want: election.GraceBPF},
		"it could not be shut":      {fails: true, want: election.GraceBPF},
	} {
		s := coretest.NewOwnerWithAddrs(t, coretest.Addr)
		s.Core.Shared.LifetimeFence = tt.lifetime
		before := len(s.Emitted)
		s.Apply(fsm.Command{
			Assign: &fsm.Assign{
				Group:  "web",
				Owner:  s.Other.ID,
				Seen:   s.State.Assignments["web"].Epoch,
				Reason: fsm.ReasonMove,
			},
		})
		if tt.fails {
			s.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel})
		}
		off := coretest.Removals(s.Emitted[before:])
		shut := s.Now
		s.Now = s.Now.Add(20 * time.Millisecond)
		s.Step(EnsureResult{Group: "web", Gen: off[len(off)-1].Gen, FenceClosedAt: shut})
		gone := s.Now
		for !s.HasRelease(s.Emitted[before:]) && s.Now.Sub(gone) < time.Second {
			s.Step(TimerFired{})
		}
		if got := s.Now.Sub(gone); got != tt.want {
			t.Errorf("%s: released %v after the address was gone, want %v", name, got, tt.want)
		}
	}
}

// The result of a probe must apply only to the addresses that were probed.
func TestOutdatedProbeResultIsIgnored(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.FinishCleanup()
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Self.ID, Reason: fsm.ReasonFirst}})
	s.Step(coretest.ResolvedOn("eth0", coretest.Effects[ResolveLinks](s.Emitted)[0]))
	for end := s.Now.Add(time.Second); s.Now.Before(end) &&
		len(coretest.Effects[Probe](s.Emitted)) == 0; s.Step(TimerFired{}) {
		for _, e := range coretest.Effects[WriteLeaseBound](s.Emitted) {
			s.Step(LeaseBoundWritten{Bound: e.Bound})
		}
	}
	first := coretest.Effects[Probe](s.Emitted)
	if len(first) != 1 {
		t.Fatalf("asked %d times", len(first))
	}
	s.SetAddresses(coretest.OtherAddr)
	s.Step(Probed{Group: "web", Gen: first[0].Gen})
	s.Advance(time.Second)
	got := coretest.Effects[Probe](s.Emitted)
	if len(got) != 2 || !slices.Equal(got[1].Addrs, []vipctl.Address{{Link: "eth0", Prefix: coretest.OtherAddr}}) ||
		s.VIP().State != "active" {
		t.Fatalf("asked for %+v, and the group is %s; want %s asked for before it is held",
			got, s.VIP().State, coretest.OtherAddr)
	}
}
