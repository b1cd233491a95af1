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
			t.Fatalf("%s is %s, want it held", name, v.State)
		}
	}
	if got := coretest.StartupCleanups(r.Emitted); len(got) != 1 || len(got[0].Remove.Addrs) != 0 {
		t.Errorf("takes off %v, want nothing", got)
	}
	if got := r.NextRenewal(coretest.RenewInterval).Groups; len(got) != 2 || got[0].Phase != election.PhaseOpen ||
		got[1].Phase != election.PhaseOpen {
		t.Errorf("its renewal says %+v, want two open groups", got)
	}
	if w := coretest.Effects[SetFence](r.Emitted); len(w) != 0 || len(r.Releases()) != 0 {
		t.Errorf("wrote %v and released %v before any answer", w, r.Releases())
	}
	r.Step(Announced{Group: "web"})
	r.Step(Datagram{Message: election.Answer{ // from a voter that this process has not heard before
		Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: r.Other.ID},
		Lease:  coretest.Lease,
		Echo:   election.Stamp{Boot: election.BootID{1}, At: r.Core.Shared.StartedAt.Add(-time.Millisecond)},
		Groups: []election.GroupAnswer{{Group: "web", Epoch: r.Group("web").Epoch, Verdict: election.VerdictConfirmed}},
		Log: election.VoterLog{
			Last:          election.VoterSet{Term: 2, Index: 2, Voters: []fsm.InstanceID{r.Other.ID}},
			LastCommitted: true,
		},
	}})
	if w := coretest.Effects[SetFence](r.Emitted); len(w) != 0 {
		t.Errorf("an answer to the earlier life has it write %v", w)
	}
}

// An adopted group's deadline is the earliest deadline of its fence entries. Without replies, the
// group must be closed at that time and all of its addresses removed.
func TestInheritedDeadline(t *testing.T) {
	r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.OtherAddr, coretest.Addr,
		coretest.ThirdAddr)
	r.FinishStartup("eth0")
	if left, want := r.Group("web").LeaseRemainingMS, election.Millis(r.Inherited[0].Until.Sub(r.Now)); left != want {
		t.Fatalf("%v ms are left, want %v", left, want)
	}
	for r.Group("web").State == "active" {
		r.Step(TimerFired{})
	}
	if late := r.Now.Sub(r.Inherited[0].Until); late < 0 || late > time.Millisecond {
		t.Fatalf("let go %v after the deadline", late)
	}
	if got := coretest.Removals(r.Emitted); len(got) != 1 || len(got[0].Remove.Addrs) != 2 {
		t.Fatalf("takes off %v, want both addresses", got)
	}
}

