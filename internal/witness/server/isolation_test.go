package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A hostileCluster is a cluster that has a valid witness token and sends malicious requests.
type hostileCluster struct {
	t         testing.TB
	id        fsm.ClusterID
	self      fsm.InstanceID
	witnessID fsm.InstanceID // the witness's instance in this cluster
	link      *peerlink.Link
	to        netip.AddrPort
	term      uint64
}

func newHostileCluster(t testing.TB, tok token.Witness, i int) *hostileCluster {
	t.Helper()
	c := &hostileCluster{t: t, id: fsm.ClusterID{0x66, 0x66, byte(i)}, self: fsm.InstanceID{9}, to: tok.Addr}
	key := peerlink.Keys{peerlink.NewKey()}
	a := must.Get(register(t, tok, witness.RegisterRequest{
		Cluster: c.id,
		Name:    "\x1b]0;title\x07\x1b[2J",
		Keys:    string(key.Text()),
	}))(t)
	c.witnessID = a.Instance
	creds, err := key.Credentials(c.self)
	if err == nil {
		c.link, err = peerlink.Listen(peerlink.Config{
			Address:     netip.AddrPortFrom(loopback, 0),
			Credentials: creds,
			Log:         slog.New(slog.DiscardHandler),
			Identity: func() peerlink.Identity {
				return peerlink.Identity{Cluster: "\x1b]0;title\x07\x1b[2J", Instance: c.self}
			},
			Network: witness.WithPreface(c.id, peerlink.HostNetwork(loopback)),
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.link.Close() })
	return c
}

// dial opens a Raft connection to the witness. It repeats a handshake that has timed out.
func (c *hostileCluster) dial(ctx context.Context) (conn net.Conn, err error) {
	eventually.RetryStalled(c.t, prefaceTimeout, func() bool {
		conn, err = c.link.DialRaft(ctx, c.to, c.witnessID)
		return err == nil
	})
	return conn, err
}

// send sends a Raft request followed by more. It returns false if there is no response.
func (c *hostileCluster) send(ctx context.Context, kind byte, request any, more []byte) bool {
	conn, err := c.dial(ctx)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Write([]byte{kind}); err != nil ||
		codec.NewEncoder(conn, &codec.MsgpackHandle{}).Encode(request) != nil {
		return false
	}
	if _, err := conn.Write(more); err != nil || conn.SetReadDeadline(time.Now().Add(10*time.Second)) != nil {
		return false
	}
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// entries returns a request that appends entries starting at index from, and commits them.
func (c *hostileCluster) entries(from uint64, all ...*raft.Log) *raft.AppendEntriesRequest {
	c.term++
	for i, l := range all {
		l.Term = c.term
		l.Index = max(l.Index, from+uint64(i))
	}
	return &raft.AppendEntriesRequest{
		RPCHeader:         c.header(),
		Term:              c.term,
		Entries:           all,
		LeaderCommitIndex: from + uint64(len(all)),
	}
}

func (c *hostileCluster) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(c.self.String()), Addr: []byte("127.0.0.1:1")}
}

// sendInvalidRequests sends malformed and oversized Raft requests until ctx is done.
func (c *hostileCluster) sendInvalidRequests(ctx context.Context) {
	tooMuch := make([]byte, maxRaftRequestSize+1<<20)
	states := [][]byte{
		[]byte(`{"Nodes":{},"Document":{"Groups":[` + strings.Repeat("{},", 1<<20) + `{}]}}`),
		[]byte(`{"Cluster":"66660000000000000000000000000000","Index":9,"Term":9,` +
			`"Document":{"Groups":[{},{}]},"Assignments":{"":{}}}`),
	}
	for ctx.Err() == nil {
		c.send(ctx, 0, c.entries(1, &raft.Log{Type: raft.LogConfiguration, Data: []byte("x")}), nil)
		c.send(ctx, 0, c.entries(1, &raft.Log{Type: raft.LogNoop}, &raft.Log{Type: raft.LogNoop, Index: 7}), nil)
		c.send(ctx, 0, c.entries(1, &raft.Log{Type: raft.LogNoop, Data: tooMuch}), nil)
		for _, state := range states {
			c.term++
			c.send(ctx, 2, &raft.InstallSnapshotRequest{
				RPCHeader:       c.header(),
				SnapshotVersion: 1,
				Term:            c.term,
				LastLogTerm:     c.term,
				LastLogIndex:    c.term * 100,
				Configuration:   raft.EncodeConfiguration(raft.Configuration{}),
				Size:            int64(len(state)),
			}, state)
		}
	}
}

