package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/addressfile"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A loopback is a plain TCP transport for Raft.
type loopback struct{ net.Listener }

func (loopback) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(to), timeout)
}

type discardSink struct{}

func (discardSink) Applied(raftnode.AppliedEvent) {}
func (discardSink) VoterSets(election.VoterLog)   {}
func (discardSink) Leader(raftnode.LeaderInfo)    {}
func (discardSink) Disk(raftnode.DiskHealth)      {}

// lostNode creates the configuration and the data directory of n1, the only survivor of a cluster
// that also contained others.
func lostNode(t *testing.T, others ...fsm.Node) (file, dir string) {
	t.Helper()
	return lostNodeWithMaxHold(t, 10*time.Millisecond, others...)
}

// lostNodeWithMaxHold is like lostNode, for a cluster whose leases may last up to maxHold.
func lostNodeWithMaxHold(t *testing.T, maxHold time.Duration, others ...fsm.Node) (file, dir string) {
	t.Helper()
	dir = t.TempDir()
	d := must.Get(raftnode.OpenDataDir(filepath.Join(dir, "data")))(t)
	defer d.Close()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	self := fsm.Node{
		ID:      d.Instance(),
		Name:    "n1",
		Address: netip.MustParseAddrPort(l.Addr().String()),
		Role:    fsm.Member,
	}
	n := must.Get(raftnode.Open(raftnode.Config{
		Self:   self,
		Dir:    d,
		Stream: loopback{l},
		Sink:   discardSink{},
		Log:    slog.New(slog.DiscardHandler),
	}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	form := fsm.Command{
		Form: &fsm.Form{Cluster: fsm.ClusterID{9}, Name: "prod", Nodes: append([]fsm.Node{self}, others...),
			Document: fsm.Document{MaxHold: maxHold, Groups: savedState().Document.Groups}},
	}
	assign := fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: self.ID, Reason: fsm.ReasonFirstOwner}}
	if len(others) > 0 {
		assign.Assign.Owner = others[0].ID
	}
	// Bootstrap n1 as the only voter, so that it can commit alone.
	eventually.True(t, "Bootstrap succeeds", 0, func() bool {
		return n.Bootstrap(t.Context(), []fsm.Node{self}) == nil
	})
	raise := fsm.Command{Raise: &fsm.Raise{Level: fsm.Level}}
	for _, c := range []fsm.Command{form, raise, assign} {
		eventually.True(t, "Propose succeeds", 0, func() bool { return n.Propose(t.Context(), c) == nil })
	}
	cancel()
	must.Do(t, <-ended)
	file = filepath.Join(dir, "quorate.yaml")
	text := fmt.Sprintf("cluster: prod\nnode: n1\naddress: %s\npeers: [%s, 127.0.0.1:1, 127.0.0.1:2]\n"+
		"key_file: /k\ndata_dir: %s\nvips: {web: {addresses: [10.0.0.200/24], interface: eth0}}\n",
		self.Address, self.Address, filepath.Join(dir, "data"))
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	return file, dir
}

// unusedAddr is an address on which nothing listens.
var unusedAddr = netip.MustParseAddrPort("127.0.0.1:1")

