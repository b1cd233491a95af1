package raftnode

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
	"github.com/quorate/quorate/tests/testutil/resident"
)

// plainTCP is a Stream without encryption.
type plainTCP struct{ net.Listener }

func (plainTCP) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(to), timeout)
}

// reserveAddress returns a loopback address on which a node can listen again after a restart.
func reserveAddress(t testing.TB) string { return fmt.Sprint("127.0.0.1:", ports.Reserve(t)) }

func listen(t testing.TB, addr string) plainTCP {
	t.Helper()
	l := must.Get(net.Listen("tcp", addr))(t)
	return plainTCP{l}
}

// runReal starts a node on TCP and on a real disk, and stops it when the test ends. The node has
// the longest Raft timeout, but a stall can still end its leadership.
func runReal(t testing.TB, self fsm.Node, d *DataDir, s StreamLayer, commit time.Duration) (*Node, func()) {
	t.Helper()
	n := must.Get(Open(Config{
		Self:          self,
		Dir:           d,
		Stream:        s,
		Sink:          &recorder{},
		Log:           discardLogger(),
		CommitTimeout: commit,
		Lease:         protocol.MaxRaftTimeout,
	}))(t)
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
			t.Errorf("Run() on %s = %v, want nil", self.Name, err)
		}
	}
	t.Cleanup(stop)
	eventually.True(t, self.Name+" runs", 0, func() bool { return n.local.raft.Load() != nil })
	return n, stop
}

func realDir(t testing.TB) *DataDir {
	t.Helper()
	d := must.Get(OpenDataDir(t.TempDir()))(t)
	t.Cleanup(d.Close)
	return d
}

// realCluster starts three nodes on TCP and the real disk, and bootstraps on the first.
func realCluster(
	t testing.TB, commit time.Duration,
) (nodes []*Node, selves []fsm.Node, dirs []*DataDir, stops []func()) {
	for i := range 3 {
		d := realDir(t)
		s := listen(t, reserveAddress(t))
		self := fsm.Node{
			ID:      d.Instance(),
			Name:    fmt.Sprint("n", i+1),
			Role:    fsm.Member,
			Address: netip.MustParseAddrPort(s.Addr().String()),
		}
		n, stop := runReal(t, self, d, s, commit)
		nodes = append(nodes, n)
		selves = append(selves, self)
		dirs = append(dirs, d)
		stops = append(stops, stop)
	}
	must.Do(t, nodes[0].Bootstrap(t.Context(), selves))
	return nodes, selves, dirs, stops
}

// makeLeader makes n the leader of a real cluster. It campaigns again if the election is lost.
func makeLeader(t *testing.T, n *Node) {
	t.Helper()
	var campaigned time.Time
	eventually.True(t, n.cfg.Self.Name+" leads", 0, func() bool {
		if !n.Leader().Self && time.Since(campaigned) > 3*protocol.MaxRaftTimeout {
			if err := n.Campaign(t.Context()); err != nil { // the request has a timeout
				t.Log(err)
			}
			campaigned = time.Now()
		}
		return n.Leader().Self
	})
}

// waitUntilTermApplied waits until n leads and has applied its log, including the first command of
// its term. After a stall, a node can be the leader and still reject proposals until then.
func waitUntilTermApplied(t *testing.T, n *Node) {
	t.Helper()
	eventually.True(t, n.cfg.Self.Name+" leads and has applied its log", 0, func() bool {
		leader := n.Leader()
		state := n.State()
		return leader.Self && state.Index >= n.StartupLogPosition().LastCommand && state.Term == leader.Term
	})
}

// commitReal commits c with n as the leader of a real cluster. If n loses its leadership, it takes
// it back and proposes c again.
func commitReal(t *testing.T, n *Node, c fsm.Command) {
	t.Helper()
	mayBeApplied := false
	eventually.True(t, "the command is committed", 0, func() bool {
		makeLeader(t, n)
		err := n.Propose(t.Context(), c)
		switch {
		case errors.Is(err, ErrNotLeader), errors.Is(err, ErrBusy):
			return false
		case errors.Is(err, ErrUnknownOutcome):
			mayBeApplied = true
			return false
		case !mayBeApplied: // the state machine rejects a command that it has already applied
			must.Do(t, err)
		}
		return true
	})
}