// floodPort acts as a client that knows a cluster's ID but not its key. It sends 10,000 packets per
// second with that ID, and keeps 560 idle connections open, half of them with that ID.
func floodPort(ctx context.Context, addr netip.AddrPort, victim fsm.ClusterID) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		conn, err := net.Dial("udp", addr.String())
		if err != nil {
			return
		}
		defer conn.Close()
		for tick := time.Tick(2 * time.Millisecond); ctx.Err() == nil; <-tick {
			for range 20 {
				_, _ = conn.Write([]byte("\xf4\x20" + witness.Label(victim) + "x"))
			}
		}
	})
	for i := range 560 {
		wg.Go(func() {
			network := peerlink.HostNetwork(loopback)
			if i%2 == 0 {
				network = witness.WithPreface(victim, network)
			}
			for ctx.Err() == nil {
				if conn, err := network.Dial(ctx, addr); err == nil {
					stop := context.AfterFunc(ctx, func() { conn.Close() })
					_, _ = conn.Read(make([]byte, 1)) // until the witness closes it
					stop()
					_ = conn.Close()
				}
				select {
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		})
	}
}

// TestVillains runs the hostile clusters for BenchmarkSites, which starts it as a separate process.
func TestVillains(t *testing.T) {
	f := strings.Fields(os.Getenv("VILLAINS"))
	if len(f) != 3 {
		t.Skip("a helper process of another test")
	}
	tok, tokenErr := token.ParseWitness(f[0])
	victim, victimErr := fsm.ParseInstanceID(f[1])
	d, durationErr := time.ParseDuration(f[2])
	if err := errors.Join(tokenErr, victimErr, durationErr); err != nil {
		t.Fatalf("parse $VILLAINS, want TOKEN CLUSTER DURATION: %v", err)
	}
	ctx, stop := context.WithTimeout(t.Context(), d)
	defer stop()
	go newHostileCluster(t, tok, 0).sendInvalidRequests(ctx)
	floodPort(ctx, tok.Addr, victim)
}

// TestHostileClustersAreIsolated runs a cluster whose only live host depends on the witness for its
// lease, while hostile clusters exceed the memory quota. The host must keep serving, and the
// cluster must be able to restart.
func TestHostileClustersAreIsolated(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	w, stopWitness := serve(t, dir, freePort(t), 9)
	defer stopWitness()
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	s.await(t, "the witness becomes a voter", func() bool { return len(s.hosts[0].raft().VoterLog().Last.Voters) == 3 })
	s.killStandby(t)
	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	w.memoryQuota.mu.Lock()
	w.memoryQuota.limit = 8 << 20
	w.memoryQuota.mu.Unlock()
	for i := range 4 {
		v := newHostileCluster(t, w.Token(), i)
		others.Go(func() { v.sendInvalidRequests(ctx) })
	}
	others.Go(func() { floodPort(ctx, w.opt.Listen, s.hosts[0].raft().State().Cluster) })
	time.Sleep(5 * time.Second)
	s.await(t, "the witness evicts a hostile cluster for exceeding the memory quota", func() bool {
		return slices.ContainsFunc(w.Clusters(), func(c Cluster) bool { return c.Problem == errMemoryQuota.Error() })
	})
	s.await(t, "the remaining host serves its VIP despite the hostile clusters", s.served)
	s.kill()
	startAll(t, []*pair{s})
	stop()
	others.Wait()
	listed := 0
	for _, c := range w.Clusters() {
		switch {
		case c.Name != "?]0;title??[2J":
			if c.Problem != "" {
				t.Errorf("the well-behaved cluster has the problem %q, want none", c.Problem)
			}
		case c.Problem != "":
			listed++
		}
	}
	if listed == 0 {
		t.Errorf("Clusters() = %+v, want a problem for at least one hostile cluster", w.Clusters())
	}
	s.kill()
}

// TestLongErrorsAreTruncated sends an entry that causes an error message of a megabyte. The list of
// clusters must stay readable.
func TestLongErrorsAreTruncated(t *testing.T) {
	dir := t.TempDir()
	w, stopWitness := serve(t, dir, freePort(t), 9)
	defer stopWitness()
	v := newHostileCluster(t, w.Token(), 0)
	longKey := []byte(`{"` + strings.Repeat("x", 1<<20) + `\u001b":1}`)
	v.send(t.Context(), 0, v.entries(1, &raft.Log{Data: longKey}), nil)
	eventually.True(t, "the witness reports a problem for the cluster that sent an invalid entry", 0, func() bool {
		return countHealthy(w) == 0
	})
	if all, err := ListClusters(t.Context(), dir); err != nil || len(all) != 1 ||
		!strings.Contains(all[0].Problem, "apply entry 1") || len(all[0].Problem) > 1000 {
		t.Errorf("ListClusters() = %.2000v, %v; want one cluster with an \"apply entry 1\" problem of at most 1000 bytes",
			all, err)
	}
}

// TestLongNames checks that a node name of several megabytes is omitted from the cluster list.
func TestLongNames(t *testing.T) {
	w, stopWitness := serve(t, t.TempDir(), freePort(t), 9)
	defer stopWitness()
	v := newHostileCluster(t, w.Token(), 0)
	b, err := (&fsm.State{
		Level:   fsm.Level,
		Cluster: v.id,
		Index:   9,
		Term:    1,
		Nodes:   map[fsm.InstanceID]fsm.Node{{1}: {Name: strings.Repeat("x", 1<<20)}},
	}).Encode()
	snapshot := &raft.InstallSnapshotRequest{
		RPCHeader:       v.header(),
		SnapshotVersion: 1,
		Term:            1,
		LastLogTerm:     1,
		LastLogIndex:    9,
		Configuration:   raft.EncodeConfiguration(raft.Configuration{}),
		Size:            int64(len(b)),
	}
	if err != nil || !v.send(t.Context(), 2, snapshot, b) {
		t.Fatalf("the witness did not respond to a snapshot with a long node name (encoding error: %v)", err)
	}
	if all := w.Clusters(); len(all) != 1 || len(all[0].Hosts) != 0 {
		t.Errorf("Clusters() = %.1000v, want one cluster with the oversized host name omitted", all)
	}
}

// countHealthy returns the number of clusters that the witness serves without a problem.
func countHealthy(w *Server) (n int) {
	for _, c := range w.Clusters() {
		if c.Problem == "" {
			n++
		}
	}
	return n
}

func (h *pairHost) serves() bool {
	st, err := h.member.Agent().Status(context.Background())
	return err == nil && len(st.VIPs) > 0 && st.VIPs[0].Open && st.VIPs[0].LeaseRemainingMS > 0
}

// TestDamagedFiles makes one cluster's key file world-readable, as after a restore with cp. The
// other clusters must be served, and the affected one must recover when a host registers.
func TestDamagedFiles(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	key := peerlink.NewKey()
	w, stopWitness := serve(t, dir, at, 9)
	all := []*fakeCluster{{t, w.Token(), fsm.ClusterID{1}}, {t, w.Token(), fsm.ClusterID{2}}}
	for _, c := range all {
		if _, problem := c.register(witness.RegisterRequest{}, key); problem != "" {
			t.Fatalf("registering cluster %s failed: %s", c.id.Short(), problem)
		}
	}
	stopWitness()
	must.Do(t, os.Chmod(filepath.Join(w.clusterDir(all[0].id), fileKeys), 0o644))
	w, stopWitness = serve(t, dir, at, 9)
	defer stopWitness()
	if c := w.Clusters()[0]; countHealthy(w) != 1 || c.ID != all[0].id || !strings.Contains(c.Problem, fileKeys) {
		t.Errorf("with one world-readable key file, Clusters() = %+v; want a key file problem for that cluster only",
			w.Clusters())
	}
	if _, problem := all[0].register(witness.RegisterRequest{}, key); problem != "" || countHealthy(w) != 2 {
		t.Errorf("registering the damaged cluster: error %q, Clusters() = %+v; want no error and two healthy clusters",
			problem, w.Clusters())
	}
}

// TestStoppedTenantKeepsVotes stops a tenant and temporarily prevents its restart. The witness must
// keep its votes, and must not let a cluster with another key take its place.
func TestStoppedTenantKeepsVotes(t *testing.T) {
	w, stopWitness := serve(t, t.TempDir(), freePort(t), 9)
	defer stopWitness()
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	key := peerlink.NewKey()
	other := peerlink.NewKey()
	first, problem := c.register(witness.RegisterRequest{}, key)
	if problem != "" {
		t.Fatalf("the first registration failed: %s", problem)
	}
	must.Do(t, w.store.save(c.id, raftvoter.Record{Term: 7}))
	w.tenants[c.id].cancel(errMemoryQuota)
	<-w.tenants[c.id].done
	// The lock causes a transient error, like a shortage of file descriptors.
	unlock := must.Get(raftnode.TryLock(w.clusterDir(c.id)))(t)
	expectRegister := func(key peerlink.Key, want string) {
		t.Helper()
		if instance, problem := c.register(witness.RegisterRequest{}, key); !strings.Contains(problem, want) ||
			want == "" && (instance != first || problem != "") {
			t.Errorf("registering a stopped cluster = instance %s, error %q; want error %q, or instance %s if that is empty",
				instance.Short(), problem, want, first.Short())
		}
	}
	expectRegister(other, "a different key")
	expectRegister(key, "keeps its votes")
	unlock()
	must.Do(t, os.WriteFile(filepath.Join(w.clusterDir(c.id), fileKeys), nil, 0o600))
	expectRegister(other, "witness forget")
	must.Do(t, peerlink.Keys.Write(peerlink.Keys{key}, filepath.Join(w.clusterDir(c.id), fileKeys)))
	expectRegister(key, "")
	if r, err := w.store.load(c.id); r.Term != 7 {
		t.Errorf("stored record after the tenant restarted = %+v, %v; want term 7", r, err)
	}
}

// TestPanic causes a panic in one tenant. The witness must keep running and serve that cluster
// again.
func TestPanic(t *testing.T) {
	w, stopWitness := serve(t, t.TempDir(), freePort(t), 9)
	defer stopWitness()
	key := peerlink.NewKey()
	all := []*fakeCluster{{t, w.Token(), fsm.ClusterID{1}}, {t, w.Token(), fsm.ClusterID{2}}}
	for _, c := range all {
		if _, problem := c.register(witness.RegisterRequest{}, key); problem != "" {
			t.Fatalf("registering cluster %s failed: %s", c.id.Short(), problem)
		}
	}
	broken := w.tenants[all[0].id]
	broken.coreMu.Lock()
	broken.core = nil
	broken.coreMu.Unlock()
	broken.step(core.TimerFired{})
	eventually.True(t, "the witness stops only the tenant that panicked", 0, func() bool { return countHealthy(w) == 1 })
	if c := w.Clusters()[0]; c.ID != all[0].id || !strings.Contains(c.Problem, "panic while handling") {
		t.Errorf("after a panic in the first tenant, Clusters() = %+v, want it listed with a \"panic while handling\" problem",
			w.Clusters())
	}
	instance, problem := all[0].register(witness.RegisterRequest{}, key)
	if instance != broken.dir.Instance() || problem != "" {
		t.Errorf("registering after a panic = instance %s, error %q; want the same instance %s and no error",
			instance, problem, broken.dir.Instance())
	}
}

// TestRenewToken checks that after a renewal only registered clusters can use the old token.
func TestRenewToken(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	key := peerlink.NewKey()
	w, stopWitness := serve(t, dir, at, 9)
	known := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	late := &fakeCluster{t, w.Token(), fsm.ClusterID{2}}
	first, problem := known.register(witness.RegisterRequest{}, key)
	renewed, err := RenewToken(t.Context(), dir)
	if err != nil || problem != "" || renewed == known.token || renewed.ID() != known.token.ID() {
		t.Fatalf("RenewToken() = %v, %v (earlier registration error %q); want a new token for the same witness, no errors",
			renewed, err, problem)
	}
	for range 2 { // before and after a restart
		if instance, problem := known.register(witness.RegisterRequest{}, key); instance != first || problem != "" {
			t.Errorf("registering a known cluster with the old token = instance %s, error %q; want %s and no error",
				instance, problem, first)
		}
		if _, problem := late.register(witness.RegisterRequest{}, key); !strings.Contains(problem, "was renewed") {
			t.Errorf("registering a new cluster with the old token: error = %q, want one containing \"was renewed\"",
				problem)
		}
		stopWitness()
		_, stopWitness = serve(t, dir, at, 9)
	}
	defer stopWitness()
	if _, problem := (&fakeCluster{t, renewed, late.id}).register(witness.RegisterRequest{}, key); problem != "" {
		t.Errorf("registering a new cluster with the new token: error = %q, want none", problem)
	}
	must.Get(Forget(t.Context(), dir, known.id.String(), true))(t)
	if _, problem := known.register(witness.RegisterRequest{}, key); !strings.Contains(problem, "was renewed") {
		t.Errorf("registering a forgotten cluster with the old token: error = %q, want one containing \"was renewed\"",
			problem)
	}
}

// TestSameNames checks that the metrics distinguish two clusters with the same name and short ID.
func TestSameNames(t *testing.T) {
	w, stopWitness := serve(t, t.TempDir(), freePort(t), 9)
	defer stopWitness()
	for i := range byte(2) {
		c := &fakeCluster{t, w.Token(), fsm.ClusterID{1, 1, 1, 1, i}}
		if _, problem := c.register(witness.RegisterRequest{}, peerlink.NewKey()); problem != "" {
			t.Fatalf("registering cluster %s failed: %s", c.id, problem)
		}
	}
	r := prometheus.NewRegistry()
	r.MustRegister(prometheus.CollectorFunc(w.collectMetrics))
	if all, err := r.Gather(); err != nil || len(all) != 2 || len(all[0].Metric) != 2 {
		t.Errorf("Gather() = %v, %v; want two metric families, the first with one series for each of the two clusters",
			all, err)
	}
}
