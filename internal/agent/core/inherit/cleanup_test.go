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
		"fence fails to attach before the log is applied": {
			func(*coretest.RestartedNode) {},
			func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{Err: coretest.ErrKernel}) },
			func(r *coretest.RestartedNode) { r.Step(FenceAttachResult{}) },
		},
		"fence fails to attach during the cleanup": {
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
				t.Fatalf("addresses with a closed fence = %v, want %v", got, want)
			}
			cleanups := coretest.StartupCleanups(r.Emitted)
			if removed := cleanups[len(cleanups)-1].Remove.Addrs; len(slicesx.Difference(want,
				PlainAddrs(removed))) > 0 {
				t.Fatalf("the last startup cleanup removes %+v, want it to include %v", removed, want)
			}
			if len(cleanups) > 1 { // the first cleanup spared the inherited VIPs
				r.Step(EnsureResult{Gen: cleanups[0].Gen})
			}
			if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 0 {
				t.Fatalf("ClearFence effects before the removal of the inherited VIPs was confirmed = %v, want none",
					got)
			}
			tt.after(r) // this must not reopen the closed VIPs
			r.FinishStartup("eth0")
			again := r.EffectsDuring(r.FinishCleanup)
			if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 1 || !slices.Equal(got[0].Addrs, want) {
				t.Errorf("ClearFence effects after the cleanup = %v, want one for %v", got, want)
			}
			if v := r.Group("web"); v.Open || len(coretest.StartupCleanups(again)) > 0 {
				t.Errorf("a repeated cleanup result caused the effects %+v, and web has state %q; "+
					"want no further cleanup and web not open", again, v.State)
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
	cleanupsWithin := func(within time.Duration) []Ensure {
		return coretest.StartupCleanups(r.EffectsDuring(func() { r.AdvanceWithoutInstall(within) }))
	}
	if got := cleanupsWithin(coretest.InheritedLease - coretest.RenewInterval); len(got) != 0 ||
		len(r.ClosedAddrs()) != 0 {
		t.Fatalf("before the inherited deadline: cleanups %v, closed addresses %v; want none", got, r.ClosedAddrs())
	}
	first := cleanupsWithin(2 * coretest.RenewInterval)
	if len(first) != 1 || !slices.Equal(PlainAddrs(first[0].Remove.Addrs), want) ||
		!slices.Equal(r.ClosedAddrs(), want) {
		t.Fatalf("after the inherited deadline: cleanups %+v, closed addresses %v; "+
			"want one cleanup, and %v removed and closed", first, r.ClosedAddrs(), want)
	}
	r.Step(EnsureResult{Gen: first[0].Gen, Err: coretest.ErrKernel})
	second := cleanupsWithin(cleanupRetryInterval + coretest.RenewInterval)
	if len(second) != 1 || len(coretest.Effects[ClearFence](r.Emitted)) != 0 {
		t.Fatalf("after a failed cleanup: retries %+v, ClearFence effects %v; want one retry and no ClearFence",
			second, coretest.Effects[ClearFence](r.Emitted))
	}
	late := EnsureResult{Gen: first[0].Gen}
	r.Step(late)
	if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 0 {
		t.Fatalf("the result of an outdated cleanup caused the ClearFence effects %v, want none", got)
	}
	r.Step(EnsureResult{Gen: second[0].Gen})
	if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 1 || !slices.Equal(got[0].Addrs, want) {
		t.Fatalf("ClearFence effects after the retry succeeded = %v, want one for %v", got, want)
	}
	if len(r.Releases()) != 0 {
		t.Fatalf("releases for %v were sent before the full startup cleanup, want none", r.Releases())
	}
}

// If the fence cannot be closed for inherited VIPs, their entries expire on their own, but the
// addresses must still be removed. The agent skips the removal that follows a failed write, so
// another removal must be issued without a write.
func TestCleanupAfterFenceFailure(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
	r.Step(FenceAttachResult{Err: coretest.ErrKernel})
	effects := r.EffectsDuring(func() { r.Step(FenceFailed{Err: coretest.ErrKernel}) })
	if cleanups := coretest.StartupCleanups(effects); len(cleanups) != 1 || len(cleanups[0].Remove.Addrs) != 2 ||
		len(coretest.Effects[SetFence](effects)) != 0 {
		t.Fatalf("effects after closing the fence for inherited VIPs failed = %+v, "+
			"want one cleanup of both addresses and no fence write", effects)
	}
}

// The result of such a removal must be ignored after the cleanup, because the VIP may be held again
// by then.
func TestLateRemovalResultIsIgnored(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
	r.Step(FenceAttachResult{Err: coretest.ErrKernel})
	cleanups := coretest.StartupCleanups(r.Emitted)
	r.Step(FenceAttachResult{})
	r.FinishStartup("eth0")
	effects := r.EffectsDuring(func() { r.Step(EnsureResult{Gen: cleanups[0].Gen}) })
	if got := coretest.Effects[ClearFence](effects); len(got) != 0 {
		t.Fatalf("a late removal result after the cleanup caused the ClearFence effects %v, want none", got)
	}
}