func TestClusterOnTCPAndDisk(t *testing.T) {
	nodes, selves, dirs, stops := realCluster(t, 0)
	commitReal(t, nodes[0], fsm.Command{
		Form: &fsm.Form{Cluster: instance(9), Name: "prod", Nodes: selves, Document: document()},
	})
	commitReal(t, nodes[0], fsm.Command{
		Assign: &fsm.Assign{Group: "web", Owner: selves[2].ID, Reason: fsm.ReasonFirstOwner},
	})
	for _, n := range nodes {
		eventually.True(t, "web is assigned", 0, func() bool {
			return n.State().Assignments["web"].Owner == selves[2].ID
		})
	}

	stops[2]()
	applied := nodes[2].AppliedIndex()
	term := nodes[2].State().Term
	n, _ := runReal(t, selves[2], dirs[2], listen(t, selves[2].Address.String()), 0)
	at := n.StartupLogPosition()
	reelected := at.LastTerm > term // each new leader adds a command
	if !n.HasState() || at.LastCommand < applied || at.LastCommand > applied && !reelected {
		t.Errorf("after a restart, HasState() = %v and StartupLogPosition() = %+v; want true and last command %d, or later only in a new term",
			n.HasState(), at, applied)
	}
	eventually.True(t, "n3 has caught up", 0, func() bool { return n.AppliedIndex() >= applied })
	eventually.True(t, "all nodes follow n3", 0, func() bool {
		makeLeader(t, n)
		return nodes[0].Leader().ID == selves[2].ID && nodes[1].Leader().ID == selves[2].ID
	})
}

func TestOpenRefusesAnotherInstancesDirectory(t *testing.T) {
	d := realDir(t)
	_, err := Open(Config{Self: fsm.Node{ID: instance(1)}, Dir: d, Sink: &recorder{}, Log: discardLogger()})
	if err == nil || !strings.Contains(err.Error(), d.Instance().String()) {
		t.Errorf("Open() with another instance's directory = %v, want an error that names that instance", err)
	}
}

func TestLogBridge(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo}))
	b := newRaftLogger(log)
	b.Error("failed to heartbeat to", "peer", "x") // demoted to the debug level
	b.Debug("a detail")
	b.Named("net").With("node", "n1").Warn("odd", "error", fmt.Errorf("broken"), "took", hclog.Fmt("%d ms", 3))
	for range 3 { // a node without quorum repeats this for as long as the outage lasts
		b.Warn("heartbeat timeout reached, starting election")
	}
	var lines []map[string]any
	for l := range strings.SplitSeq(strings.TrimSpace(out.String()), "\n") {
		m := map[string]any{}
		if err := json.Unmarshal([]byte(l), &m); err != nil {
			t.Fatalf("log line %s is not valid JSON: %v", l, err)
		}
		lines = append(lines, m)
	}
	if len(lines) != 2 {
		t.Fatalf("log lines at the info level = %v, want 2", lines)
	}
	if l := lines[0]; l["level"] != "WARN" || l["msg"] != "odd" || l["error"] != "broken" || l["took"] != "3 ms" ||
		l["node"] != "n1" {
		t.Errorf("first log line = %v, want the warning \"odd\" with error=broken, took=\"3 ms\" and node=n1", l)
	}
	if l := lines[1]; l["level"] != "INFO" {
		t.Errorf("election message has level %v, want INFO", l["level"])
	}
}

// An election message is logged again only after it has been absent for a while.
func TestRepeatedElectionMessage(t *testing.T) {
	sink := &slogSink{lastSeen: map[string]time.Time{}}
	now := time.Now()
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
	n := must.Get(Open(Config{Self: fsm.Node{ID: d.Instance()}, Dir: d, Sink: &recorder{}, Log: discardLogger()}))(t)
	path := d.file(fileLog)
	for index := uint64(1); index <= 3; index++ {
		must.Do(t, n.stores.Log.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, 100<<10)}))
		size := must.Get(os.Stat(path))(t).Size()
		if locked := resident.LockedBytes(t, os.Getpid(), path); locked != size {
			t.Errorf("after entry %d, %d bytes of the log file are locked in memory, want all %d", index, locked, size)
		}
	}
	must.Do(t, n.stores.Close())
	if locked := resident.LockedBytes(t, os.Getpid(), path); locked != 0 {
		t.Errorf("%d bytes of the log file are locked after the stores were closed, want 0", locked)
	}
}
