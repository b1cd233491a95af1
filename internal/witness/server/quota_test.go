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

// TestMemoryQuota has clusters send more than the witness has room for. The one that has most goes,
// and nobody else.
func TestMemoryQuota(t *testing.T) {
	m := quota{limit: maxTenantMemory, evictErr: errMemoryQuota, usage: map[*tenant]int{}}
	all := make([]*tenant, 4)
	for i := range all {
		all[i] = &tenant{}
		all[i].ctx, all[i].cancel = context.WithCancelCause(t.Context())
	}
	const share = maxTenantMemory / 4
	for _, s := range all {
		m.add(s, share-1)
	}
	m.add(all[0], -share/2)
	m.add(all[1], share/2) // there is room for it
	if m.add(all[2], 4); all[1].ctx.Err() != nil {
		t.Fatal("a cluster is ended although there was room")
	}
	m.add(all[3], share)
	for i, s := range all {
		if ended := errors.Is(context.Cause(s.ctx), errMemoryQuota); ended != (i == 3) {
			t.Errorf("cluster %d is ended: %v", i, ended)
		}
	}
	m.add(all[3], -share) // its connections end later
	if want := share/2 - 1 + share - 1 + share/2 + share + 3; m.total != want {
		t.Errorf("the others have %d bytes, want %d", m.total, want)
	}
	m.add(all[0], share) // little enough: the other one has more
	m.add(all[0], maxTenantMemory-m.total)
	m.add(all[2], 1)
	if all[2].ctx.Err() != nil || all[0].ctx.Err() == nil {
		t.Error("who had little is ended, and not the one that had most")
	}
	m.releaseAll(all[1])
	m.releaseAll(all[2])
	if m.total != 0 || len(m.usage) != 0 {
		t.Errorf("%d bytes of %d clusters are left", m.total, len(m.usage))
	}
}

// TestFileQuota has a cluster keep more connections open than there are for all. It is the one that
// goes, and another one is served.
func TestFileQuota(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	c, key := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}, peerlink.NewKey()
	if _, problem := c.says(witness.RegisterRequest{}, key); problem != "" {
		t.Fatal(problem)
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
	eventually.True(t, "a cluster is stopped", 0, func() bool { return healthy(w) < 2 })
	if why := context.Cause(w.tenants[v.id].ctx); !errors.Is(why, errFileQuota) || healthy(w) != 1 {
		t.Errorf("it is ended: %v, and %d clusters are served", why, healthy(w))
	}
	for _, limit := range []uint64{256, 1024, 1 << 40} {
		if s, c := splitFileLimit(unix.Rlimit{Cur: limit}); s > maxPreauthConns || s+c > int(limit)*3/4 || s < 64 {
			t.Errorf("of %d files strangers may have %d, and clusters %d", limit, s, c)
		}
	}
}

// TestCoreRecordsCountTowardQuota has a node of a cluster release groups that do not exist, again
// and again. What the witness has to remember of that must count.
func TestCoreRecordsCountTowardQuota(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	node := fsm.InstanceID{9}
	is, _ := c.says(witness.RegisterRequest{}, peerlink.NewKey())
	form, err := fsm.Command{Form: &fsm.Form{
		Cluster:  c.id,
		Name:     "shop",
		Document: fsm.Document{MaxHold: time.Second},
		Nodes: []fsm.Node{
			{ID: node, Name: "n1", Address: freePort(t)},
			{ID: is, Name: "witness", Address: w.opt.Advertise, Role: fsm.Witness},
		},
	}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	s := w.tenants[c.id]
	if _, err := s.handleRaftRequest(&raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ID: []byte(node.String())},
		Term: 1, LeaderCommitIndex: 1,
		Entries: []*raft.Log{{Term: 1, Index: 1, Data: form}}}, nil, &meteredConn{tenant: s}); err != nil {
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
	if why := context.Cause(s.ctx); !errors.Is(why, errMemoryQuota) {
		t.Errorf("it is ended: %v", why)
	}
}
