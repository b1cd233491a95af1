package groups_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A group is adopted after a restart if all of its addresses are installed and this node is still
// its owner. The node must request the lease, must not close, remove or release anything, and
// writes to the fence when replies arrive.
func TestAdoptsInheritedAddresses(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr,
		coretest.ThirdAddr)
	r.FinishStartup("eth0")
	for _, name := range []string{"web", "db"} {
		if v := r.Group(name); v.State != "active" {
			t.Fatalf("after a restart with all VIPs inherited, group %s has state %q, want active", name, v.State)
		}
	}
	if got := coretest.StartupCleanups(r.Emitted); len(got) != 1 || len(got[0].Remove.Addrs) != 0 {
		t.Errorf("startup cleanups = %v, want one that removes no address", got)
	}
	if got := r.NextRenewal(coretest.RenewInterval).Groups; len(got) != 2 || got[0].Phase != election.PhaseServing ||
		got[1].Phase != election.PhaseServing {
		t.Errorf("groups in the first renewal = %+v, want two with phase open", got)
	}
	if w := coretest.Effects[SetFence](r.Emitted); len(w) != 0 || len(r.Releases()) != 0 {
		t.Errorf("before any voter has replied: fence writes %v, releases %v; want none", w, r.Releases())
	}
	r.Step(Announced{Group: "web"})
	r.Step(Datagram{Message: election.Answer{ // from a voter that is new to this process
		Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: r.Other.ID},
		Lease:  coretest.Lease,
		Echo:   election.Timestamp{Boot: election.BootID{1}, At: r.Core.Shared.StartedAt.Add(-time.Millisecond)},
		Groups: []election.GroupAnswer{{Group: "web", Epoch: r.Group("web").Epoch, Verdict: election.VerdictConfirmed}},
		Log: election.VoterLog{
			Last:          election.VoterSet{Term: 2, Index: 2, Voters: []fsm.InstanceID{r.Other.ID}},
			LastCommitted: true,
		},
	}})
	if w := coretest.Effects[SetFence](r.Emitted); len(w) != 0 {
		t.Errorf("a reply to the previous run's renewal caused the fence writes %v, want none", w)
	}
}

// Link notifications that arrive during startup repeat the interface lookup. The cleanup can finish
// before the repeated lookup does, and the first result must then be enough to adopt the group.
func TestAdoptsWhileLookupIsRepeated(t *testing.T) {
	doc := coretest.Document()
	doc.Groups[0].Interface = "eth0"
	r := coretest.NewRestartedNode(t, doc, coretest.Addr)
	r.Step(Applied{State: r.State})
	r.Step(LinkChanged{Name: "eth0", OK: true})
	lookups := coretest.Effects[ResolveLinks](r.Emitted)
	if len(lookups) != 2 {
		t.Fatalf("got %d ResolveLinks requests after a link notification, want 2", len(lookups))
	}
	r.Step(coretest.ResolvedOn("eth0", lookups[0]))
	r.FinishCleanup()
	r.Step(coretest.ResolvedOn("eth0", lookups[1]))
	for _, e := range coretest.Installs(r.Emitted) {
		r.Step(EnsureResult{Group: e.Group, Gen: e.Gen})
	}
	if closed, state := r.ClosedAddrs(), r.Group("web").State; len(closed) > 0 || state != "active" {
		t.Errorf("closed addresses = %v and state = %q, want none and active", closed, state)
	}
}

// An adopted group's deadline is the earliest deadline of its fence entries. Without replies, the
// group must be closed at that time and all of its addresses removed.
func TestInheritedDeadline(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.OtherAddr, coretest.Addr,
		coretest.ThirdAddr)
	r.FinishStartup("eth0")
	if left, want := r.Group("web").LeaseRemainingMS, election.Millis(r.Inherited[0].Until.Sub(r.Now)); left != want {
		t.Fatalf("LeaseRemainingMS of the adopted group = %v, want %v, from its earliest fence entry", left, want)
	}
	for r.Group("web").State == "active" {
		r.Step(TimerFired{})
	}
	if late := r.Now.Sub(r.Inherited[0].Until); late < 0 || late > time.Millisecond {
		t.Fatalf("the adopted group was closed %v after its inherited deadline, want 0 to 1ms", late)
	}
	if got := coretest.Removals(r.Emitted); len(got) != 1 || len(got[0].Remove.Addrs) != 2 {
		t.Fatalf("removals after the inherited deadline = %v, want one with both addresses", got)
	}
}

