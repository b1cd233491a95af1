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
func TestRenounced(t *testing.T) {
	want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	for name, tt := range map[string]struct{ before, then, after func(r *coretest.Relict) }{
		"a bare device, nothing is applied yet": {
			func(*coretest.Relict) {}, func(r *coretest.Relict) { r.Step(Covered{Err: coretest.ErrKernel}) }, func(r *coretest.Relict) { r.Step(Covered{}) },
		},
		"a bare device, while the host is swept": {
			func(r *coretest.Relict) { r.Step(Applied{State: r.State}) }, func(r *coretest.Relict) { r.Step(Covered{Err: coretest.ErrKernel}) }, func(r *coretest.Relict) { r.Step(Covered{}) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := coretest.Restarted(t, coretest.TwoGroups(), coretest.Addr, coretest.OtherAddr)
			tt.before(r)
			tt.then(r)
			if got := r.Shut(); !slices.Equal(got, want) {
				t.Fatalf("shuts %v, want %v", got, want)
			}
			sweeps := coretest.Sweeps(r.Did)
			if off := sweeps[len(sweeps)-1].Gone.At; len(slicesx.Minus(want, AddrsOf(off))) > 0 {
				t.Fatalf("takes off %+v, want %v among them", off, want)
			}
			if len(sweeps) > 1 { // the first one left them alone
				r.Step(Has{Gen: sweeps[0].Gen})
			}
			if got := coretest.Effects[ClearFence](r.Did); len(got) != 0 {
				t.Fatalf("forgets %v too early", got)
			}
			tt.after(r) // what was shut stays shut
			r.Sweep("eth0")
			again := r.Since(r.Clean)
			if got := coretest.Effects[ClearFence](r.Did); len(got) != 1 || !slices.Equal(got[0].Addrs, want) {
				t.Errorf("forgets the entries of %v, want %v once", got, want)
			}
			if v := r.Group("web"); v.Open || len(coretest.Sweeps(again)) > 0 {
				t.Errorf("sweeps once more: %+v, and web is %s", again, v.State)
			}
		})
	}
}

// A node may not get its log, for instance because the others do not know it any more. Then it must not keep an address
// whose deadline is over. It removes the address, tries again if that fails, and deletes the entry in the fence. A
// reply that comes after the sweep must not count.
func TestRunsOutBeforeTheSweep(t *testing.T) {
	r := coretest.Restarted(t, coretest.TwoGroups(), coretest.Addr, coretest.OtherAddr)
	want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	off := func(within time.Duration) []Have {
		return coretest.Sweeps(r.Since(func() { r.Serve(within) }))
	}
	if got := off(coretest.LeftFor - coretest.Renew); len(got) != 0 || len(r.Shut()) != 0 {
		t.Fatalf("takes off %v and shuts %v, and nothing has run out", got, r.Shut())
	}
	first := off(2 * coretest.Renew)
	if len(first) != 1 || !slices.Equal(AddrsOf(first[0].Gone.At), want) || !slices.Equal(r.Shut(), want) {
		t.Fatalf("takes off %+v and shuts %v, want %v", first, r.Shut(), want)
	}
	r.Step(Has{Gen: first[0].Gen, Err: coretest.ErrKernel})
	second := off(sweepRetry + coretest.Renew)
	if len(second) != 1 || len(coretest.Effects[ClearFence](r.Did)) != 0 {
		t.Fatalf("tried again: %+v; forgotten: %v", second, coretest.Effects[ClearFence](r.Did))
	}
	late := Has{Gen: first[0].Gen}
	r.Step(late)
	if got := coretest.Effects[ClearFence](r.Did); len(got) != 0 {
		t.Fatalf("forgets %v by an old reply", got)
	}
	r.Step(Has{Gen: second[0].Gen})
	if got := coretest.Effects[ClearFence](r.Did); len(got) != 1 || !slices.Equal(got[0].Addrs, want) {
		t.Fatalf("forgets %v, want %v", got, want)
	}
	if len(r.Releases()) != 0 {
		t.Fatalf("released %v before the host was swept", r.Releases())
	}
}

// If the fence cannot be shut for what an earlier process left, that runs out by itself, and must be removed all the same.
// The agent leaves out the removal that follows such a write, so there must be another one without a write.
func TestLeftBehindABrokenFence(t *testing.T) {
	r := coretest.Restarted(t, coretest.TwoGroups(), coretest.Addr, coretest.OtherAddr)
	r.Step(Covered{Err: coretest.ErrKernel})
	did := r.Since(func() { r.Step(FenceFailed{Err: coretest.ErrKernel}) })
	if off := coretest.Sweeps(did); len(off) != 1 || len(off[0].Gone.At) != 2 || len(coretest.Effects[SetFence](did)) != 0 {
		t.Fatalf("done about it: %+v, want both taken off", did)
	}
}

// The same reply must not count after the sweep, because the address may be held again by then.
func TestLateReplyOfTheRenounced(t *testing.T) {
	r := coretest.Restarted(t, coretest.TwoGroups(), coretest.Addr, coretest.OtherAddr)
	r.Step(Covered{Err: coretest.ErrKernel})
	off := coretest.Sweeps(r.Did)
	r.Step(Covered{})
	r.Sweep("eth0")
	did := r.Since(func() { r.Step(Has{Gen: off[0].Gen}) })
	if got := coretest.Effects[ClearFence](did); len(got) != 0 {
		t.Fatalf("forgets the entries of %v after the sweep", got)
	}
}

