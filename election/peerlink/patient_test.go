package peerlink

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// The timeouts of this package are as short as one second, and a test process on a busy machine can
// stall for longer. The helpers in this file keep such a stall from failing a test.

// retryStalled calls op, and calls it again if it failed only after the handshake timeout had
// passed. It returns any earlier failure, such as a refusal, and every success immediately.
func retryStalled[T any](op func() (T, error)) (T, error) {
	const maxAttempts = 5
	for attempt := 1; ; attempt++ {
		start := time.Now()
		result, err := op()
		if err == nil || time.Since(start) < handshakeTimeout || attempt == maxAttempts {
			return result, err
		}
	}
}

// DialRaft is like Link.DialRaft, but retries a handshake that has timed out.
func (n *node) DialRaft(ctx context.Context, to netip.AddrPort, expect fsm.InstanceID) (net.Conn, error) {
	return retryStalled(func() (net.Conn, error) { return n.Link.DialRaft(ctx, to, expect) })
}

// DialGossip is like Link.DialGossip, but retries a handshake that has timed out.
func (n *node) DialGossip(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return retryStalled(func() (net.Conn, error) { return n.Link.DialGossip(ctx, to) })
}

// makePatient makes a client ignore the deadlines of its calls and retry handshakes that have timed
// out. It must be called before the client is used.
func makePatient(t testing.TB, c *Client) {
	ctx, cancel := context.WithTimeout(context.Background(), eventually.Slack)
	t.Cleanup(cancel)
	c.http.Transport = patientTransport{c.http.Transport.(*http.Transport), ctx}
}

// A patientTransport sends each request with ctx in place of the request's own context.
type patientTransport struct {
	*http.Transport
	ctx context.Context
}

func (p patientTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return retryStalled(func() (_ *http.Response, err error) {
		attempt := r.Clone(p.ctx)
		if attempt.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
		return p.Transport.RoundTrip(attempt)
	})
}
