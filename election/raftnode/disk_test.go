package raftnode

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/tests/testutil/must"
)

// A faultyStore is a log store on a disk that can hang or fail.
type faultyStore struct {
	*raft.InmemStore
	mu   sync.Mutex
	hang chan struct{} // if not nil, writes block until it is closed
	err  error
	slow time.Duration // the latency of each write
}

func (f *faultyStore) set(hang chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hang = hang
	f.err = err
}

func (f *faultyStore) setWriteTime(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.slow = d
}

func (f *faultyStore) write(do func() error) error {
	f.mu.Lock()
	hang := f.hang
	err := f.err
	slow := f.slow
	f.mu.Unlock()
	time.Sleep(slow)
	if hang != nil {
		<-hang
	}
	if err != nil {
		return err
	}
	return do()
}

func (f *faultyStore) StoreLogs(e []*raft.Log) error {
	return f.write(func() error { return f.InmemStore.StoreLogs(e) })
}

func (f *faultyStore) Set(k, v []byte) error {
	return f.write(func() error { return f.InmemStore.Set(k, v) })
}

func (f *faultyStore) SetUint64(k []byte, v uint64) error {
	return f.write(func() error { return f.InmemStore.SetUint64(k, v) })
}

func onFaultyDisk(l *lan, i int) *faultyStore {
	f := &faultyStore{InmemStore: raft.NewInmemStore()}
	l.hosts[i].log = f
	l.hosts[i].term = f
	return f
}

func TestHungDiskOfTheLeaderIsReported(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		f := onFaultyDisk(l, 0)
		l.form()
		h := l.hosts[0]
		hang := make(chan struct{})
		f.set(hang, nil)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := h.Propose(ctx, assign(h, h.self.ID)); !errors.Is(err, ErrUnknownOutcome) {
			t.Fatalf("Propose() on a hung disk = %v, want ErrUnknownOutcome", err)
		}
		_, disk, _ := h.sink.all()
		if len(disk) != 1 || disk[0].StalledSince.Before(began) || disk[0].StalledSince.Sub(began) > time.Second {
			t.Fatalf("disk health reports = %+v, want one, stalled since %v", disk, began)
		}
		if !h.Leader().Self {
			t.Fatal("the node with the hung disk stepped down by itself, but the test needs it to remain the leader")
		}
		if err := l.hosts[1].Campaign(t.Context()); err != nil { // as the agents would
			t.Fatal(err)
		}
		waitUntil(t, "n2 leads", func() bool { return l.hosts[1].Leader().Self })
		f.set(nil, nil)
		close(hang)
		waitUntil(t, "n1 follows n2 and its disk is healthy", func() bool {
			_, disk, _ := h.sink.all()
			return disk[len(disk)-1].Healthy() && h.Leader().ID == l.hosts[1].self.ID
		})
	})
}

func TestFullDiskIsReportedAndNothingPanics(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		f := onFaultyDisk(l, 0)
		l.form()
		h := l.hosts[0]
		f.set(nil, syscall.ENOSPC)
		if err := h.Propose(t.Context(), assign(h, h.self.ID)); !errors.Is(err, ErrUnknownOutcome) ||
			!errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("Propose() on a full disk = %v, want ErrUnknownOutcome and ENOSPC", err)
		}
		waitUntil(t, "another node leads", func() bool { return l.hosts[1].Leader().Self || l.hosts[2].Leader().Self })
		_, disk, _ := h.sink.all()
		if len(disk) != 1 || !errors.Is(disk[0].Err, syscall.ENOSPC) {
			t.Fatalf("disk health reports = %+v, want one with ENOSPC", disk)
		}
		// The new leader has a new term, which n1 can store only once its disk has space again.
		f.set(nil, nil)
		waitUntil(t, "n1 follows", func() bool {
			i := h.Leader()
			return !i.ID.IsZero() && !i.Self && h.Stats().Term == i.Term
		})
		_, disk, _ = h.sink.all()
		if !disk[len(disk)-1].Healthy() {
			t.Errorf("disk health reports after space was freed = %+v, want the last one healthy", disk)
		}
		// Stopping must not hang on a term that cannot be written.
		f.set(nil, syscall.ENOSPC)
		must.Do(t, l.leader().Campaign(t.Context()))
		for _, other := range l.hosts[1:] {
			if !other.Leader().Self {
				must.Do(t, other.Campaign(t.Context()))
				break
			}
		}
		waitUntil(t, "n1 tries to write the new term", func() bool {
			_, disk, _ := h.sink.all()
			return errors.Is(disk[len(disk)-1].Err, syscall.ENOSPC)
		})
		before := time.Now()
		if err := h.stop(); err != nil {
			t.Error(err)
		}
		if took := time.Since(before); took >= shutdownTimeout {
			t.Errorf("stopping with a full disk took %v, want less than %v", took, shutdownTimeout)
		}
	})
}

func TestStoppingDoesNotWaitForAHungDisk(t *testing.T) {
	withLAN(t, 1, func(t *testing.T, l *lan) {
		f := onFaultyDisk(l, 0)
		l.form()
		h := l.hosts[0]
		hang := make(chan struct{})
		defer close(hang)
		f.set(hang, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := h.Propose(ctx, assign(h, h.self.ID)); !errors.Is(err, ErrUnknownOutcome) {
			t.Fatalf("Propose() on a hung disk = %v, want ErrUnknownOutcome", err)
		}
		before := time.Now()
		if err := h.stop(); err != nil {
			t.Error(err)
		}
		if took := time.Since(before); took != shutdownTimeout {
			t.Errorf("stopping with a hung disk took %v, want %v", took, shutdownTimeout)
		}
		if h.store.isClosed.Load() {
			t.Error("the stores were closed while a write was in progress, want them left open")
		}
	})
}

// On three machines that need a third of a second per write, an election takes more than a second.
// With a lease that suits such machines, the election completes and the winner stays the leader.
func TestSlowMachinesElect(t *testing.T) {
	withLAN(t, 3, func(t *testing.T, l *lan) {
		l.lease = 4 * time.Second
		var disks []*faultyStore
		for i := range l.hosts {
			disks = append(disks, onFaultyDisk(l, i))
		}
		l.form()
		for _, f := range disks {
			f.mu.Lock()
			f.slow = 333 * time.Millisecond
			f.mu.Unlock()
		}
		for range 5 {
			old := l.leader()
			must.Do(t, old.stop())
			began := time.Now()
			next := l.leaderExcept(old)
			t.Logf("%s leads after %v", next.self.Name, time.Since(began))
			l.start(slices.Index(l.hosts, old))
			term := next.Leader().Term
			time.Sleep(20 * time.Second)
			if got := next.Leader(); !got.Self || got.Term != term {
				t.Fatalf("Leader() 20s after the election = %+v, want still %s in term %d", got, next.self.Name, term)
			}
		}
	})
}
