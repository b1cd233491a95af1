package server

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// TestMemoryQuota checks that only the tenant with the highest usage is evicted when the total
// exceeds the limit.
func TestMemoryQuota(t *testing.T) {
	q := quota{limit: maxTenantMemory, evictErr: errMemoryQuota, usage: map[*tenant]int{}}
	all := make([]*tenant, 4)
	for i := range all {
		all[i] = &tenant{}
		all[i].ctx, all[i].cancel = context.WithCancelCause(t.Context())
	}
	const share = maxTenantMemory / 4
	for _, s := range all {
		q.add(s, share-1)
	}
	q.add(all[0], -share/2)
	q.add(all[1], share/2) // still within the limit
	q.add(all[2], 4)
	if all[1].ctx.Err() != nil {
		t.Fatal("tenant 1 was evicted while the total was within the limit, want no eviction")
	}
	q.add(all[3], share)
	for i, s := range all {
		if evicted := errors.Is(context.Cause(s.ctx), errMemoryQuota); evicted != (i == 3) {
			t.Errorf("after exceeding the limit, tenant %d: evicted = %v, want only tenant 3, the largest, evicted",
				i, evicted)
		}
	}
	q.add(all[3], -share) // the evicted tenant's connections close later
	if want := share/2 - 1 + share - 1 + share/2 + share + 3; q.total != want {
		t.Errorf("quota total after the eviction = %d bytes, want %d", q.total, want)
	}
	q.add(all[0], share) // still less than tenant 1 uses
	q.add(all[0], maxTenantMemory-q.total)
	q.add(all[2], 1)
	if all[2].ctx.Err() != nil || all[0].ctx.Err() == nil {
		t.Errorf("after small tenant 2 exceeded the limit, its error = %v and large tenant 0's = %v; want only tenant 0 evicted",
			all[2].ctx.Err(), all[0].ctx.Err())
	}
	q.releaseAll(all[1])
	q.releaseAll(all[2])
	if q.total != 0 || len(q.usage) != 0 {
		t.Errorf("after releaseAll, the quota counts %d bytes of %d tenants, want 0 and 0", q.total, len(q.usage))
	}
}

// TestFileQuota checks that a cluster that exceeds the shared connection limit is evicted, and that
// another cluster is still served.
func TestFileQuota(t *testing.T) {
	w, stop := serve(t, t.TempDir(), freePort(t), 9)
	defer stop()
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	key := peerlink.NewKey()
	if _, problem := c.register(witness.RegisterRequest{}, key); problem != "" {
		t.Fatalf("registering the well-behaved cluster failed: %s", problem)
	}
	v := newHostileCluster(t, w.Token(), 0)
	w.fileQuota.mu.Lock()
	w.fileQuota.limit = 20
	w.fileQuota.mu.Unlock()
	for range 20 {
		if conn, err := v.dial(t.Context()); err == nil {
			defer conn.Close()
		}
	}
	eventually.True(t, "the witness evicts a cluster for exceeding the file quota", 0, func() bool { return countHealthy(w) < 2 })
	if cause := context.Cause(w.tenants[v.id].ctx); !errors.Is(cause, errFileQuota) || countHealthy(w) != 1 {
		t.Errorf("the cluster with many connections stopped with %v, and %d clusters are healthy; want errFileQuota and 1",
			cause, countHealthy(w))
	}
	for _, limit := range []uint64{256, 1024, 1 << 40} {
		if s, c := splitFileLimit(unix.Rlimit{Cur: limit}); s > maxPreauthConns || uint64(s+c) > limit*3/4 || s < 64 {
			t.Errorf("splitFileLimit(%d) = %d unauthenticated, %d for clusters; want the first from 64 to %d, and at most 75%% in all",
				limit, s, c, maxPreauthConns)
		}
	}
}

// TestCoreRecordsCountTowardQuota repeatedly releases groups that do not exist. The records that
// the witness keeps of them must count toward the memory quota.
func TestCoreRecordsCountTowardQuota(t *testing.T) {
	w, stop := serve(t, t.TempDir(), freePort(t), 9)
	defer stop()
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	node := fsm.InstanceID{9}
	instance, _ := c.register(witness.RegisterRequest{}, peerlink.NewKey())
	form, err := fsm.Command{Form: &fsm.Form{
		Cluster:  c.id,
		Name:     "shop",
		Document: fsm.Document{MaxHold: time.Second},
		Nodes: []fsm.Node{
			{ID: node, Name: "n1", Address: freePort(t)},
			{ID: instance, Name: "witness", Address: w.opt.Advertise, Role: fsm.Witness},
		},
	}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	s := w.tenants[c.id]
	request := &raft.AppendEntriesRequest{
		RPCHeader:         raft.RPCHeader{ID: []byte(node.String())},
		Term:              1,
		LeaderCommitIndex: 1,
		Entries:           []*raft.Log{{Term: 1, Index: 1, Data: form}},
	}
	if _, err := s.handleRaftRequest(request, nil, &meteredConn{tenant: s}); err != nil {
		t.Fatal(err)
	}
	w.memoryQuota.mu.Lock()
	w.memoryQuota.limit = 1 << 20
	w.memoryQuota.mu.Unlock()
	for n := 0; s.ctx.Err() == nil && n < 20_000; n++ {
		s.step(core.Datagram{
			Message: election.Release{
				Sender: election.Sender{Cluster: c.id, From: node},
				Groups: []election.GroupRelease{{Group: fmt.Sprint(n), At: 1}},
			},
		})
	}
	if cause := context.Cause(s.ctx); !errors.Is(cause, errMemoryQuota) {
		t.Errorf("after 20,000 releases of unknown groups, the tenant's stop cause = %v, want errMemoryQuota", cause)
	}
}
