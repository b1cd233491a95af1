package health

import (
	"context"
	"io"
	"net"
	"time"
)

// The kernel resets a TCP connection if its socket is closed with unread data, or if data arrives
// afterwards (RFC 1122, section 4.2.2.13), and many servers log each reset as an error. Once a
// probe has its result, it therefore drains the connection: it discards what the server still
// sends, until the server closes its side. Draining never changes the result.

// Limits for draining, because a server may send forever or never close its side.
const (
	maxDrainBytes = 1 << 20
	maxDrainTime  = 500 * time.Millisecond
)

// A halfClosingConn is a connection that can still be read after Close.
type halfClosingConn struct{ *net.TCPConn }

// Close closes only the sending side.
func (c halfClosingConn) Close() error { return c.CloseWrite() }

// dial opens a TCP connection that can be drained after Close. Its socket is released when ctx is
// done, which also interrupts any read, so the caller must cancel ctx.
func dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return halfClosingConn{conn.(*net.TCPConn)}, nil
}

// limitDrain returns a timer that calls cancel when the time for draining is over. Draining gets at
// most half of the time that ctx has left, so that it does not make the run miss the next start.
func limitDrain(ctx context.Context, cancel func()) *time.Timer {
	limit := maxDrainTime
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return time.AfterFunc(limit, cancel)
}

// drain discards up to maxDrainBytes from r. It stops at the first error.
func drain(r io.Reader) { _, _ = io.CopyN(io.Discard, r, maxDrainBytes) }
