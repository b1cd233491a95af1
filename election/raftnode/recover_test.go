package raftnode

import (
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// lostCluster is a cluster of three that has stopped. web was assigned to n3.
func lostCluster(t *testing.T) (selves []fsm.Node, dirs []*DataDir, epoch uint64) {
	nodes, selves, dirs, stops := realCluster(t, 0)
	for _, c := range []fsm.Command{
		{Form: &fsm.Form{Cluster: instance(9), Name: "prod", Nodes: selves, Document: document()}},
		{Drain: &fsm.Drain{Node: selves[1].ID, Drained: true}},
		{Assign: &fsm.Assign{Group: "web", Owner: selves[2].ID, Reason: fsm.ReasonFirst}},
	} {
		commitReal(t, nodes[0], c)
	}
	epoch = nodes[0].State().Assignments["web"].Epoch
	for _, stop := range stops {
		stop()
	}
	return selves, dirs, epoch
}

// checkRecovered starts the node and looks whether it is a cluster of its own.
func checkRecovered(t *testing.T, self fsm.Node, d *DataDir, lost []fsm.Node, epoch uint64) {
	t.Helper()
	n, _ := runReal(t, self, d, listen(t, self.Address.String()), 0)
	waitUntilTermApplied(t, n)
	st := n.State()
	if !st.Formed() || st.Cluster != instance(77) || st.Name != "prod" || len(st.Nodes) != 1 ||
		st.Nodes[self.ID] != self {
		t.Errorf("cluster %s (%s) with nodes %v", st.Cluster, st.Name, st.Nodes)
	}
	for _, e := range st.Events {
		if e.Kind == fsm.EventRemoved && e.At.IsZero() {
			t.Errorf("the removal of %s has no time", st.NameOf(e.Node))
		}
	}
	if len(st.Document.Groups) != 1 || st.Document.Revision != 1 || len(st.Drained) != 0 {
		t.Errorf("document %+v, drained %v", st.Document, st.Drained)
	}
	for _, l := range lost {
		if st.Retired[l.ID].Name != l.Name || n.AcceptsFrom(l.ID) {
			t.Errorf("%s: retired as %q, accepted %v", l.Name, st.Retired[l.ID].Name, n.AcceptsFrom(l.ID))
		}
		enrol := n.Propose(t.Context(), fsm.Command{Enrol: &fsm.Enrol{Node: l}})
		if !errors.Is(enrol, fsm.ErrRetired) {
			t.Errorf("%s comes back: %v, want ErrRetired", l.Name, enrol)
		}
	}
	if got := n.VoterLog(); len(got.Last.Voters) != 1 || !got.Last.Has(self.ID) || !got.LastCommitted ||
		!got.Previous.IsZero() {
		t.Errorf("voters %+v", got)
	}
	voter := election.NewVoter(self.ID, 0, 0, n.LogAtStart())
	voter.SetAppliedState(st)
	if !voter.Ready(1) {
		t.Errorf("the voter waits for what the log no longer has: %+v, state at %d", n.LogAtStart(), st.Index)
	}
	// The log goes on behind what there was: no epoch comes twice.
	must.Do(t, n.Propose(t.Context(), fsm.Command{
		Assign: &fsm.Assign{Group: "web", Owner: self.ID, Seen: epoch, Reason: fsm.ReasonGone},
	}))
	if got := n.State().Assignments["web"]; got.Owner != self.ID || got.Epoch <= epoch {
		t.Errorf("assigned %+v, was at epoch %d", got, epoch)
	}
}

func TestRecover(t *testing.T) {
	selves, dirs, epoch := lostCluster(t)
	must.Do(t, dirs[0].SetSupersededBy(SupersedingCluster{Cluster: instance(8), Nodes: selves[2:], Leader: selves[2]}))
	if s, err := dirs[0].SupersededBy(); err != nil || s.Cluster != instance(8) || s.Leader != selves[2] {
		t.Errorf("it stands back for %+v, %v", s, err)
	}
	left := must.Get(ReadRecoveryInfo(dirs[0], quiet()))(t)
	if left.State.Assignments["web"].Epoch != epoch || left.LastIndex < epoch || left.LastTerm == 0 ||
		len(left.Voters) != 3 {
		t.Errorf("survivor %+v of state %+v; want web at epoch %d", left, left.State, epoch)
	}
	moved := selves[0] // its address may be another by now
	moved.Address = netip.MustParseAddrPort(address(t))
	must.Do(t, Recover(dirs[0], moved, instance(77), quiet()))
	if s, err := dirs[0].SupersededBy(); s != nil || err != nil {
		t.Errorf("recovered, it stands back for %+v, %v", s, err)
	}
	checkRecovered(t, moved, dirs[0], selves[1:], epoch)
}

// A recovery that is interrupted after writing its snapshot still takes effect.
func TestInterruptedRecover(t *testing.T) {
	tier.Long(t)
	selves, dirs, epoch := lostCluster(t)
	s := must.Get(openStores(dirs[0], nil, newRaftLogger(quiet()), newDiskMonitor(time.Hour, func(DiskHealth) {})))(t)
	left := must.Get(s.readSurvivor())(t)
	state := must.Get(singleNodeState(left.State, selves[0], instance(77)))(t)
	must.Do(t, errors.Join(s.writeRecoverySnapshot(state, selves[0], left), s.close()))
	checkRecovered(t, selves[0], dirs[0], selves[1:], epoch)
}

func TestRecoverWithoutCluster(t *testing.T) {
	d := realDir(t)
	if _, err := ReadRecoveryInfo(d, quiet()); !errors.Is(err, ErrNothingToRecover) {
		t.Errorf("a directory without a cluster: %v", err)
	}
	if err := Recover(d, fsm.Node{ID: d.Instance(), Name: "n1"}, instance(77), quiet()); !errors.Is(err,
		ErrNothingToRecover) {
		t.Errorf("recovered from nothing: %v", err)
	}
}

// Entries of an older term can remain in the log after a snapshot from the leader. They were never
// committed, and are ignored.
func TestSurvivorIgnoresStaleLogTail(t *testing.T) {
	log := raft.NewInmemStore()
	snaps := raft.NewInmemSnapshotStore()
	st := &fsm.State{}
	st, err := st.Apply(3, 5, fsm.Command{
		Form: &fsm.Form{Cluster: instance(9), Name: "prod", Document: document(), Nodes: []fsm.Node{
			{ID: instance('a'), Name: "n1", Role: fsm.Member, Address: netip.MustParseAddrPort("10.0.0.1:7950")}}},
	})
	must.Do(t, err)
	_, trans := raft.NewInmemTransport("a")
	sink, err := snaps.Create(1, 3, 5, raft.Configuration{}, 1, trans)
	must.Do(t, err)
	must.Do(t, (stateSnapshot{st}).Persist(sink))
	tail, err := fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: instance('a'), Reason: fsm.ReasonFirst}}.Encode()
	must.Do(t, err)
	must.Do(t, log.StoreLog(&raft.Log{Index: 4, Term: 4, Type: raft.LogCommand, Data: tail}))
	s, err := newStores(log, log, snaps, newDiskMonitor(time.Hour, func(DiskHealth) {}))
	must.Do(t, err)
	left, err := s.readSurvivor()
	if err != nil || left.LastIndex != 3 || left.LastTerm != 5 || len(left.State.Assignments) != 0 {
		t.Errorf("survivor %+v with assignments %v, error %v; want the snapshot's end",
			left, left.State.Assignments, err)
	}
}
