package bubble

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The tests in this file run the RPCs between two hosts without the rest of a node.

// A callee answers Hello and Campaign at once, and Join after joinDuration. Its other methods must
// not be called.
type callee struct{ peerlink.Handlers }

func (callee) Hello(context.Context, fsm.InstanceID) (election.Hello, error) {
	return election.Hello{}, nil
}
func (callee) Campaign(context.Context, fsm.InstanceID) error { return nil }

// joinDuration is longer than the server waits for the body of a request.
const joinDuration = 8 * time.Second

func (callee) Join(ctx context.Context, _ fsm.InstanceID, _ fsm.Node) error {
	return pause(ctx, joinDuration)
}

// linkConfig returns the configuration of a peer link on h that uses the given network.
func (h *host) linkConfig(network peerlink.Network) peerlink.Config {
	id := peerlink.Identity{Cluster: "test", Instance: fsm.InstanceID{byte(h.i + 1)}}
	return peerlink.Config{
		Address:     h.addr,
		Credentials: must.Get(h.c.keys.Credentials(id.Instance))(h.c.t),
		Identity:    func() peerlink.Identity { return id },
		Network:     network,
		Log:         slog.New(slog.DiscardHandler),
	}
}

// newTCPStack returns a TCP stack on h whose connections are reset when the test ends.
func (h *host) newTCPStack() *tcpStack {
	stack := h.c.net.newTCPStack(h.addr.Addr(), &gate{})
	h.c.t.Cleanup(stack.end)
	return stack
}

// serveCalls answers RPCs on h until the test ends or stop is called.
func (h *host) serveCalls() (stop func()) {
	link := must.Get(peerlink.Listen(h.linkConfig(h.newTCPStack())))(h.c.t)
	return background.Run(h.c.t, func(ctx context.Context) error { return link.Run(ctx, callee{}) })
}

// withTwoHosts calls f in a bubble with two hosts that run nothing.
func withTwoHosts(t *testing.T, f func(t *testing.T, from, to *host)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1)
		t.Cleanup(c.tearDown)
		f(t, c.hosts[0], c.hosts[1])
	})
}

// TestCallOnUnusedConnection checks that a call succeeds however long its connection has waited in
// the client's pool without carrying a request. A call fails if the server closes such a connection
// while the request is on its way.
func TestCallOnUnusedConnection(t *testing.T) {
	tier.Long(t)
	const latency = 100 * time.Millisecond
	withTwoHosts(t, func(t *testing.T, from, to *host) {
		to.c.net.extraLatency[to.addr.Addr()] = latency
		to.serveCalls()
		peer := peerlink.Peer{Address: to.addr}
		for wait := time.Second; wait < 65*time.Second; wait += latency {
			stack := from.newTCPStack()
			client := peerlink.NewClient(from.linkConfig(stack))
			// The dial outlasts this call, and leaves its connection in the pool.
			brief, cancel := context.WithTimeout(t.Context(), latency)
			_ = client.Campaign(brief, peer)
			cancel()
			time.Sleep(wait)
			if err := client.Campaign(t.Context(), peer); err != nil {
				t.Errorf("Campaign() %v after an abandoned call = %v, want nil", wait, err)
			}
			stack.end()
		}
	})
}

// TestHelloAfterReboot checks that a host replies to the first Hello after its reboot, although the
// caller still has a connection from before.
func TestHelloAfterReboot(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, from, to *host) {
		stop := to.serveCalls()
		client := peerlink.NewClient(from.linkConfig(from.newTCPStack()))
		peer := peerlink.Peer{Address: to.addr}
		must.Get(client.Hello(t.Context(), peer))(t)

		to.c.net.setPower(to.addr.Addr(), false)
		stop()
		time.Sleep(retransmit / 2)
		to.c.net.setPower(to.addr.Addr(), true)
		to.serveCalls()
		if _, err := client.Hello(t.Context(), peer); err != nil {
			t.Errorf("Hello() after the reboot = %v, want nil", err)
		}
	})
}

// TestSlowHandlerIsNotCancelled checks that the time limit for a request's body ends with the body.
func TestSlowHandlerIsNotCancelled(t *testing.T) {
	withTwoHosts(t, func(t *testing.T, from, to *host) {
		to.serveCalls()
		client := peerlink.NewClient(from.linkConfig(from.newTCPStack()))
		if err := client.Join(t.Context(), peerlink.Peer{Address: to.addr}, fsm.Node{Role: fsm.Member}); err != nil {
			t.Errorf("Join() with a handler that takes %v = %v, want nil", joinDuration, err)
		}
	})
}

// TestIncompleteRequestIsRejected checks that the server does not wait for the rest of a request's
// body for as long as it keeps an idle connection.
func TestIncompleteRequestIsRejected(t *testing.T) {
	const sent = 32 << 10
	withTwoHosts(t, func(t *testing.T, from, to *host) {
		to.serveCalls()
		client := peerlink.NewClient(from.linkConfig(truncatingNetwork{from.newTCPStack(), sent}))
		command := strconv.Quote(strings.Repeat("x", 2*sent))
		_, err := client.Propose(t.Context(), peerlink.Peer{Address: to.addr}, []byte(command))
		var remote *peerlink.RemoteError
		if !errors.As(err, &remote) || !strings.Contains(remote.Text, "timeout") {
			t.Errorf("Propose() with half of its body = %v, want the server to report a timeout", err)
		}
	})
}

// A truncatingNetwork dials connections that discard what is written after the first limit bytes.
type truncatingNetwork struct {
	peerlink.Network
	limit int
}

func (n truncatingNetwork) Dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return &truncatingConn{Conn: conn, remaining: n.limit}, nil
}

type truncatingConn struct {
	net.Conn
	remaining int
}

func (c *truncatingConn) Write(b []byte) (int, error) {
	kept := b[:min(len(b), c.remaining)]
	c.remaining -= len(kept)
	if len(kept) == 0 {
		return len(b), nil
	}
	_, err := c.Conn.Write(kept)
	return len(b), err
}
