package server

import (
	"context"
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
	"github.com/quorate/quorate/internal/token/witnesstoken"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/internal/witness/raftvoter/raftwire"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A hostileCluster is a cluster that has nothing but a line, and means harm.
type hostileCluster struct {
	t    testing.TB
	id   fsm.ClusterID
	self fsm.InstanceID
	is   fsm.InstanceID // who the witness is there
	link *peerlink.Link
	to   netip.AddrPort
	term uint64
}

func newHostileCluster(t testing.TB, line witnesstoken.Token, i int) *hostileCluster {
	t.Helper()
	v := &hostileCluster{t: t, id: fsm.ClusterID{0x66, 0x66, byte(i)}, self: fsm.InstanceID{9}, to: line.Addr}
	key := peerlink.Keys{peerlink.NewKey()}
	a := must.Get(register(t, line, witness.RegisterRequest{
		Cluster: v.id,
		Name:    "\x1b]0;title\x07\x1b[2J",
		Keys:    string(key.Text()),
	}))(t)
	v.is = a.Instance
	creds, err := key.Credentials(v.self)
	if err == nil {
		v.link, err = peerlink.Listen(peerlink.Config{
			Address:     netip.AddrPortFrom(loopback, 0),
			Credentials: creds,
			Log:         slog.New(slog.DiscardHandler),
			Identity: func() peerlink.Identity {
				return peerlink.Identity{Cluster: "\x1b]0;title\x07\x1b[2J", Instance: v.self}
			},
			Network: witness.WithPreface(v.id, peerlink.HostNetwork(loopback)),
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = v.link.Close() })
	return v
}

// dial opens a Raft connection to the witness. It repeats a handshake that has timed out.
func (v *hostileCluster) dial(ctx context.Context) (conn net.Conn, err error) {
	eventually.RetryStalled(v.t, prefaceTimeout, func() bool {
		conn, err = v.link.DialRaft(ctx, v.to, v.is)
		return err == nil
	})
	return conn, err
}

// says sends a Raft request followed by more. It returns false if there is no response.
func (v *hostileCluster) says(ctx context.Context, kind byte, what any, more []byte) bool {
	conn, err := v.dial(ctx)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Write([]byte{kind}); err != nil ||
		codec.NewEncoder(conn, &codec.MsgpackHandle{}).Encode(what) != nil {
		return false
	}
	if _, err := conn.Write(more); err != nil || conn.SetReadDeadline(time.Now().Add(10*time.Second)) != nil {
		return false
	}
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// entries is a message with entries that begin at an index. They are committed at once.
func (v *hostileCluster) entries(from uint64, all ...*raft.Log) *raft.AppendEntriesRequest {
	v.term++
	for i, l := range all {
		l.Term = v.term
		l.Index = max(l.Index, from+uint64(i))
	}
	return &raft.AppendEntriesRequest{
		RPCHeader:         v.header(),
		Term:              v.term,
		Entries:           all,
		LeaderCommitIndex: from + uint64(len(all)),
	}
}

func (v *hostileCluster) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(v.self.String()), Addr: []byte("127.0.0.1:1")}
}

// harm does what a cluster can do with a line, again and again.
func (v *hostileCluster) harm(ctx context.Context) {
	tooMuch := make([]byte, raftwire.MaxRequestSize+1<<20)
	states := [][]byte{[]byte(`{"Nodes":{},"Document":{"Groups":[` + strings.Repeat("{},", 1<<20) + `{}]}}`),
		[]byte(`{"Cluster":"66660000000000000000000000000000","Index":9,"Term":9,"Document":{"Groups":[{},{}]},"Assignments":{"":{}}}`)}
	for ctx.Err() == nil {
		v.says(ctx, 0, v.entries(1, &raft.Log{Type: raft.LogConfiguration, Data: []byte("x")}), nil)
		v.says(ctx, 0, v.entries(1, &raft.Log{Type: raft.LogNoop}, &raft.Log{Type: raft.LogNoop, Index: 7}), nil)
		v.says(ctx, 0, v.entries(1, &raft.Log{Type: raft.LogNoop, Data: tooMuch}), nil)
		for _, state := range states {
			v.term++
			v.says(ctx, 2, &raft.InstallSnapshotRequest{
				RPCHeader:       v.header(),
				SnapshotVersion: 1,
				Term:            v.term,
				LastLogTerm:     v.term,
				LastLogIndex:    v.term * 100,
				Configuration:   raft.EncodeConfiguration(raft.Configuration{}),
				Size:            int64(len(state)),
			}, state)
		}
	}
}

// intrude does what somebody can do who knows the id of a cluster, and has no key: 10,000 packets a
// second in its name, and 560 connections that say nothing, half of them in its name.
func intrude(ctx context.Context, at netip.AddrPort, victim fsm.ClusterID) {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() {
		conn, err := net.Dial("udp", at.String())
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
		all.Go(func() {
			by := peerlink.HostNetwork(loopback)
			if i%2 == 0 {
				by = witness.WithPreface(victim, by)
			}
			for ctx.Err() == nil {
				if conn, err := by.Dial(ctx, at); err == nil {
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
	line, err := witnesstoken.Parse(f[0])
	victim, wrong := fsm.ParseInstanceID(f[1])
	d, other := time.ParseDuration(f[2])
	if err != nil || wrong != nil || other != nil {
		t.Fatal(err, wrong, other)
	}
	ctx, stop := context.WithTimeout(t.Context(), d)
	defer stop()
	go newHostileCluster(t, line, 0).harm(ctx)
	intrude(ctx, line.Addr, victim)
}

// TestHostileClustersAreIsolated has a host that serves alone with the witness's word, while others
// mean harm. They want more memory than there is for all. The host must go on, and the other one
// must be able to come back.
func TestHostileClustersAreIsolated(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	w, end := serve(t, dir, freePort(t), 9)
	defer end()
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	s.await(t, "the witness to vote", func() bool { return len(s.hosts[0].raft().VoterLog().Last.Voters) == 3 })
	s.loseOne(t)
	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	w.memoryQuota.mu.Lock()
	w.memoryQuota.limit = 8 << 20
	w.memoryQuota.mu.Unlock()
	for i := range 4 {
		v := newHostileCluster(t, w.Token(), i)
		others.Go(func() { v.harm(ctx) })
	}
	others.Go(func() { intrude(ctx, w.opt.Listen, s.hosts[0].raft().State().Cluster) })
	time.Sleep(5 * time.Second)
	s.await(t, "a villain to be ended for what it takes", func() bool {
		return slices.ContainsFunc(w.Clusters(), func(c Cluster) bool { return c.Problem == errMemoryQuota.Error() })
	})
	s.await(t, "the one that is left, among villains", s.served)
	s.kill()
	startAll(t, []*pair{s})
	stop()
	others.Wait()
	listed := 0
	for _, c := range w.Clusters() {
		switch {
		case c.Name != "?]0;title??[2J":
			if c.Problem != "" {
				t.Errorf("the other cluster has a problem: %s", c.Problem)
			}
		case c.Problem != "":
			listed++
		}
	}
	if listed == 0 {
		t.Errorf("nothing is wrong with the villains' clusters: %+v", w.Clusters())
	}
	s.kill()
}

// TestLongErrorsAreTruncated has a cluster send what would make an error of a megabyte. The list of
// clusters must stay readable.
func TestLongErrorsAreTruncated(t *testing.T) {
	dir := t.TempDir()
	w, end := serve(t, dir, freePort(t), 9)
	defer end()
	v := newHostileCluster(t, w.Token(), 0)
	v.says(t.Context(), 0, v.entries(1, &raft.Log{Data: []byte(`{"` + strings.Repeat("x", 1<<20) + `\u001b":1}`)}), nil)
	eventually.True(t, "the cluster has a problem", 0, func() bool { return healthy(w) == 0 })
	if all, err := ListClusters(t.Context(), dir); err != nil || len(all) != 1 ||
		!strings.Contains(all[0].Problem, "apply entry 1") || len(all[0].Problem) > 1000 {
		t.Errorf("%v, and it lists %.2000v", err, all)
	}
}

// TestLongNames checks that a node name of several megabytes is omitted from the cluster list.
func TestLongNames(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	v := newHostileCluster(t, w.Token(), 0)
	b, err := (&fsm.State{
		Cluster: v.id,
		Index:   9,
		Term:    1,
		Nodes:   map[fsm.InstanceID]fsm.Node{{1}: {Name: strings.Repeat("x", 1<<20)}},
	}).Encode()
	if err != nil || !v.says(t.Context(), 2,
		&raft.InstallSnapshotRequest{RPCHeader: v.header(), SnapshotVersion: 1, Term: 1, LastLogTerm: 1,
			LastLogIndex:  9,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}), Size: int64(len(b))}, b) {
		t.Fatal(err)
	}
	if all := w.Clusters(); len(all) != 1 || len(all[0].Hosts) != 0 {
		t.Errorf("%.1000v", all)
	}
}

// healthy returns how many clusters the witness serves.
func healthy(w *Server) (n int) {
	for _, c := range w.Clusters() {
		if c.Problem == "" {
			n++
		}
	}
	return n
}

func (h *pairHost) serves() bool {
	st, err := h.part.Agent().Status(context.Background())
	return err == nil && len(st.VIPs) > 0 && st.VIPs[0].Open && st.VIPs[0].LeaseRemainingMS > 0
}

// TestDamagedFiles makes one cluster's key file world-readable, as after a restore with cp. The
// other clusters must be served, and the affected one must recover when a host registers.
func TestDamagedFiles(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	key := peerlink.NewKey()
	w, end := serve(t, dir, at, 9)
	all := []*fakeCluster{{t, w.Token(), fsm.ClusterID{1}}, {t, w.Token(), fsm.ClusterID{2}}}
	for _, c := range all {
		if _, problem := c.says(witness.RegisterRequest{}, key); problem != "" {
			t.Fatal(problem)
		}
	}
	end()
	must.Do(t, os.Chmod(filepath.Join(w.clusterDir(all[0].id), fileKeys), 0o644))
	w, end = serve(t, dir, at, 9)
	defer end()
	if c := w.Clusters()[0]; healthy(w) != 1 || c.ID != all[0].id || !strings.Contains(c.Problem, fileKeys) {
		t.Errorf("%+v", w.Clusters())
	}
	if _, problem := all[0].says(witness.RegisterRequest{}, key); problem != "" || healthy(w) != 2 {
		t.Errorf("it is not served again: %s, %+v", problem, w.Clusters())
	}
}

// TestStoppedTenantKeepsVotes has the witness's part in a cluster end, and then something keeps it
// from beginning again. Its votes stay, and nobody else may take the cluster's place.
func TestStoppedTenantKeepsVotes(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	c, key, other := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}, peerlink.NewKey(), peerlink.NewKey()
	was, problem := c.says(witness.RegisterRequest{}, key)
	if problem != "" {
		t.Fatal(problem)
	}
	must.Do(t, w.store.save(c.id, raftvoter.Record{Term: 7}))
	w.tenants[c.id].cancel(errMemoryQuota)
	<-w.tenants[c.id].done
	unlock := must.Get(raftnode.TryLock(w.clusterDir(c.id)))(t) // it passes, as a lack of file descriptors does
	says := func(key peerlink.Key, want string) {
		t.Helper()
		if is, problem := c.says(witness.RegisterRequest{}, key); !strings.Contains(problem, want) ||
			want == "" && (is != was || problem != "") {
			t.Errorf("%s, and it was %s; %q, want %q", is.Short(), was.Short(), problem, want)
		}
	}
	says(other, "a different key")
	says(key, "keeps its votes")
	unlock()
	must.Do(t, os.WriteFile(filepath.Join(w.clusterDir(c.id), fileKeys), nil, 0o600))
	says(other, "witness forget")
	must.Do(t, peerlink.Keys.Write(peerlink.Keys{key}, filepath.Join(w.clusterDir(c.id), fileKeys)))
	says(key, "")
	if r, err := w.store.load(c.id); r.Term != 7 {
		t.Errorf("it remembers %+v, %v", r, err)
	}
}

// TestPanic causes a panic in one tenant. The witness must keep running and serve that cluster
// again.
func TestPanic(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	key := peerlink.NewKey()
	all := []*fakeCluster{{t, w.Token(), fsm.ClusterID{1}}, {t, w.Token(), fsm.ClusterID{2}}}
	for _, c := range all {
		if _, problem := c.says(witness.RegisterRequest{}, key); problem != "" {
			t.Fatal(problem)
		}
	}
	was := w.tenants[all[0].id]
	was.coreMu.Lock()
	was.core = nil
	was.coreMu.Unlock()
	was.step(core.TimerFired{})
	eventually.True(t, "one cluster is stopped", 0, func() bool { return healthy(w) == 1 })
	if c := w.Clusters()[0]; c.ID != all[0].id || !strings.Contains(c.Problem, "panic while handling") {
		t.Errorf("%+v", w.Clusters())
	}
	if is, problem := all[0].says(witness.RegisterRequest{}, key); is != was.dir.Instance() || problem != "" {
		t.Errorf("it is served as %s, and was as %s: %s", is, was.dir.Instance(), problem)
	}
}

// TestRenewToken changes the line. Who is served goes on with the old one, and nobody else.
func TestRenewToken(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	key := peerlink.NewKey()
	w, end := serve(t, dir, at, 9)
	known, late := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}, &fakeCluster{t, w.Token(), fsm.ClusterID{2}}
	was, problem := known.says(witness.RegisterRequest{}, key)
	line, err := RenewToken(t.Context(), dir)
	if err != nil || problem != "" || line == known.line || line.ID() != known.line.ID() {
		t.Fatal(line, err, problem)
	}
	for range 2 { // before and after a restart
		if is, problem := known.says(witness.RegisterRequest{}, key); is != was || problem != "" {
			t.Errorf("a cluster with the old line: %s, %s", is, problem)
		}
		if _, problem := late.says(witness.RegisterRequest{}, key); !strings.Contains(problem, "was renewed") {
			t.Errorf("a new cluster with the old line: %q", problem)
		}
		end()
		_, end = serve(t, dir, at, 9)
	}
	defer end()
	if _, problem := (&fakeCluster{t, line, late.id}).says(witness.RegisterRequest{}, key); problem != "" {
		t.Errorf("a new cluster with the new line: %s", problem)
	}
	must.Get(Forget(t.Context(), dir, known.id.String(), true))(t)
	if _, problem := known.says(witness.RegisterRequest{}, key); !strings.Contains(problem, "was renewed") {
		t.Errorf("it was forgotten, and comes back with the old line: %q", problem)
	}
}

// TestSameNames checks that the metrics distinguish two clusters with the same name and short ID.
func TestSameNames(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	for i := range byte(2) {
		if _, problem := (&fakeCluster{t, w.Token(), fsm.ClusterID{1, 1, 1, 1, i}}).says(witness.RegisterRequest{},
			peerlink.NewKey()); problem != "" {
			t.Fatal(problem)
		}
	}
	r := prometheus.NewRegistry()
	r.MustRegister(prometheus.CollectorFunc(w.collectMetrics))
	if all, err := r.Gather(); err != nil || len(all) != 2 || len(all[0].Metric) != 2 {
		t.Errorf("%v, %v", all, err)
	}
}
