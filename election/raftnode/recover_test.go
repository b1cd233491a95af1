package raftnode

import (
	"bytes"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/raftlogtest"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// lostCluster runs a cluster of three, assigns web to n3, and stops all nodes.
func lostCluster(t *testing.T) (selves []fsm.Node, dirs []*DataDir, epoch uint64) {
	nodes, selves, dirs, stops := realCluster(t, 0)
	for _, c := range []fsm.Command{
		{Form: &fsm.Form{Cluster: instance(9), Name: "prod", Nodes: selves, Document: document()}},
		{Raise: &fsm.Raise{Level: fsm.Level}},
		{Drain: &fsm.Drain{Node: selves[1].ID, Drained: true}},
		{Assign: &fsm.Assign{Group: "web", Owner: selves[2].ID, Reason: fsm.ReasonFirstOwner}},
	} {
		commitReal(t, nodes[0], c)
	}
	epoch = nodes[0].State().Assignments["web"].Epoch
	for _, stop := range stops {
		stop()
	}
	return selves, dirs, epoch
}

// checkRecovered starts the node and checks that it is the only member of a recovered cluster.
func checkRecovered(t *testing.T, self fsm.Node, d *DataDir, lost []fsm.Node, epoch uint64) {
	t.Helper()
	n, _ := runReal(t, self, d, listen(t, self.Address.String()), 0)
	waitUntilTermApplied(t, n)
	st := n.State()
	if !st.Formed() || st.Cluster != instance(77) || st.Name != "prod" || len(st.Nodes) != 1 ||
		st.Nodes[self.ID] != self {
		t.Errorf("recovered cluster is %s (%q) with nodes %v, want %s (\"prod\") with only %v",
			st.Cluster, st.Name, st.Nodes, instance(77), self)
	}
	for _, e := range st.Events {
		if e.Kind == fsm.EventRemoved && e.At.IsZero() {
			t.Errorf("the removal event of %s has a zero time, want a timestamp", st.NameOf(e.Node))
		}
	}
	if len(st.Document.Groups) != 1 || st.Document.Revision != 1 || len(st.Drained) != 0 {
		t.Errorf("recovered configuration = %+v with drained nodes %v, want revision 1 with one group and none drained",
			st.Document, st.Drained)
	}
	for _, l := range lost {
		if st.Retired[l.ID].Name != l.Name || n.AcceptsFrom(l.ID) {
			t.Errorf("lost node %s is retired as %q and AcceptsFrom() = %v, want its own name and false",
				l.Name, st.Retired[l.ID].Name, n.AcceptsFrom(l.ID))
		}
		enrol := n.Propose(t.Context(), fsm.Command{Enrol: &fsm.Enrol{Node: l}})
		if !errors.Is(enrol, fsm.ErrRetired) {
			t.Errorf("Propose(Enrol of the lost node %s) = %v, want ErrRetired", l.Name, enrol)
		}
	}
	if got := n.VoterLog(); len(got.Last.Voters) != 1 || !got.Last.Has(self.ID) || !got.LastCommitted ||
		!got.Previous.IsZero() {
		t.Errorf("VoterLog() after recovery = %+v, want only this node, committed, and no previous set", got)
	}
	voter := election.NewVoter(self.ID, 0, 0, n.StartupLogPosition())
	voter.SetAppliedState(st)
	if !voter.Ready(1) {
		t.Errorf("Ready() = false after recovery with StartupLogPosition %+v and state index %d, want true",
			n.StartupLogPosition(), st.Index)
	}
	// The log continues the old numbering, so no epoch is reused.
	must.Do(t, n.Propose(t.Context(), fsm.Command{
		Assign: &fsm.Assign{Group: "web", Owner: self.ID, Seen: epoch, Reason: fsm.ReasonOwnerRemoved},
	}))
	if got := n.State().Assignments["web"]; got.Owner != self.ID || got.Epoch <= epoch {
		t.Errorf("assignment after recovery = %+v, want this node as the owner and an epoch above %d", got, epoch)
	}
}

func TestRecover(t *testing.T) {
	selves, dirs, epoch := lostCluster(t)
	must.Do(t, dirs[0].SetSupersededBy(SupersedingCluster{Cluster: instance(8), Nodes: selves[2:], Leader: selves[2]}))
	if s, err := dirs[0].SupersededBy(); err != nil || s.Cluster != instance(8) || s.Leader != selves[2] {
		t.Errorf("SupersededBy() = %+v, %v; want cluster %s, led by n3", s, err, instance(8))
	}
	stored := must.Get(os.ReadFile(dirs[0].file(fileLog)))(t)
	info := must.Get(ReadRecoveryInfo(dirs[0], discardLogger()))(t)
	if !bytes.Equal(must.Get(os.ReadFile(dirs[0].file(fileLog)))(t), stored) {
		t.Errorf("ReadRecoveryInfo() modified %s", fileLog)
	}
	if info.State.Assignments["web"].Epoch != epoch || info.LastIndex < epoch || info.LastTerm == 0 ||
		len(info.Voters) != 3 {
		t.Errorf("ReadRecoveryInfo() = %+v with state %+v, want 3 voters and a log that includes web's epoch %d",
			info, info.State, epoch)
	}
	moved := selves[0] // the address may have changed since
	moved.Address = netip.MustParseAddrPort(reserveAddress(t))
	must.Do(t, Recover(dirs[0], moved, instance(77), discardLogger()))
	if s, err := dirs[0].SupersededBy(); s != nil || err != nil {
		t.Errorf("SupersededBy() after recovery = %+v, %v; want nil", s, err)
	}
	checkRecovered(t, moved, dirs[0], selves[1:], epoch)
}

// A recovery that is interrupted after writing its snapshot still takes effect, and the old
// cluster's log cannot reach a node that joins.
func TestInterruptedRecover(t *testing.T) {
	tier.Long(t)
	selves, dirs, epoch := lostCluster(t)
	open := func() *raftlog.Stores {
		return must.Get(raftlog.Open(dirs[0].forLog(), nil, newRaftLogger(discardLogger()), unwatchedDisk()))(t)
	}
	s := open()
	s.WrapDisk(func(log raft.LogStore, stable raft.StableStore) (raft.LogStore, raft.StableStore) {
		disk := &undeletableStore{LogStore: log}
		disk.full.Store(true)
		return disk, stable
	})
	if err := forceRecover(s, selves[0], instance(77)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("forceRecover() on a disk that cannot delete = %v, want ENOSPC", err)
	}
	must.Do(t, s.Close())
	s = open()
	raftlogtest.WantEntries(t, "the readable log after an interrupted recovery", s.Log, nil)
	must.Do(t, s.Close())
	checkRecovered(t, selves[0], dirs[0], selves[1:], epoch)
}

func TestRecoverWithoutCluster(t *testing.T) {
	d := realDir(t)
	if _, err := ReadRecoveryInfo(d, discardLogger()); !errors.Is(err, ErrNothingToRecover) {
		t.Errorf("ReadRecoveryInfo(directory without a cluster) = %v, want ErrNothingToRecover", err)
	}
	if _, err := os.Stat(d.file(fileLog)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(%s) after ReadRecoveryInfo() = %v, want the file not to exist", fileLog, err)
	}
	err := Recover(d, fsm.Node{ID: d.Instance(), Name: "n1"}, instance(77), discardLogger())
	if !errors.Is(err, ErrNothingToRecover) {
		t.Errorf("Recover(directory without a cluster) = %v, want ErrNothingToRecover", err)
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
	tail, err := fsm.Command{
		Assign: &fsm.Assign{Group: "web", Owner: instance('a'), Reason: fsm.ReasonFirstOwner},
	}.Encode()
	must.Do(t, err)
	must.Do(t, log.StoreLog(&raft.Log{Index: 4, Term: 4, Type: raft.LogCommand, Data: tail}))
	s, err := raftlog.New(&memoryStore{LogStore: log, StableStore: log}, snaps, unwatchedDisk())
	must.Do(t, err)
	info, err := readRecoveryInfo(s)
	if err != nil || info.LastIndex != 3 || info.LastTerm != 5 || len(info.State.Assignments) != 0 {
		t.Errorf("readRecoveryInfo() = %+v with assignments %v, %v; want index 3, term 5 and no assignments",
			info, info.State.Assignments, err)
	}
}

func TestReadStoredStateWithoutQuorum(t *testing.T) {
	selves, dirs, epoch := lostCluster(t)
	n, _ := runReal(t, selves[0], dirs[0], listen(t, selves[0].Address.String()), 0)
	stored := must.Get(n.ReadStoredState())(t)
	if got := stored.Assignments["web"].Epoch; got != epoch || n.State().Formed() {
		t.Errorf("ReadStoredState() has the epoch %d, and State().Formed() = %t; want %d and false",
			got, n.State().Formed(), epoch)
	}
}
