package inherit_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// If a process finds out that this host may hold nothing before it knows what it may keep, it must shut and remove
// everything at once. That also applies while a sweep is on its way that would leave it alone.
func TestIneligibleHostDropsInherited(t *testing.T) {
	want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	for name, tt := range map[string]struct {
		before, then, after func(r *coretest.RestartedNode)
	}{
		"a bare device, nothing is applied yet": {
			func(*coretest.RestartedNode) {}, func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{Err: coretest.ErrKernel}) }, func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{}) },
		},
		"a bare device, while the host is swept": {
			func(r *coretest.RestartedNode) { r.Step(Applied{State: r.State}) }, func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{Err: coretest.ErrKernel}) }, func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{}) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
			tt.before(r)
			tt.then(r)
			if got := r.ClosedAddrs(); !slices.Equal(got, want) {
				t.Fatalf("shuts %v, want %v", got, want)
			}
			sweeps := coretest.StartupCleanups(r.Emitted)
			if off := sweeps[len(sweeps)-1].Remove.Addrs; len(slicesx.Difference(want, PlainAddrs(off))) > 0 {
				t.Fatalf("takes off %+v, want %v among them", off, want)
			}
			if len(sweeps) > 1 { // the first one left them alone
				r.Step(EnsureResult{Gen: sweeps[0].Gen})
			}
			if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 0 {
				t.Fatalf("forgets %v too early", got)
			}
			tt.after(r) // what was shut stays shut
			r.FinishStartup("eth0")
			again := r.EffectsDuring(r.FinishCleanup)
			if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 1 || !slices.Equal(got[0].Addrs, want) {
				t.Errorf("forgets the entries of %v, want %v once", got, want)
			}
			if v := r.Group("web"); v.Open || len(coretest.StartupCleanups(again)) > 0 {
				t.Errorf("sweeps once more: %+v, and web is %s", again, v.State)
			}
		})
	}
}

// A node may not get its log, for instance because the others do not know it any more. Then it must not keep an address
// whose deadline is over. It removes the address, tries again if that fails, and deletes the entry in the fence. A
// reply that comes after the sweep must not count.
func TestInheritedExpiresBeforeCleanup(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
	want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	off := func(within time.Duration) []Ensure {
		return coretest.StartupCleanups(r.EffectsDuring(func() { r.AdvanceWithoutInstall(within) }))
	}
	if got := off(coretest.InheritedLease - coretest.RenewInterval); len(got) != 0 || len(r.ClosedAddrs()) != 0 {
		t.Fatalf("takes off %v and shuts %v, and nothing has run out", got, r.ClosedAddrs())
	}
	first := off(2 * coretest.RenewInterval)
	if len(first) != 1 || !slices.Equal(PlainAddrs(first[0].Remove.Addrs), want) || !slices.Equal(r.ClosedAddrs(), want) {
		t.Fatalf("takes off %+v and shuts %v, want %v", first, r.ClosedAddrs(), want)
	}
	r.Step(EnsureResult{Gen: first[0].Gen, Err: coretest.ErrKernel})
	second := off(cleanupRetryInterval + coretest.RenewInterval)
	if len(second) != 1 || len(coretest.Effects[ClearFence](r.Emitted)) != 0 {
		t.Fatalf("tried again: %+v; forgotten: %v", second, coretest.Effects[ClearFence](r.Emitted))
	}
	late := EnsureResult{Gen: first[0].Gen}
	r.Step(late)
	if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 0 {
		t.Fatalf("forgets %v by an old reply", got)
	}
	r.Step(EnsureResult{Gen: second[0].Gen})
	if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 1 || !slices.Equal(got[0].Addrs, want) {
		t.Fatalf("forgets %v, want %v", got, want)
	}
	if len(r.Releases()) != 0 {
		t.Fatalf("released %v before the host was swept", r.Releases())
	}
}

// If the fence cannot be shut for what an earlier process left, that runs out by itself, and must be removed all the same.
// The agent leaves out the removal that follows such a write, so there must be another one without a write.
func TestCleanupAfterFenceFailure(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
	r.Step(FenceAttachResult{Err: coretest.ErrKernel})
	did := r.EffectsDuring(func() { r.Step(FenceFailed{Err: coretest.ErrKernel}) })
	if off := coretest.StartupCleanups(did); len(off) != 1 || len(off[0].Remove.Addrs) != 2 || len(coretest.Effects[SetFence](did)) != 0 {
		t.Fatalf("done about it: %+v, want both taken off", did)
	}
}

// The same reply must not count after the sweep, because the address may be held again by then.
func TestLateRemovalResultIsIgnored(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
	r.Step(FenceAttachResult{Err: coretest.ErrKernel})
	off := coretest.StartupCleanups(r.Emitted)
	r.Step(FenceAttachResult{})
	r.FinishStartup("eth0")
	did := r.EffectsDuring(func() { r.Step(EnsureResult{Gen: off[0].Gen}) })
	if got := coretest.Effects[ClearFence](did); len(got) != 0 {
		t.Fatalf("forgets the entries of %v after the sweep", got)
	}
}

