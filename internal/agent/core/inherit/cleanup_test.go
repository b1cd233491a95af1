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

// If a process learns that this host may hold nothing before it has decided which VIPs to adopt, it
// must close and remove all of them immediately. This also applies while a removal that would spare
// them is in flight.
func TestIneligibleHostDropsInherited(t *testing.T) {
	want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	for name, tt := range map[string]struct {
		before, then, after func(r *coretest.RestartedNode)
	}{
		"a bare device, nothing is applied yet": {
			func(*coretest.RestartedNode) {},
			func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{Err: coretest.ErrKernel}) },
			func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{}) },
		},
		"a bare device, while the host is swept": {
			func(r *coretest.RestartedNode) { r.Step(Applied{State: r.State}) },
			func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{Err: coretest.ErrKernel}) },
			func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{}) },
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

// A node may never get its log, for example because the other nodes no longer know it. It must
// still not keep a VIP whose deadline has passed: it removes the address, retries on failure, and
// deletes the fence entry. A result that arrives after the cleanup must be ignored.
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
	if len(first) != 1 || !slices.Equal(PlainAddrs(first[0].Remove.Addrs), want) ||
		!slices.Equal(r.ClosedAddrs(), want) {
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

// If the fence cannot be closed for inherited VIPs, their entries expire on their own, but the
// addresses must still be removed. The agent skips the removal that follows a failed write, so
// another removal must be issued without a write.
func TestCleanupAfterFenceFailure(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
	r.Step(FenceAttachResult{Err: coretest.ErrKernel})
	did := r.EffectsDuring(func() { r.Step(FenceFailed{Err: coretest.ErrKernel}) })
	if off := coretest.StartupCleanups(did); len(off) != 1 || len(off[0].Remove.Addrs) != 2 ||
		len(coretest.Effects[SetFence](did)) != 0 {
		t.Fatalf("done about it: %+v, want both taken off", did)
	}
}

// The result of such a removal must be ignored after the cleanup, because the VIP may be held again
// by then.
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

// A release ends all lease records of its group, and the previous run may have held a VIP in this
// group that now belongs to another. No release may be sent while an adopted VIP can be open under
// the previous run's lease. The delayed release carries the time at which the group was actually
// released.
func TestReleaseWaitsForInheritedLease(t *testing.T) {
	// Nothing of web is on the host, so it has nothing to let go.
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.ThirdAddr)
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
	r.Emitted = nil
	r.EffectCursor = 0
	r.AdvanceWithoutInstall(coretest.RenewInterval + 2*election.GraceBPF)
	if got := r.Releases(); !slices.Contains(got, "web") {
		t.Fatalf("released %v, want web by now", got)
	}
	if at := r.ReleaseStamps["web"]; at.Sub(let) > 2*election.GraceBPF {
		t.Errorf("stamped %v after it was let go", at.Sub(let))
	}
}

// A node whose log was empty at startup has no right to the VIPs that it finds. It must close their
// fence entries first.
func TestEmptyLogInheritsNothing(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr,
		coretest.ThirdAddr)
	r.Start(election.LogAtStart{})
	if got := r.ClosedAddrs(); len(got) != 3 {
		t.Fatalf("shuts %v in its first step, want all three", got)
	}
	r.FinishStartup("eth0")
	if r.Group("db").Open {
		t.Fatal("db is open")
	}
}

// A former leader that campaigns immediately after its restart must be the only candidate. The
// other nodes must therefore wait for the last lease that they know of.
func TestRestartUnnoticed(t *testing.T) {
	left := []InheritedAddr{{Until: election.Instant(time.Second)}, {Until: election.Instant(2 * time.Second)}}
	for _, tt := range []struct {
		left []InheritedAddr
		now  time.Duration
		want bool
	}{
		{nil, 0, false},
		{left, 0, true},
		{left, 2*time.Second - missedIn, true},
		{left, 2*time.Second - missedIn + 1, false},
		{left, 3 * time.Second, false},
	} {
		if got := RestartUnnoticed(tt.left, election.Instant(tt.now)); got != tt.want {
			t.Errorf("%v left at %v: %v, want %v", tt.left, tt.now, got, tt.want)
		}
	}
}

const (
	missedIn             = 200 * time.Millisecond
	cleanupRetryInterval = time.Second
)

// The cleanup must cover the VIPs that are configured when it ends. Only one removal may be in
// flight at a time.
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

// A snapshot can be older than the groups that the previous run held, and only the log after it
// covers the rest. The node must not clean up, request or release anything before that log is
// applied. The cleanup must also cover the VIPs of earlier configuration revisions.
func TestCleanupWaitsForLogReplay(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Core.Shared.Voter = election.NewVoter(s.Self.ID, 0, 0, election.LogAtStart{LastCommand: 2, LastTerm: 1})
	s.Form(coretest.Document())
	if got := coretest.StartupCleanups(s.Emitted); len(got) != 0 {
		t.Fatalf("swept %v, and the log has more", got)
	}
	doc := coretest.Document()
	old := doc.Groups[0].Addresses[0].Addr()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.ReplaceConfig(doc)
	got := coretest.StartupCleanups(s.Emitted)
	if len(got) != 1 || !slices.Contains(PlainAddrs(got[0].Remove.Addrs), coretest.OtherAddr.Addr()) ||
		!slices.Contains(PlainAddrs(got[0].Remove.Addrs), old) {
		t.Fatalf("swept %v, want one sweep for %s and %s", got, old, coretest.OtherAddr.Addr())
	}
}