// A release ends all notes of its group. The earlier process may have held an address as part of this group that is in
// another group now. So there must be no release while anything that was kept can be open by the lease of the earlier
// process. Afterwards the release has the stamp of the instant at which the group was really let go.
func TestReleaseWaitsForWhatIsKept(t *testing.T) {
	r := coretest.Restarted(t, coretest.TwoGroups(), coretest.ThirdAddr) // nothing of web is on the host, so it has nothing to let go
	r.Sweep("eth0")
	let := r.Now
	for r.Now.Before(r.Left[0].Until) {
		if got := r.Releases(); len(got) != 0 {
			t.Fatalf("%v released %v before what was kept is over", got, r.Left[0].Until.Sub(r.Now))
		}
		r.Step(Woke{})
	}
	for _, e := range coretest.Removals(r.Did) {
		r.Step(Has{Group: e.Group, Gen: e.Gen, Shut: r.Now})
	}
	r.Did, r.Served = nil, 0
	r.Serve(coretest.Renew + 2*election.GraceBPF)
	if got := r.Releases(); !slices.Contains(got, "web") {
		t.Fatalf("released %v, want web by now", got)
	}
	if at := r.Stamps["web"]; at.Sub(let) > 2*election.GraceBPF {
		t.Errorf("stamped %v after it was let go", at.Sub(let))
	}
}

// A node whose log was empty at the start cannot have the right to hold what it finds. It must shut it before anything
// else.
func TestEmptyLogKeepsNothing(t *testing.T) {
	r := coretest.Restarted(t, coretest.TwoGroups(), coretest.Addr, coretest.OtherAddr, coretest.ThirdAddr)
	r.Begin(election.LogAtStart{})
	if got := r.Shut(); len(got) != 3 {
		t.Fatalf("shuts %v in its first step, want all three", got)
	}
	r.Sweep("eth0")
	if r.Group("db").Open {
		t.Fatal("db is open")
	}
}

// A process that stands for election at once, because it was the leader before its restart, must be the only candidate.
// So the others have to wait as long as the lease that they last heard of.
func TestNotMissed(t *testing.T) {
	left := []Leftover{{Until: election.Instant(time.Second)}, {Until: election.Instant(2 * time.Second)}}
	for _, tt := range []struct {
		left []Leftover
		now  time.Duration
		want bool
	}{{nil, 0, false}, {left, 0, true}, {left, 2*time.Second - missedIn, true}, {left, 2*time.Second - missedIn + 1, false}, {left, 3 * time.Second, false}} {
		if got := NotMissed(tt.left, election.Instant(tt.now)); got != tt.want {
			t.Errorf("%v left at %v: %v, want %v", tt.left, tt.now, got, tt.want)
		}
	}
}

const (
	missedIn   = 200 * time.Millisecond
	sweepRetry = time.Second
)

// A Sweep must look for the addresses that the document names when the sweep ends. There must be only one sweep at a
// time.
func TestSweepFollowsTheDocument(t *testing.T) {
	s := coretest.NewSolo(t, 0)
	s.Form(coretest.Document())
	doc := coretest.Document()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.Replace(doc)
	if got := coretest.Sweeps(s.Did); len(got) != 1 {
		t.Fatalf("%d sweeps at once, want 1", len(got))
	}
	s.Clean()
	got := coretest.Sweeps(s.Did)
	if len(got) != 2 || !slices.Contains(AddrsOf(got[1].Gone.At), coretest.OtherAddr.Addr()) {
		t.Fatalf("sweeps %v; %s has not been looked for", got, coretest.OtherAddr.Addr())
	}
	if s.Clean(); len(coretest.Sweeps(s.Did)) != 2 {
		t.Fatal("the second sweep was not the last")
	}
}

// A snapshot can be older than what an earlier process has held, and only the log behind it names the rest. So before
// that log is applied the node must not sweep, ask for or release anything. It must also look for the addresses of
// earlier documents.
func TestSweepWaitsForTheLog(t *testing.T) {
	s := coretest.NewSolo(t, 0)
	s.Core.Voter = election.NewVoter(s.Self.ID, 0, 0, election.LogAtStart{LastCommand: 2, LastTerm: 1})
	s.Form(coretest.Document())
	if got := coretest.Sweeps(s.Did); len(got) != 0 {
		t.Fatalf("swept %v, and the log has more", got)
	}
	doc := coretest.Document()
	old := doc.Groups[0].Addresses[0].Addr()
	doc.Groups[0].Addresses = []netip.Prefix{coretest.OtherAddr}
	s.Replace(doc)
	got := coretest.Sweeps(s.Did)
	if len(got) != 1 || !slices.Contains(AddrsOf(got[0].Gone.At), coretest.OtherAddr.Addr()) || !slices.Contains(AddrsOf(got[0].Gone.At), old) {
		t.Fatalf("swept %v, want one sweep for %s and %s", got, old, coretest.OtherAddr.Addr())
	}
}
