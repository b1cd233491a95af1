package raftnode

import (
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A slowTransport delays entries on their way to one host.
type slowTransport struct {
	voteTransport
	to raft.ServerAddress
	by *atomic.Int64
}

func (s slowTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if to == s.to && len(args.Entries) > 0 {
		time.Sleep(time.Duration(s.by.Load()))
	}
	return s.voteTransport.AppendEntries(id, to, args, resp)
}

// The witness never has an entry that a healthy host lacks. If a host does not write its entries,
// the first commit is delayed briefly.
func TestWitnessReceivesEntriesLast(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		var by atomic.Int64
		other := l.hosts[1]
		witness := l.hosts[2]
		witness.self.Role = fsm.Witness
		l.adjust = func(_ *host, n *Node) {
			open := n.newTransport
			n.newTransport = func() voteTransport {
				return slowTransport{open(), raft.ServerAddress(other.self.Address.String()), &by}
			}
		}
		l.form()
		time.Sleep(time.Second)
		decide := func() time.Duration {
			began := time.Now()
			l.propose(l.hosts[0], fsm.Command{Drain: &fsm.Drain{Node: other.self.ID, Drained: began.UnixNano()%2 == 0}})
			return time.Since(began)
		}
		for _, late := range []time.Duration{0, 10 * time.Millisecond, 150 * time.Millisecond} {
			by.Store(int64(late))
			decided := make(chan time.Duration, 1)
			go func() { decided <- decide() }()
			for range 300 {
				time.Sleep(time.Millisecond)
				if w, o := witness.Stats().LastIndex, other.Stats().LastIndex; w > o {
					t.Fatalf("delay %v: the witness has entry %d and the other host only %d, want the host to get it first",
						late, w, o)
				}
			}
			<-decided
			waitUntil(t, "the witness knows the commit index", func() bool {
				return witness.Stats().CommitIndex == l.hosts[0].Stats().CommitIndex
			})
		}
		by.Store(int64(2 * time.Second))
		if first, next := decide(), decide(); first < minHostLag || first > 2*minHostLag || next > minHostLag/4 {
			t.Errorf("while the other host is stalled, two commits took %v and %v, want %v to %v and at most %v",
				first, next, minHostLag, 2*minHostLag, minHostLag/4)
		}
		for _, late := range []bool{true, false} {
			if l.hosts[0].IsLagging(other.self.ID) != late {
				t.Errorf("IsLagging(other host) = %v, want %v", !late, late)
			}
			time.Sleep(5 * time.Second)
		}
	})
}

// Every heartbeat looks up the shared witness. A write to the data directory that hangs must not
// block that lookup.
func TestWitnessKnownWithoutDisk(t *testing.T) {
	d := must.Get(OpenDataDir(t.TempDir()))(t)
	defer d.Close()
	id := fsm.InstanceID{7}
	must.Do(t, d.SetWitnessPosition(WitnessPosition{Instance: id}))
	n := newIdleNode(d)
	d.mu.Lock() // as during a write
	defer d.mu.Unlock()
	is := make(chan bool, 1)
	go func() { is <- n.witnesses.isShared(serverID(id)) }()
	select {
	case known := <-is:
		if !known {
			t.Error("isShared(stored witness) = false, want true")
		}
	case <-time.After(10 * time.Second):
		t.Error("isShared blocked for 10s during a write to the data directory, want it to return at once")
	}
}

// A sendOnlyTransport delivers requests and loses the replies once deaf is set. Entries for one
// host are lost too, as they are when the leader has no open connection to that host.
type sendOnlyTransport struct {
	voteTransport
	deaf *atomic.Bool
	host raft.ServerID
}

func (d sendOnlyTransport) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if !d.deaf.Load() {
		return d.voteTransport.AppendEntries(id, to, args, resp)
	}
	if id != d.host {
		_ = d.voteTransport.AppendEntries(id, to, args, new(raft.AppendEntriesResponse))
	}
	return os.ErrDeadlineExceeded
}

// A leader that has stopped receiving gives the witness no entry that the other host lacks. The
// witness would refuse that host its vote.
func TestIsolatedLeaderWithholdsEntriesFromWitness(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		var deaf atomic.Bool
		leader := l.hosts[0]
		other := l.hosts[1]
		witness := l.hosts[2]
		witness.self.Role = fsm.Witness
		l.wrapTransports(func(h *host, inner voteTransport) voteTransport {
			if h != leader {
				return inner
			}
			return sendOnlyTransport{inner, &deaf, serverID(other.self.ID)}
		})
		l.form()
		time.Sleep(time.Second)
		deaf.Store(true)
		l.running.Delete(leader.self.ID) // the renewals of the others no longer reach it
		drain := fsm.Command{Drain: &fsm.Drain{Node: other.self.ID, Drained: true}}
		if err := leader.Propose(t.Context(), drain); err == nil {
			t.Error("Propose() on a leader that receives no replies = nil, want an error")
		}
		if w, o := witness.Stats().LastIndex, other.Stats().LastIndex; w > o {
			t.Errorf("the isolated leader gave the witness entry %d while the other host has only %d, want it withheld",
				w, o)
		}
	})
}