// A group that cannot be adopted exactly as it is must be closed immediately, and removed before
// the node requests any lease.
func TestMismatchedGroupIsNotAdopted(t *testing.T) {
	all := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	for name, tt := range map[string]struct {
		change     func(doc *fsm.Document)
		inherited  []netip.Prefix
		wantClosed []netip.Addr
	}{
		"an address is missing": {nil, []netip.Prefix{coretest.OtherAddr}, all[1:]},
		"an address is no longer configured": {
			func(d *fsm.Document) { d.Groups[0].Addresses = d.Groups[0].Addresses[:1] },
			[]netip.Prefix{coretest.Addr, coretest.OtherAddr}, all[1:],
		},
		"the prefix length differs": {
			func(d *fsm.Document) { d.Groups[0].Addresses[0] = netip.PrefixFrom(coretest.Addr.Addr(), 25) },
			[]netip.Prefix{coretest.Addr, coretest.OtherAddr}, all,
		},
		"the group has a virtual MAC address": {
			func(d *fsm.Document) { d.Groups[0].VMAC = true },
			[]netip.Prefix{coretest.Addr, coretest.OtherAddr}, all,
		},
		"the group is replaced by another": {
			func(d *fsm.Document) { d.Groups[0].Name = "web2" },
			[]netip.Prefix{coretest.Addr}, all[:1],
		},
	} {
		t.Run(name, func(t *testing.T) {
			doc := coretest.TwoGroupDocument()
			if tt.change != nil {
				tt.change(&doc)
			}
			r := coretest.NewRestartedNode(t, doc, tt.inherited...)
			r.Step(Applied{State: r.State})
			if got := r.ClosedAddrs(); !slices.Equal(got, tt.wantClosed) {
				t.Errorf("addresses with a closed fence = %v, want %v", got, tt.wantClosed)
			}
			if got := coretest.StartupCleanups(r.Emitted); len(got) != 1 ||
				len(slicesx.Difference(tt.wantClosed, PlainAddrs(got[0].Remove.Addrs))) > 0 {
				t.Errorf("startup cleanups = %v, want one whose removal includes %v", got, tt.wantClosed)
			}
			r.FinishCleanup()
			got := coretest.Effects[ClearFence](r.Emitted)
			if len(got) != 1 || !slices.Equal(got[0].Addrs, tt.wantClosed) {
				t.Errorf("after the cleanup, ClearFence effects = %v, want one for %v", got, tt.wantClosed)
			}
		})
	}
}

// An adopted group that no longer belongs on this node is released like any open group: it is
// closed, then removed, and the release is sent only once the removal is confirmed.
func TestAdoptedGroupIsReleased(t *testing.T) {
	for name, tt := range map[string]struct {
		link string
		do   func(r *coretest.RestartedNode)
	}{
		"reassigned to another node": {"eth0", func(r *coretest.RestartedNode) {
			r.State, _ = r.State.Apply(r.State.Index+1, 1, fsm.Command{
				Assign: &fsm.Assign{
					Group:  "web",
					Owner:  r.Other.ID,
					Seen:   r.State.Assignments["web"].Epoch,
					Reason: fsm.ReasonMove,
				},
			})
		}},
		"interface changed": {"eth1", func(*coretest.RestartedNode) {}},
	} {
		t.Run(name, func(t *testing.T) {
			r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
			tt.do(r)
			r.FinishStartup(tt.link)
			want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
			if got := r.ClosedAddrs(); !slices.Equal(got, want) {
				t.Fatalf("addresses with a closed fence = %v, want %v", got, want)
			}
			removals := coretest.Removals(r.Emitted)
			if len(removals) != 1 || len(removals[0].Remove.Addrs) != 2 || removals[0].Remove.Addrs[0].Link != "eth0" {
				t.Fatalf("removals = %v, want one that removes both addresses from eth0", removals)
			}
			r.AdvanceWithoutInstall(coretest.RenewInterval)
			if got := r.Releases(); len(got) != 0 {
				t.Fatalf("releases for %v were sent before the address removal was confirmed, want none", got)
			}
			r.Step(EnsureResult{Group: "web", Gen: removals[0].Gen, FenceClosedAt: r.Now})
			r.AdvanceWithoutInstall(3 * election.GraceWithBPFFence)
			if got := r.Releases(); !slices.Contains(got, "web") {
				t.Fatalf("after the address removal was confirmed, released groups = %v, want web among them", got)
			}
		})
	}
}