// A release ends all notes of its group. The earlier process may have held an address as part of this group that is in
// another group now. So there must be no release while anything that was kept can be open by the lease of the earlier
// process. Afterwards the release has the stamp of the instant at which the group was really let go.
func TestReleaseWaitsForInheritedLease(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.ThirdAddr) // nothing of web is on the host, so it has nothing to let go
	r.FinishStartup("eth0")
	let := r.Now
	for r.Now.Before(r.Inherited[0].Until) {
		if got := r.Releases(); len(got) != 0 {
			t.Fatalf("%v released %v before what was kept is over", got, r.Inherited[0].Until.Sub(r.Now))
		}
		r.Step(TimerFired{})
	}
	for _, e := range coretest.Removals(r.Emitted) {
		r.Step(EnsureResult{Group: e.Group, Gen: e.Gen, FenceClosedAt: r.Now})
	}
	r.Emitted, r.EffectCursor = nil, 0
	r.AdvanceWithoutInstall(coretest.RenewInterval + 2*election.GraceBPF)
	if got := r.Releases(); !slices.Contains(got, "web") {
		t.Fatalf("released %v, want web by now", got)
	}
	if at := r.ReleaseStamps["web"]; at.Sub(let) > 2*election.GraceBPF {
		t.Errorf("stamped %v after it was let go", at.Sub(let))
	}
}

// A node whose log was empty at the start cannot have the right to hold what it finds. It must shut it before anything
// else.
func TestEmptyLogInheritsNothing(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr, coretest.ThirdAddr)
	r.Start(election.LogAtStart{})
	if got := r.ClosedAddrs(); len(got) != 3 {
		t.Fatalf("shuts %v in its first step, want all three", got)
	}
	r.FinishStartup("eth0")
	if r.Group("db").Open {
		t.Fatal("db is open")
	}
}

// A process that stands for election at once, because it was the leader before its restart, must be the only candidate.
// So the others have to wait as long as the lease that they last heard of.
func TestRestartUnnoticed(t *testing.T) {
	left := []InheritedAddr{{Until: election.Instant(time.Second)}, {Until: election.Instant(2 * time.Second)}}
	for _, tt := range []struct {
		left []InheritedAddr
		now  time.Duration
		want bool
	}{{nil, 0, false}, {left, 0, true}, {left, 2*time.Second - missedIn, true}, {left, 2*time.Second - missedIn + 1, false}, {left, 3 * time.Second, false}} {
		if got := RestartUnnoticed(tt.left, election.Instant(tt.now)); got != tt.want {
			t.Errorf("%v left at %v: %v, want %v", tt.left, tt.now, got, tt.want)
		}
	}
}

const (
	missedIn             = 200 * time.Millisecond
	cleanupRetryInterval = time.Second
)

// A Sweep must look for the addresses that the document names when the sweep ends. There must be only one sweep at a
// time.
func TestCleanupFollowsConfig(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Form(coretest.Document())
	doc := coretest.Document()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.ReplaceConfig(doc)
	if got := coretest.StartupCleanups(s.Emitted); len(got) != 1 {
		t.Fatalf("%d sweeps at once, want 1", len(got))
	}
	s.FinishCleanup()
	got := coretest.StartupCleanups(s.Emitted)
	if len(got) != 2 || !slices.Contains(PlainAddrs(got[1].Remove.Addrs), coretest.OtherAddr.Addr()) {
		t.Fatalf("sweeps %v; %s has not been looked for", got, coretest.OtherAddr.Addr())
	}
	if s.FinishCleanup(); len(coretest.StartupCleanups(s.Emitted)) != 2 {
		t.Fatal("the second sweep was not the last")
	}
}

// A snapshot can be older than what an earlier process has held, and only the log behind it names the rest. So before
// that log is applied the node must not sweep, ask for or release anything. It must also look for the addresses of
// earlier documents.
func TestCleanupWaitsForLogReplay(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Core.Voter = election.NewVoter(s.Self.ID, 0, 0, election.LogAtStart{LastCommand: 2, LastTerm: 1})
	s.Form(coretest.Document())
	if got := coretest.StartupCleanups(s.Emitted); len(got) != 0 {
		t.Fatalf("swept %v, and the log has more", got)
	}
	doc := coretest.Document()
	old := doc.Groups[0].Addresses[0].Addr()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.ReplaceConfig(doc)
	got := coretest.StartupCleanups(s.Emitted)
	if len(got) != 1 || !slices.Contains(PlainAddrs(got[0].Remove.Addrs), coretest.OtherAddr.Addr()) || !slices.Contains(PlainAddrs(got[0].Remove.Addrs), old) {
		t.Fatalf("swept %v, want one sweep for %s and %s", got, old, coretest.OtherAddr.Addr())
	}
}
