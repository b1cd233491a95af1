package raftnode

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/rafttiming"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
	"github.com/quorate/quorate/tests/testutil/resident"
)

// plainTCP is a Stream without encryption.
type plainTCP struct{ net.Listener }

func (plainTCP) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(to), timeout)
}

// address is one on which a node can listen again when it is restarted.
func address(t testing.TB) string { return fmt.Sprint("127.0.0.1:", ports.Reserve(t)) }

func listen(t testing.TB, addr string) plainTCP {
	t.Helper()
	l := must.Get(net.Listen("tcp", addr))(t)
	return plainTCP{l}
}

// runReal starts a node on TCP and on a real disk, and stops it with the test. By its long lease a
// leader outlasts the pauses of a busy machine.
func runReal(t testing.TB, self fsm.Node, d *DataDir, s Stream, commit time.Duration) (*Node, func()) {
	t.Helper()
	n := must.Get(Open(Config{Self: self, Dir: d, Stream: s, Sink: &recorder{}, Log: quiet(), CommitTimeout: commit, Lease: rafttiming.MaxTimeout}))(t)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	stopped := false
	stop := func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("%s: %v", self.Name, err)
		}
	}
	t.Cleanup(stop)
	for deadline := time.Now().Add(10 * time.Second); n.raft.Load() == nil; <-time.After(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the node does not run")
		}
	}
	return n, stop
}

func realDir(t testing.TB) *DataDir {
	t.Helper()
	d := must.Get(OpenDataDir(t.TempDir()))(t)
	t.Cleanup(d.Close)
	return d
}

// realCluster is three nodes on TCP and the real disk, the first of which leads.
func realCluster(t testing.TB, commit time.Duration) (nodes []*Node, selves []fsm.Node, dirs []*DataDir, stops []func()) {
	for i := range 3 {
		d, s := realDir(t), listen(t, address(t))
		self := fsm.Node{ID: d.Instance(), Name: fmt.Sprint("n", i+1), Role: fsm.Member, Address: netip.MustParseAddrPort(s.Addr().String())}
		n, stop := runReal(t, self, d, s, commit)
		nodes, selves, dirs, stops = append(nodes, n), append(selves, self), append(dirs, d), append(stops, stop)
	}
	must.Do(t, nodes[0].Bootstrap(t.Context(), selves))
	must.Do(t, nodes[0].Campaign(t.Context()))
	return nodes, selves, dirs, stops
}

func TestClusterOnTCPAndDisk(t *testing.T) {
	nodes, selves, dirs, stops := realCluster(t, 0)
	await1(t, "n1 leads", func() bool { return nodes[0].Leader().Self })
	must.Do(t, nodes[0].Propose(t.Context(), fsm.Command{Form: &fsm.Form{Cluster: instance(9), Name: "prod", Nodes: selves, Document: document()}}))
	must.Do(t, nodes[0].Propose(t.Context(), fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: selves[2].ID, Reason: fsm.ReasonFirst}}))
	for _, n := range nodes {
		await1(t, "assigned", func() bool { return n.State().Assignments["web"].Owner == selves[2].ID })
	}
	stops[2]()
	n, _ := runReal(t, selves[2], dirs[2], listen(t, selves[2].Address.String()), 0)
	if at := n.AtStart(); at.LastCommand != nodes[0].AppliedIndex() || !n.HasState() {
		t.Errorf("after the restart: state %v, log at start %+v; applied elsewhere %d", n.HasState(), at, nodes[0].AppliedIndex())
	}
	await1(t, "caught up", func() bool { return n.AppliedIndex() >= n.AtStart().LastCommand })
	must.Do(t, n.Campaign(t.Context()))
	await1(t, "n3 leads and all know", func() bool {
		return n.Leader().Self && nodes[0].Leader().ID == selves[2].ID && nodes[1].Leader().ID == selves[2].ID
	})
}

func TestOpenRefusesAnotherInstancesDirectory(t *testing.T) {
	d := realDir(t)
	_, err := Open(Config{Self: fsm.Node{ID: instance(1)}, Dir: d, Sink: &recorder{}, Log: quiet()})
	if err == nil || !strings.Contains(err.Error(), d.Instance().String()) {
		t.Errorf("open with another identity: %v", err)
	}
}

func TestLogBridge(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo}))
	b := newRaftLogger(log)
	b.Error("failed to heartbeat to", "peer", "x") // repeats; debug here
	b.Debug("a detail")
	b.Named("net").With("node", "n1").Warn("odd", "error", fmt.Errorf("broken"), "took", hclog.Fmt("%d ms", 3))
	for range 3 { // a node without quorum repeats this for as long as the outage lasts
		b.Warn("heartbeat timeout reached, starting election")
	}
	var lines []map[string]any
	for _, l := range strings.Split(strings.TrimSpace(out.String()), "\n") {
		m := map[string]any{}
		if err := json.Unmarshal([]byte(l), &m); err != nil {
			t.Fatalf("%s: %v", l, err)
		}
		lines = append(lines, m)
	}
	if len(lines) != 2 {
		t.Fatalf("logged %v, want two lines", lines)
	}
	if l := lines[0]; l["level"] != "WARN" || l["msg"] != "odd" || l["error"] != "broken" || l["took"] != "3 ms" || l["node"] != "n1" {
		t.Errorf("logged %v", l)
	}
	if l := lines[1]; l["level"] != "INFO" {
		t.Errorf("an election at level %v, want INFO", l["level"])
	}
}

// An election message is logged again only after it has been absent for a while.
func TestRepeatedElectionMessage(t *testing.T) {
	sink, now := &slogSink{lastSeen: map[string]time.Time{}}, time.Now()
	for i, step := range []struct {
		gap    time.Duration
		repeat bool
	}{
		{0, false}, {repeatWindow - 1, true}, {repeatWindow - 1, true}, {repeatWindow, false},
	} {
		now = now.Add(step.gap)
		if got := sink.isRepeat(now, "election"); got != step.repeat {
			t.Errorf("step %d: isRepeat = %t, want %t", i, got, step.repeat)
		}
	}
}

// The log file stays locked in memory as it grows, so that reading it never waits for the disk.
func TestLogFileIsLockedInMemory(t *testing.T) {
	d := must.Get(OpenDataDir(t.TempDir()))(t)
	defer d.Close()
	n := must.Get(Open(Config{Self: fsm.Node{ID: d.Instance()}, Dir: d, Sink: &recorder{}, Log: quiet()}))(t)
	path := d.file(fileLog)
	for index := uint64(1); index <= 3; index++ {
		must.Do(t, n.stores.log.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, 100<<10)}))
		size := must.Get(os.Stat(path))(t).Size()
		if locked := resident.LockedBytes(t, os.Getpid(), path); locked != size {
			t.Errorf("after entry %d, %d of %d bytes are locked", index, locked, size)
		}
	}
	must.Do(t, n.stores.close())
	if locked := resident.LockedBytes(t, os.Getpid(), path); locked != 0 {
		t.Errorf("%d bytes are still locked after the stores were closed", locked)
	}
}
