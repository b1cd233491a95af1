package server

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

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/token/witnesstoken"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
	"github.com/quorate/quorate/tests/testutil/resident"
)

var loopback = netip.MustParseAddr("127.0.0.1")

// freePort returns a port on which the witness can be started again and again.
func freePort(t *testing.T) netip.AddrPort { return netip.AddrPortFrom(loopback, ports.Reserve(t)) }

// serve runs a witness until end is called. It returns once Run has loaded the stored clusters and
// serves the control socket.
func serve(t *testing.T, dir string, at netip.AddrPort, most int) (w *Server, end func()) {
	t.Helper()
	w = must.Get(Open(Options{
		Dir:         dir,
		Listen:      at,
		Advertise:   at,
		MaxClusters: most,
		Version:     "1.2.3",
		Log:         slog.New(slog.DiscardHandler),
	}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	eventually.True(t, "the witness serves its control socket", 0, func() bool {
		if len(ended) > 0 {
			t.Fatalf("the witness did not start: %v", <-ended)
		}
		_, err := ListClusters(ctx, dir)
		return err == nil
	})
	return w, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the witness ended: %v", err)
		}
	}
}

// register is like witness.Register, but repeats a request that timed out because of a stall.
func register(
	t testing.TB, token witnesstoken.Token, req witness.RegisterRequest,
) (resp witness.RegisterResponse, err error) {
	eventually.RetryStalled(t, prefaceTimeout, func() bool {
		resp, err = witness.Register(t.Context(), peerlink.HostNetwork(loopback), token, req)
		return err == nil || resp.Error != ""
	})
	return resp, err
}

// A fakeCluster is a cluster that a test registers with the witness.
type fakeCluster struct {
	t    *testing.T
	line witnesstoken.Token
	id   fsm.ClusterID
}

// says introduces the cluster. It returns who the witness is there, or why it refuses the cluster.
func (c *fakeCluster) says(i witness.RegisterRequest, keys ...peerlink.Key) (fsm.InstanceID, string) {
	c.t.Helper()
	i.Cluster, i.Name, i.Keys = c.id, "shop", string(peerlink.Keys(keys).Text())
	a, err := register(c.t, c.line, i)
	if err != nil {
		return a.Instance, err.Error()
	}
	if a.Version != "1.2.3" || a.Level != fsm.Level || a.Instance.IsZero() {
		c.t.Errorf("the witness says that it is %+v", a)
	}
	return a.Instance, ""
}

func TestRegistration(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	w, end := serve(t, dir, at, 1)
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	old := peerlink.NewKey()
	next := peerlink.NewKey()
	last := peerlink.NewKey()
	first, problem := c.says(witness.RegisterRequest{}, old)
	if problem != "" {
		t.Fatal(problem)
	}
	before := string(peerlink.Keys{next}.Text())
	for _, tt := range []struct {
		what    string
		i       witness.RegisterRequest
		keys    peerlink.Keys
		refused string
	}{
		{"again", witness.RegisterRequest{}, peerlink.Keys{old}, ""},
		{"another cluster of that id", witness.RegisterRequest{FromLeader: true}, peerlink.Keys{last},
			"with a different key"},
		{"a node that does not lead has another key too", witness.RegisterRequest{}, peerlink.Keys{old, next}, ""},
		{"that was not taken over", witness.RegisterRequest{}, peerlink.Keys{next}, "with a different key"},
		{"the leader has it", witness.RegisterRequest{FromLeader: true}, peerlink.Keys{next, old}, ""},
		{"the leader has only that", witness.RegisterRequest{FromLeader: true}, peerlink.Keys{next}, ""},
		{"the key of before", witness.RegisterRequest{}, peerlink.Keys{old}, "with a different key"},
		{"the key changed at once, and the last one proves who that is",
			witness.RegisterRequest{FromLeader: true, PreviousKeys: before}, peerlink.Keys{last}, ""},
	} {
		id, problem := c.says(tt.i, tt.keys...)
		if !strings.Contains(problem, tt.refused) || (problem == "") != (tt.refused == "") ||
			problem == "" && id != first {
			t.Errorf("%s: instance %s, %q, want %q", tt.what, id.Short(), problem, tt.refused)
		}
	}
	other := &fakeCluster{t, w.Token(), fsm.ClusterID{2}}
	if _, problem := other.says(witness.RegisterRequest{}, old); !strings.Contains(problem, "--max-clusters") {
		t.Errorf("one cluster too many: %q", problem)
	}

	end()
	w, end = serve(t, dir, at, 2)
	if id, problem := c.says(witness.RegisterRequest{}, last); id != first {
		t.Errorf("after a restart the witness is %s, %q, want %s", id.Short(), problem, first.Short())
	}
	second, problem := c.says(witness.RegisterRequest{RejectedInstance: first}, last)
	if problem != "" || second == first {
		t.Errorf("the witness must begin anew, and is %s, %q", second.Short(), problem)
	}
	if id, _ := c.says(witness.RegisterRequest{RejectedInstance: first}, last); id != second {
		t.Errorf("the same word again made it another one: %s, want %s", id.Short(), second.Short())
	}
	if all := w.Clusters(); len(all) != 1 || all[0].Name != "shop" || !all[0].Silent {
		t.Errorf("the page has %+v", all)
	}
	end()

	_, end = serve(t, t.TempDir(), at, 1)
	defer end()
	if _, problem := c.says(witness.RegisterRequest{}, last); !strings.Contains(problem,
		"does not match the witness token") {
		t.Errorf("another witness at that address: %q", problem)
	}
}

