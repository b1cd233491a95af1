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
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
	"github.com/quorate/quorate/tests/testutil/resident"
)

var loopback = netip.MustParseAddr("127.0.0.1")

// freePort returns a reserved port, on which the witness can be restarted.
func freePort(t *testing.T) netip.AddrPort { return netip.AddrPortFrom(loopback, ports.Reserve(t)) }

// serve runs a witness until stop is called. It returns once Run has loaded the stored clusters and
// serves the control socket.
func serve(t *testing.T, dir string, at netip.AddrPort, maxClusters int) (w *Server, stop func()) {
	t.Helper()
	return serveWith(t, Options{Dir: dir, Listen: at, MaxClusters: maxClusters})
}

// serveWith is like serve, and fills in the other required options.
func serveWith(t *testing.T, opt Options) (w *Server, stop func()) {
	t.Helper()
	opt.Advertise = opt.Listen
	opt.Version = "1.2.3"
	opt.Log = slog.New(slog.DiscardHandler)
	w = must.Get(Open(opt))(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	eventually.True(t, "the witness serves its control socket", 0, func() bool {
		if len(ended) > 0 {
			t.Fatalf("the witness did not start: %v", <-ended)
		}
		_, err := ListClusters(ctx, opt.Dir)
		return err == nil
	})
	return w, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the witness's Run() = %v after cancellation, want nil", err)
		}
	}
}

// register is like witness.Register, but repeats a request that timed out because of a stall.
func register(
	t testing.TB, tok token.Witness, req witness.RegisterRequest,
) (resp witness.RegisterResponse, err error) {
	eventually.RetryStalled(t, prefaceTimeout, func() bool {
		resp, err = witness.Register(t.Context(), peerlink.HostNetwork(loopback), tok, req)
		return err == nil || resp.Error != ""
	})
	return resp, err
}

// A fakeCluster is a cluster that a test registers with the witness.
type fakeCluster struct {
	t     *testing.T
	token token.Witness
	id    fsm.ClusterID
}

// register registers the cluster. It returns the witness's instance in that cluster, and the error
// text if the registration fails.
func (c *fakeCluster) register(req witness.RegisterRequest, keys ...peerlink.Key) (fsm.InstanceID, string) {
	c.t.Helper()
	req.Cluster = c.id
	req.Name = "shop"
	req.Keys = string(peerlink.Keys(keys).Text())
	resp, err := register(c.t, c.token, req)
	if err != nil {
		return resp.Instance, err.Error()
	}
	if resp.Version != "1.2.3" || resp.Level != fsm.Level || resp.Instance.IsZero() {
		c.t.Errorf("registration response = %+v, want version 1.2.3, level %d and a nonzero instance", resp, fsm.Level)
	}
	return resp.Instance, ""
}

func TestRegistration(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	w, stop := serve(t, dir, at, 1)
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	old := peerlink.NewKey()
	next := peerlink.NewKey()
	last := peerlink.NewKey()
	first, problem := c.register(witness.RegisterRequest{}, old)
	if problem != "" {
		t.Fatalf("the first registration failed: %s", problem)
	}
	before := string(peerlink.Keys{next}.Text())
	for _, tt := range []struct {
		name    string
		req     witness.RegisterRequest
		keys    peerlink.Keys
		wantErr string
	}{
		{"same key again", witness.RegisterRequest{}, peerlink.Keys{old}, ""},
		{"same cluster ID, unrelated key", witness.RegisterRequest{FromLeader: true}, peerlink.Keys{last},
			"with a different key"},
		{"follower with an additional key", witness.RegisterRequest{}, peerlink.Keys{old, next}, ""},
		{"only the key that a follower added", witness.RegisterRequest{}, peerlink.Keys{next}, "with a different key"},
		{"leader with an additional key", witness.RegisterRequest{FromLeader: true}, peerlink.Keys{next, old}, ""},
		{"leader with only the new key", witness.RegisterRequest{FromLeader: true}, peerlink.Keys{next}, ""},
		{"retired key", witness.RegisterRequest{}, peerlink.Keys{old}, "with a different key"},
		{"new key, authenticated by the previous one",
			witness.RegisterRequest{FromLeader: true, PreviousKeys: before}, peerlink.Keys{last}, ""},
	} {
		id, problem := c.register(tt.req, tt.keys...)
		if !strings.Contains(problem, tt.wantErr) || (problem == "") != (tt.wantErr == "") ||
			problem == "" && id != first {
			t.Errorf("register(%s) = instance %s, error %q; want error %q, or instance %s if that is empty",
				tt.name, id.Short(), problem, tt.wantErr, first.Short())
		}
	}
	other := &fakeCluster{t, w.Token(), fsm.ClusterID{2}}
	if _, problem := other.register(witness.RegisterRequest{}, old); !strings.Contains(problem, "--max-clusters") {
		t.Errorf("registering a cluster beyond MaxClusters: error = %q, want one that names --max-clusters", problem)
	}

	stop()
	w, stop = serve(t, dir, at, 2)
	if id, problem := c.register(witness.RegisterRequest{}, last); id != first {
		t.Errorf("registering after a restart = instance %s, error %q; want the same instance %s",
			id.Short(), problem, first.Short())
	}
	second, problem := c.register(witness.RegisterRequest{RejectedInstance: first}, last)
	if problem != "" || second == first {
		t.Errorf("registering with RejectedInstance = instance %s, error %q; want a new instance and no error",
			second.Short(), problem)
	}
	if id, _ := c.register(witness.RegisterRequest{RejectedInstance: first}, last); id != second {
		t.Errorf("repeating the same RejectedInstance = instance %s, want it to stay %s", id.Short(), second.Short())
	}
	if all := w.Clusters(); len(all) != 1 || all[0].Name != "shop" || !all[0].Silent {
		t.Errorf("Clusters() = %+v, want one inactive cluster named shop", all)
	}
	stop()

	_, stop = serve(t, t.TempDir(), at, 1)
	defer stop()
	_, problem = c.register(witness.RegisterRequest{}, last)
	if !strings.Contains(problem, "does not match the witness token") {
		t.Errorf("registering with a different witness at the same address: error = %q, want a token mismatch", problem)
	}
}