func TestRecoverCommand(t *testing.T) {
	lost := []fsm.Node{
		{ID: fsm.InstanceID{3}, Name: "n3", Address: unusedAddr, Role: fsm.Witness},
		{ID: fsm.InstanceID{2}, Name: "n2", Address: unusedAddr, Role: fsm.Member},
	}
	file, dir := lostNode(t, lost...)
	refuse := func(want string, args ...string) {
		t.Helper()
		code, stdout, stderr := quorate(t, append([]string{"recover", "--config", file}, args...)...)
		if code != exitFailed || !strings.Contains(stderr, want) {
			t.Errorf("recover %v: exit %d, stderr %q; want exit 1 and %q", args, code, stderr, want)
		}
		for _, line := range []string{
			"n1 becomes the only node", "n2  127.0.0.1:1  member", "n3  127.0.0.1:1  witness", "web was on n3",
		} {
			if !strings.Contains(stdout, line) {
				t.Errorf("the output of recover %v does not contain %q:\n%s", args, line, stdout)
			}
		}
	}
	refuse("nothing was changed; if all of these nodes are permanently lost, run again with --yes n2,n3")
	refuse("--yes lists n2, but must list every other node", "--yes", "n2")
	refuse("--yes lists n2,n3,n4", "--yes", "n2,n3,n4")
	unlock, err := raftnode.TryLock(filepath.Join(dir, "data"))
	must.Do(t, err)
	if code, _, stderr := quorate(t, "recover", "--config", file, "--yes", "n2,n3"); code != exitFailed ||
		!strings.Contains(stderr, "Only if a majority is permanently lost, run `systemctl stop quorate`") {
		t.Errorf("recover while the data directory is locked: exit %d, stderr %q; want exit 1 and advice to stop the daemon",
			code, stderr)
	}
	unlock()
	code, stdout, stderr := quorate(t, "recover", "--config", file, "--yes", "n3", "--yes", "n2")
	if code != exitOK || !strings.Contains(stdout, "done: n1 is now a single-node cluster") {
		t.Fatalf("recover --yes n3 --yes n2: exit %d, want exit 0 and a single-node cluster; output:\n%s%s",
			code, stdout, stderr)
	}
	d, err := raftnode.OpenDataDir(filepath.Join(dir, "data"))
	must.Do(t, err)
	left, err := raftnode.ReadRecoveryInfo(d, slog.New(slog.DiscardHandler))
	d.Close()
	if err != nil || len(left.State.Nodes) != 1 || left.State.Retired[fsm.InstanceID{2}].Name != "n2" ||
		left.State.Cluster == (fsm.ClusterID{9}) {
		t.Errorf("state after recover = %+v (error %v), want one node, n2 retired and a new cluster id",
			left.State, err)
	}
	if code, _, stderr := quorate(t, "recover", "--config", file, "--yes", "n2,n3"); code != exitFailed ||
		!strings.Contains(stderr, "is the only member of its cluster") {
		t.Errorf("second recover: exit %d, stderr %q; want exit 1 and \"is the only member of its cluster\"",
			code, stderr)
	}
}

// TestRecoverWaitsForOldLeases checks that recover changes nothing while a lease of the old cluster
// may still be valid. Leases last an hour here, and the test interrupts the wait long before that.
func TestRecoverWaitsForOldLeases(t *testing.T) {
	lost := fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: refusingAddress(t), Role: fsm.Member}
	file, dir := lostNodeWithMaxHold(t, time.Hour, lost)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &triggerWriter{text: "waiting", trigger: func() { time.AfterFunc(300*time.Millisecond, cancel) }}

	code := execute(ctx, []string{"recover", "--config", file, "--yes", "n2"}, out, out)

	output := out.written.String()
	if code != exitFailed || !strings.Contains(output, "nothing was changed") {
		t.Errorf("interrupted recover: exit %d, want exit %d and \"nothing was changed\"; output:\n%s",
			code, exitFailed, output)
	}
	if want := "waiting 1h0m36s"; !strings.Contains(output, want) { // MaxHold plus 1% for clock drift
		t.Errorf("the output of recover does not contain %q:\n%s", want, output)
	}
	d := must.Get(raftnode.OpenDataDir(filepath.Join(dir, "data")))(t)
	defer d.Close()
	state := must.Get(raftnode.ReadRecoveryInfo(d, slog.New(slog.DiscardHandler)))(t).State
	if state.Cluster != (fsm.ClusterID{9}) || len(state.Nodes) != 2 {
		t.Errorf("before the old leases expired, recover left cluster %v with %d nodes, want the old cluster with 2",
			state.Cluster, len(state.Nodes))
	}
}

// A triggerWriter collects output, and calls trigger for each write that contains text.
type triggerWriter struct {
	text    string
	trigger func()
	written strings.Builder
}

func (w *triggerWriter) Write(p []byte) (int, error) {
	if strings.Contains(string(p), w.text) {
		w.trigger()
	}
	return w.written.Write(p)
}