// TestGarbageInput sends nonsense to the port. The witness must still answer others, and no cluster
// may receive the nonsense.
func TestGarbageInput(t *testing.T) {
	w, end := serve(t, t.TempDir(), freePort(t), 9)
	defer end()
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	for _, text := range []string{"", "GET / HTTP/1.1\r\n\r\n", "QRTW",
		"QRTW\x01\x00\x00\x00" + strings.Repeat("\x07", 16)} {
		conn := must.Get(net.Dial("tcp", w.opt.Listen.String()))(t)
		defer conn.Close()
		must.Get(conn.Write([]byte(text)))(t)
	}
	udp := must.Get(net.Dial("udp", w.opt.Listen.String()))(t)
	defer udp.Close()
	for _, text := range []string{"x", "\xf4\xff", "\xf4\x20" + witness.Label(fsm.ClusterID{1}) + "not sealed"} {
		must.Get(udp.Write([]byte(text)))(t)
	}
	if _, problem := c.says(witness.RegisterRequest{}, peerlink.NewKey()); problem != "" {
		t.Error(problem)
	}
	if all := w.Clusters(); len(all) != 1 || !all[0].LastSeen.IsZero() {
		t.Error("a packet that no key opens counts as heard")
	}
}

// TestPacketQueueIsPerCluster checks that a cluster which does not read what comes in its name
// loses packets, and that other clusters lose none.
func TestPacketQueueIsPerCluster(t *testing.T) {
	f := must.Get(openPortMux(Options{Listen: freePort(t)}, maxPreauthConns))(t)
	defer f.close()
	loud := f.addCluster(fsm.ClusterID{1}, nil)
	quiet := f.addCluster(fsm.ClusterID{2}, nil)
	for range 2 * packetQueueLength {
		loud.enqueue(&packet{b: []byte{1}})
	}
	quiet.enqueue(&packet{b: []byte{2}, returnTo: returnPath{to: netip.AddrPortFrom(loopback, 9)}})
	b := make([]byte, 9)
	if n, from, err := quiet.ReadFromUDPAddrPort(b); err != nil || n != 1 || b[0] != 2 || from.Port() != 9 {
		t.Errorf("the quiet cluster got %x from %s, %v", b[:n], from, err)
	}
	if n := len(loud.packets); n != packetQueueLength {
		t.Errorf("%d packets of the loud cluster wait", n)
	}
	full := election.Renewal{Groups: make([]election.GroupState, 2000)} // what a host alone sends that has all groups of the largest document
	for i := range full.Groups {
		full.Groups[i].Group = fmt.Sprintf("%063d", i)
	}
	if n := len(election.AppendRenewal(nil, full)); n < 100 || 4*n > packetQueueLength {
		t.Errorf("a host sends %d packets at once, and only %d may wait", n, packetQueueLength)
	}
	if _, err := quiet.Dial(t.Context(), netip.AddrPort{}); err == nil {
		t.Error("it called somebody")
	}
}

// TestVotesAreLockedInMemory checks that the vote database stays locked in memory, so that a
// stalled disk cannot pause the leases of every cluster.
func TestVotesAreLockedInMemory(t *testing.T) {
	dir := t.TempDir()
	_, end := serve(t, dir, freePort(t), 1)
	defer end()
	path := filepath.Join(dir, fileVotes)
	if locked, size := resident.LockedBytes(t, os.Getpid(), path), statOrZero(path).Size; locked != size {
		t.Errorf("%d of %d bytes are locked", locked, size)
	}
}
