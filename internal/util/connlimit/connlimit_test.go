package connlimit

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestLimiter has strangers open as many connections as they can. Another address must get in, and
// all must be able to leave.
func TestLimiter(t *testing.T) {
	g := Limiter{MaxTotal: 128, MaxPerAddr: 16}
	of := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}) }
	enter := func(i int) (conn, out *net.Conn) {
		conn = new(net.Conn)
		return conn, g.admit(of(i), conn)
	}
	for i := range 10 { // ten strangers take what they get
		var first *net.Conn
		for n := range 2 * g.MaxPerAddr {
			conn, out := enter(i)
			if n == 0 {
				first = conn
			}
			if out != nil {
				if out != first {
					t.Errorf("address %d: not its oldest connection makes room", i)
				}
				break
			}
		}
	}
	if g.total < g.MaxTotal-g.MaxPerAddr || g.total >= g.MaxTotal {
		t.Errorf("strangers took %d of %d places", g.total, g.MaxTotal)
	}
	last, out := enter(200)
	if out != nil {
		t.Error("no place for a new address")
	}
	g.release(of(200), last)
	g.release(of(200), last)
	for i, all := range g.byAddr {
		for _, conn := range slices.Clone(all) {
			g.release(i, conn)
		}
	}
	if g.total != 0 || len(g.byAddr) != 0 {
		t.Errorf("after all left: %d, %v", g.total, g.byAddr)
	}
}

// TestServeStopsWithIdleClient has a stranger that says nothing. The port must be able to end all
// the same.
func TestServeStopsWithIdleClient(t *testing.T) {
	port := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	silent := must.Get(net.Dial("tcp", port.Addr().String()))(t)
	defer silent.Close()
	ctx, end := context.WithCancel(t.Context())
	context.AfterFunc(ctx, func() { port.Close() })
	g := Limiter{MaxTotal: 4, MaxPerAddr: 2}
	if err := g.Serve(ctx, port, slog.New(slog.DiscardHandler), func(conn net.Conn, _ func()) {
		end()
		_, _ = conn.Read(make([]byte, 1)) // until the connection is closed
	}); err != nil || g.total != 0 {
		t.Errorf("%v, and %d are left", err, g.total)
	}
}