// refusingAddress returns a loopback address that refuses connections. The port is bound without
// listening, so no other process can take it during the test.
func refusingAddress(t *testing.T) netip.AddrPort {
	t.Helper()
	ip := [4]byte{127, 0, 0, 1}
	fd := must.Get(unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0))(t)
	t.Cleanup(func() { unix.Close(fd) })
	must.Do(t, unix.Bind(fd, &unix.SockaddrInet4{Addr: ip}))
	port := must.Get(unix.Getsockname(fd))(t).(*unix.SockaddrInet4).Port
	return netip.AddrPortFrom(netip.AddrFrom4(ip), uint16(port))
}

// TestRecoverRefusesListeningNode checks that recover does not treat a node that still accepts
// connections as lost.
func TestRecoverRefusesListeningNode(t *testing.T) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	file, _ := lostNode(t, fsm.Node{
		ID:      fsm.InstanceID{2},
		Name:    "n2",
		Address: netip.MustParseAddrPort(l.Addr().String()),
		Role:    fsm.Member,
	})
	code, _, stderr := quorate(t, "recover", "--config", file, "--yes", "n2")
	if code != exitFailed || !strings.Contains(stderr, "so node n2 is not lost") {
		t.Errorf("recover while n2 is listening: exit %d, stderr %q; want exit 1 and \"so node n2 is not lost\"",
			code, stderr)
	}
}

// TestRecoverRefusesCopyOfRunningNode gives n1 a new address while its old one is still in use.
func TestRecoverRefusesCopyOfRunningNode(t *testing.T) {
	file, _ := lostNode(t, fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: refusingAddress(t), Role: fsm.Member})
	old := must.Get(config.Load(file))(t).Address.String()
	original := must.Get(net.Listen("tcp", old))(t)
	defer original.Close()
	text := strings.ReplaceAll(string(must.Get(os.ReadFile(file))(t)), old, refusingAddress(t).String())
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))

	code, _, stderr := quorate(t, "recover", "--config", file, "--yes", "n2")
	if want := "old address " + old + " accepts connections"; code != exitFailed || !strings.Contains(stderr, want) {
		t.Errorf("recover while the original listens: exit %d, stderr %q; want exit 1 and %q", code, stderr, want)
	}

	original.Close()
	code, stdout, stderr := quorate(t, "recover", "--config", file, "--yes", "n2")
	if want := "n1 has moved from " + old; code != exitOK || !strings.Contains(stdout, want) {
		t.Errorf("recover without the original: exit %d, output %q; want exit 0 and %q", code, stdout+stderr, want)
	}
}

func TestRecoverRefusesNodeOnSecondNetwork(t *testing.T) {
	n2 := fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Address: refusingAddress(t), Role: fsm.Member}
	file, _ := lostNode(t, n2)
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	entry := pathstate.Entry{Instance: n2.ID, Address: n2.Address, Second: netip.MustParseAddrPort(l.Addr().String())}
	must.Do(t, addressfile.Write(must.Get(config.Load(file))(t).DataDir, addressfile.Contents{Peers: []pathstate.Entry{entry}}))

	code, _, stderr := quorate(t, "recover", "--config", file, "--yes", "n2")
	if want := entry.Second.String() + " accepts connections"; code != exitFailed || !strings.Contains(stderr, want) {
		t.Errorf("recover while n2 listens on its second address: exit %d, stderr %q; want exit 1 and %q", code, stderr, want)
	}
}

func TestRecoverWithoutDataDir(t *testing.T) {
	dir := t.TempDir()
	file := configure(t, dir, "")
	code, _, stderr := quorate(t, "recover", "--config", file, "--yes", "n2,n3")
	if code != exitFailed || !strings.Contains(stderr, "the daemon has never run here") {
		t.Errorf("recover without a data directory: exit %d, stderr %q; want exit 1 and \"the daemon has never run here\"",
			code, stderr)
	}
	if _, err := os.Stat(filepath.Join(dir, "data")); err == nil {
		t.Error("recover created the missing data directory, want it to change nothing")
	}
}

func TestMembersWithoutQuorum(t *testing.T) {
	var p termui.Page
	var st nodestatus.Status
	st.MovedVoters = []nodestatus.MovedVoter{{Name: "n1"}}
	renderMembers(&p, st)
	if got := p.String(); !strings.Contains(got, "no quorum") {
		t.Errorf("members on a moved cluster prints %q, want it to name the missing quorum", got)
	}
}