// A release ends all lease records of its group, and the previous run may have held a VIP in this
// group that now belongs to another. No release may be sent while an adopted VIP can be open under
// the previous run's lease. The delayed release carries the time at which the group was actually
// released.
func TestReleaseWaitsForInheritedLease(t *testing.T) {
	// No VIP of web is on the host, so web is released as soon as the cleanup ends.
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.ThirdAddr)
	r.FinishStartup("eth0")
	releasedAt := r.Now
	for r.Now.Before(r.Inherited[0].Until) {
		if got := r.Releases(); len(got) != 0 {
			t.Fatalf("releases for %v were sent %v before the inherited lease of db ends, want none until then",
				got, r.Inherited[0].Until.Sub(r.Now))
		}
		r.Step(TimerFired{})
	}
	for _, e := range coretest.Removals(r.Emitted) {
		r.Step(EnsureResult{Group: e.Group, Gen: e.Gen, FenceClosedAt: r.Now})
	}
	r.Emitted = nil
	r.EffectCursor = 0
	r.AdvanceWithoutInstall(coretest.RenewInterval + 2*election.GraceWithBPFFence)
	if got := r.Releases(); !slices.Contains(got, "web") {
		t.Fatalf("released groups after the inherited lease ended = %v, want web among them", got)
	}
	if at := r.ReleaseStamps["web"]; at.Sub(releasedAt) > 2*election.GraceWithBPFFence {
		t.Errorf("the delayed release of web is stamped %v after the group was released, want at most %v",
			at.Sub(releasedAt), 2*election.GraceWithBPFFence)
	}
}

// A node whose log was empty at startup has no right to the VIPs that it finds. It must close their
// fence entries first.
func TestEmptyLogInheritsNothing(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr,
		coretest.ThirdAddr)
	r.Start(election.StartupLogPosition{})
	if got := r.ClosedAddrs(); len(got) != 3 {
		t.Fatalf("with an empty log, the first step closed the fence for %v, want all three inherited VIPs", got)
	}
	r.FinishStartup("eth0")
	if r.Group("db").Open {
		t.Fatal("with an empty log, group db is open after the startup, want it not adopted")
	}
}

// A former leader that campaigns immediately after its restart must be the only candidate. The
// other nodes must therefore wait for the last lease that they know of.
func TestRestartUnnoticed(t *testing.T) {
	inherited := []InheritedAddr{{Until: election.Instant(time.Second)}, {Until: election.Instant(2 * time.Second)}}
	for _, tt := range []struct {
		inherited []InheritedAddr
		now       time.Duration
		want      bool
	}{
		{nil, 0, false},
		{inherited, 0, true},
		{inherited, 2*time.Second - minLeaseAfterRestart, true},
		{inherited, 2*time.Second - minLeaseAfterRestart + 1, false},
		{inherited, 3 * time.Second, false},
	} {
		if got := RestartUnnoticed(tt.inherited, election.Instant(tt.now)); got != tt.want {
			t.Errorf("RestartUnnoticed(%v, %v) = %t, want %t", tt.inherited, tt.now, got, tt.want)
		}
	}
}

const (
	minLeaseAfterRestart = 200 * time.Millisecond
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
		t.Fatalf("after a configuration change during the cleanup, %d cleanups are in flight, want 1", len(got))
	}
	s.FinishCleanup()
	got := coretest.StartupCleanups(s.Emitted)
	if len(got) != 2 || !slices.Contains(PlainAddrs(got[1].Remove.Addrs), coretest.OtherAddr.Addr()) {
		t.Fatalf("startup cleanups = %v, want a second one that covers the new VIP %s", got, coretest.OtherAddr.Addr())
	}
	s.FinishCleanup()
	if got := coretest.StartupCleanups(s.Emitted); len(got) != 2 {
		t.Fatalf("after the second cleanup finished there are %d cleanups in total, want 2", len(got))
	}
}

// A snapshot can be older than the groups that the previous run held, and only the log after it
// covers the rest. The node must not clean up, request or release anything before that log is
// applied. The cleanup must also cover the VIPs of earlier configuration revisions.
func TestCleanupWaitsForLogReplay(t *testing.T) {
	s := coretest.NewSingleNode(t, 0)
	s.Core.Shared.Voter = election.NewVoter(s.Self.ID, 0, 0, election.StartupLogPosition{LastCommand: 2, LastTerm: 1})
	s.Form(coretest.Document())
	if got := coretest.StartupCleanups(s.Emitted); len(got) != 0 {
		t.Fatalf("startup cleanups before the log is replayed = %v, want none", got)
	}
	doc := coretest.Document()
	old := doc.Groups[0].Addresses[0].Addr()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.ReplaceConfig(doc)
	got := coretest.StartupCleanups(s.Emitted)
	if len(got) != 1 || !slices.Contains(PlainAddrs(got[0].Remove.Addrs), coretest.OtherAddr.Addr()) ||
		!slices.Contains(PlainAddrs(got[0].Remove.Addrs), old) {
		t.Fatalf("startup cleanups after the log is replayed = %v, want one that covers both %s and %s",
			got, old, coretest.OtherAddr.Addr())
	}
}