// A group that cannot be adopted exactly as it is must be closed immediately, and removed before
// the node requests any lease.
func TestMismatchedGroupIsNotAdopted(t *testing.T) {
	all := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
	for name, tt := range map[string]struct {
		change func(doc *fsm.Document)
		left   []netip.Prefix
		shut   []netip.Addr
	}{
		"an address is not there": {nil, []netip.Prefix{coretest.OtherAddr}, all[1:]},
		"the document does not have one": {func(d *fsm.Document) { d.Groups[0].Addresses = d.Groups[0].Addresses[:1] },
			[]netip.Prefix{coretest.Addr, coretest.OtherAddr}, all[1:]},
		"the network is another": {func(d *fsm.Document) {
			d.Groups[0].Addresses[0] = netip.PrefixFrom(coretest.Addr.Addr(), 25)
		}, []netip.Prefix{coretest.Addr, coretest.OtherAddr}, all},
		"it gets a virtual MAC address": {func(d *fsm.Document) { d.Groups[0].VMAC = true },
			[]netip.Prefix{coretest.Addr, coretest.OtherAddr}, all},
		"the group is gone": {func(d *fsm.Document) { d.Groups[0].Name = "web2" },
			[]netip.Prefix{coretest.Addr}, all[:1]},
	} {
		t.Run(name, func(t *testing.T) {
			doc := coretest.TwoGroupDocument()
			if tt.change != nil {
				tt.change(&doc)
			}
			r := coretest.NewRestartedNode(t, doc, tt.left...)
			r.Step(Applied{State: r.State})
			if got := r.ClosedAddrs(); !slices.Equal(got, tt.shut) {
				t.Errorf("shuts %v, want %v", got, tt.shut)
			}
			if got := coretest.StartupCleanups(r.Emitted); len(got) != 1 ||
				len(slicesx.Difference(tt.shut, PlainAddrs(got[0].Remove.Addrs))) > 0 {
				t.Errorf("takes off %v, want %v among them", got, tt.shut)
			}
			r.FinishCleanup()
			if got := coretest.Effects[ClearFence](r.Emitted); len(got) != 1 || !slices.Equal(got[0].Addrs, tt.shut) {
				t.Errorf("forgets the entries of %v, want %v", got, tt.shut)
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
		"another owner": {"eth0", func(r *coretest.RestartedNode) {
			r.State, _ = r.State.Apply(r.State.Index+1, 1, fsm.Command{
				Assign: &fsm.Assign{
					Group:  "web",
					Owner:  r.Other.ID,
					Seen:   r.State.Assignments["web"].Epoch,
					Reason: fsm.ReasonMove,
				},
			})
		}},
		"another device": {"eth1", func(*coretest.RestartedNode) {}},
	} {
		t.Run(name, func(t *testing.T) {
			r := coretest.NewRestartedNode(t, coretest.TwoGroupDocument(), coretest.Addr, coretest.OtherAddr)
			tt.do(r)
			r.FinishStartup(tt.link)
			want := []netip.Addr{coretest.Addr.Addr(), coretest.OtherAddr.Addr()}
			if got := r.ClosedAddrs(); !slices.Equal(got, want) {
				t.Fatalf("shuts %v, want %v", got, want)
			}
			off := coretest.Removals(r.Emitted)
			if len(off) != 1 || len(off[0].Remove.Addrs) != 2 || off[0].Remove.Addrs[0].Link != "eth0" {
				t.Fatalf("takes off %v, want both from eth0", off)
			}
			r.AdvanceWithoutInstall(coretest.RenewInterval)
			if got := r.Releases(); len(got) != 0 {
				t.Fatalf("%v released, and the addresses are there", got)
			}
			r.Step(EnsureResult{Group: "web", Gen: off[0].Gen, FenceClosedAt: r.Now})
			r.AdvanceWithoutInstall(3 * election.GraceBPF)
			if got := r.Releases(); !slices.Contains(got, "web") {
				t.Fatalf("released %v, want web: its addresses are gone", got)
			}
		})
	}
}

// The previous run may have held a group unconfirmed. Such a group must close immediately, without
// waiting for its connections to be reset. A group that a majority had confirmed may wait.
func TestAdoptedGroupMayBeUnconfirmed(t *testing.T) {
	for loss, resets := range map[fsm.QuorumLoss]int{fsm.QuorumLossHold: 0, fsm.QuorumLossRelease: 1} {
		doc := coretest.TwoGroupDocument()
		doc.Groups[0].OnQuorumLoss = loss
		r := coretest.NewRestartedNode(t, doc, coretest.Addr, coretest.OtherAddr)
		r.FinishStartup("eth0")
		if v := r.Group("web"); v.State != "active" {
			t.Fatalf("%v: web is %s, want it kept", loss, v.State)
		}
		r.SlowReset = true
		did := r.EffectsDuring(r.AssignToOther)
		shut, _ := coretest.CountFenceUpdates(did)
		if got := len(coretest.Effects[ResetConnections](did)); got != resets || shut != 1-resets {
			t.Errorf("%v: %d resets and shut %d times, want %d and %d", loss, got, shut, resets, 1-resets)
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
	said := r.NextRenewal(coretest.RenewInterval)
	if len(said.Hears) != 0 {
		t.Errorf("hears %v, want nothing said of that yet", said.Hears)
	}
	for _, g := range said.Groups {
		if g.Unfit != 0 {
			t.Errorf("unfit for %s: %s", g.Group, g.Unfit)
		}
	}
	if said = r.NextRenewal(coretest.Lease); len(said.Hears) != 1 || said.Hears[0].Node != r.Self.ID {
		t.Errorf("after a lease it hears %v, want itself alone", said.Hears)
	}
}