// TestGarbageInput sends garbage to the port. The witness must still accept registrations, and no
// cluster may receive the garbage.
func TestGarbageInput(t *testing.T) {
	w, stop := serve(t, t.TempDir(), freePort(t), 9)
	defer stop()
	c := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	garbage := []string{"", "GET / HTTP/1.1\r\n\r\n", "QRTW", "QRTW\x01\x00\x00\x00" + strings.Repeat("\x07", 16)}
	for _, text := range garbage {
		conn := must.Get(net.Dial("tcp", w.opt.Listen.String()))(t)
		defer conn.Close()
		must.Get(conn.Write([]byte(text)))(t)
	}
	udp := must.Get(net.Dial("udp", w.opt.Listen.String()))(t)
	defer udp.Close()
	for _, text := range []string{"x", "\xf4\xff", "\xf4\x20" + witness.Label(fsm.ClusterID{1}) + "not sealed"} {
		must.Get(udp.Write([]byte(text)))(t)
	}
	if _, problem := c.register(witness.RegisterRequest{}, peerlink.NewKey()); problem != "" {
		t.Errorf("registering after garbage input: error = %q, want none", problem)
	}
	if all := w.Clusters(); len(all) != 1 || !all[0].LastSeen.IsZero() {
		t.Errorf("after an unauthenticated packet, Clusters() = %+v, want one cluster that was never seen", all)
	}
}

// TestPacketQueueIsPerCluster checks that a cluster that does not read its packets loses some, and
// that other clusters lose none.
func TestPacketQueueIsPerCluster(t *testing.T) {
	mux := must.Get(openPortMux(Options{Listen: freePort(t)}, maxPreauthConns))(t)
	defer mux.close()
	loud := mux.addCluster(fsm.ClusterID{1}, nil)
	quiet := mux.addCluster(fsm.ClusterID{2}, nil)
	for range 2 * packetQueueLength {
		loud.enqueue(&packet{b: []byte{1}})
	}
	quiet.enqueue(&packet{b: []byte{2}, returnTo: returnPath{to: netip.AddrPortFrom(loopback, 9)}})
	b := make([]byte, 9)
	if n, from, err := quiet.ReadFromUDPAddrPort(b); err != nil || n != 1 || b[0] != 2 || from.Port() != 9 {
		t.Errorf("the quiet cluster read %x from %s, %v; want its packet 02 from port 9", b[:n], from, err)
	}
	if n := len(loud.packets); n != packetQueueLength {
		t.Errorf("the flooded cluster has %d packets queued, want %d", n, packetQueueLength)
	}
	// This is the renewal of a host that owns every group of the largest configuration.
	full := election.Renewal{Groups: make([]election.GroupState, 2000)}
	for req := range full.Groups {
		full.Groups[req].Group = fmt.Sprintf("%063d", req)
	}
	if n := len(election.AppendRenewal(nil, full)); n < 100 || 4*n > packetQueueLength {
		t.Errorf("the largest renewal takes %d packets, want at least 100 and at most a quarter of the queue length %d",
			n, packetQueueLength)
	}
	if _, err := quiet.Dial(t.Context(), netip.AddrPort{}); err == nil {
		t.Error("tenantPort.Dial() succeeded, want an error: a shared witness makes no outgoing connections")
	}
}

// TestVotesAreLockedInMemory checks that the vote database stays locked in memory, so that a
// stalled disk cannot pause the leases of every cluster.
func TestVotesAreLockedInMemory(t *testing.T) {
	dir := t.TempDir()
	_, stop := serve(t, dir, freePort(t), 1)
	defer stop()
	path := filepath.Join(dir, fileVotes)
	if locked, size := resident.LockedBytes(t, os.Getpid(), path), statOrZero(path).Size; locked != size {
		t.Errorf("%d of the vote database's %d bytes are locked in memory, want all", locked, size)
	}
}
