package peerlink

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// The timeouts of this package are as short as one second, and a test process on a busy machine can
// stall for longer. The helpers in this file keep such a stall from failing a test.

// retryStalled calls op, and calls it again if it failed only after the handshake timeout had
// passed. A refusal for any other reason than a timeout is final.
func retryStalled[T any](t testing.TB, op func() (T, error)) (result T, err error) {
	eventually.RetryStalled(t, handshakeTimeout, func() bool {
		result, err = op()
		reason := ReasonOf(err)
		if err == nil || reason != 0 && reason != HandshakeTimedOut {
			return true
		}
		failedAttempts.Add(1)
		return false
	})
	return result, err
}

// failedAttempts counts the attempts of retryStalled that ended without a verdict. The accepting
// side may have counted each of them as a refusal. No tests of this package run in parallel.
var failedAttempts atomic.Uint64

// expectCount waits until count returns at least want. It fails the test if the count is higher
// than the attempts that failed since failedAttempts was failedBefore can explain.
func expectCount(t *testing.T, what string, want, failedBefore uint64, count func() uint64) {
	t.Helper()
	waitFor(t, fmt.Sprintf("%d %s", want, what), func() bool { return count() >= want })
	if got := count(); got > want+failedAttempts.Load()-failedBefore {
		t.Errorf("number of %s = %d, want %d", what, got, want)
	}
}

// DialRaft is like Link.DialRaft, but retries a handshake that has timed out.
func (n *node) DialRaft(ctx context.Context, to netip.AddrPort, expect fsm.InstanceID) (net.Conn, error) {
	return retryStalled(n.t, func() (net.Conn, error) { return n.Link.DialRaft(ctx, to, expect) })
}

// DialGossip is like Link.DialGossip, but retries a handshake that has timed out.
func (n *node) DialGossip(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return retryStalled(n.t, func() (net.Conn, error) { return n.Link.DialGossip(ctx, to) })
}

// makePatient makes a client ignore the deadlines of its calls and retry handshakes that have timed
// out. It must be called before the client is used.
func makePatient(t testing.TB, c *Client) {
	ctx, cancel := context.WithTimeout(context.Background(), eventually.Slack)
	t.Cleanup(cancel)
	c.http.Transport = patientTransport{c.http.Transport.(*http.Transport), t, ctx}
}

// A patientTransport sends each request with ctx in place of the request's own context.
type patientTransport struct {
	*http.Transport
	t   testing.TB
	ctx context.Context
}

func (p patientTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return retryStalled(p.t, func() (_ *http.Response, err error) {
		attempt := r.Clone(p.ctx)
		if attempt.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
		return p.Transport.RoundTrip(attempt)
	})
}