// The previous run may have held a group unconfirmed. Such a group must close immediately, without
// waiting for its connections to be reset. A group that a majority had confirmed may wait.
func TestAdoptedGroupMayBeUnconfirmed(t *testing.T) {
	for loss, resets := range map[fsm.QuorumLossPolicy]int{fsm.QuorumLossHold: 0, fsm.QuorumLossRelease: 1} {
		doc := coretest.TwoGroupDocument()
		doc.Groups[0].OnQuorumLoss = loss
		r := coretest.NewRestartedNode(t, doc, coretest.Addr, coretest.OtherAddr)
		r.FinishStartup("eth0")
		if v := r.Group("web"); v.State != "active" {
			t.Fatalf("on_quorum_loss %v: after the restart the group's state = %q, want active", loss, v.State)
		}
		r.SlowReset = true
		effects := r.EffectsDuring(r.AssignToOther)
		closed, _ := coretest.CountFenceUpdates(effects)
		if got := len(coretest.Effects[ResetConnections](effects)); got != resets || closed != 1-resets {
			t.Errorf("on_quorum_loss %v: a move caused %d connection resets and %d immediate fence closes, want %d and %d",
				loss, got, closed, resets, 1-resets)
		}
	}
}

// A process that has just started must not report that it is isolated, or that it is ineligible for
// a group that it may inherit. Otherwise the leader would reassign the group.
func TestRestartDoesNotTriggerFailover(t *testing.T) {
	doc := coretest.TwoGroupDocument()
	doc.Checks = []fsm.Check{
		{
			Name:     "nginx",
			File:     &fsm.FileCheck{Path: "/x"},
			Interval: time.Second,
			Timeout:  time.Second / 2,
			Rise:     1,
			Fall:     1,
		},
	}
	doc.Groups[0].Checks = []string{"nginx"}
	r := coretest.NewRestartedNode(t, doc, coretest.Addr, coretest.OtherAddr, coretest.ThirdAddr)
	r.Step(VotersChanged{
		Log: election.VoterLog{
			Last:          election.VoterSet{Term: 1, Index: 2, Voters: []fsm.InstanceID{r.Self.ID, r.Other.ID}},
			LastCommitted: true,
		},
	})
	r.Step(Applied{State: r.State})
	renewal := r.NextRenewal(coretest.RenewInterval)
	if len(renewal.Hears) != 0 {
		t.Errorf("the first renewal after a restart lists the reachable nodes %v, want an empty list", renewal.Hears)
	}
	for _, g := range renewal.Groups {
		if g.Unfit != 0 {
			t.Errorf("the first renewal after a restart reports group %s as ineligible (%s), want eligible",
				g.Group, g.Unfit)
		}
	}
	renewal = r.NextRenewal(coretest.Lease)
	if len(renewal.Hears) != 1 || renewal.Hears[0].Node != r.Self.ID {
		t.Errorf("after a lease without contact, the renewal lists the reachable nodes %v, want only itself",
			renewal.Hears)
	}
}
