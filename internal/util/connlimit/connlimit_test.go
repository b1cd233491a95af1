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

// TestLimiter opens as many unauthenticated connections as possible from several addresses. A new
// address must still be admitted, and releasing all connections must empty the Limiter.
func TestLimiter(t *testing.T) {
	limiter := Limiter{MaxTotal: 128, MaxPerAddr: 16}
	addr := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}) }
	connect := func(i int) (conn, dropped *net.Conn) {
		conn = new(net.Conn)
		return conn, limiter.admit(addr(i), conn)
	}
	for i := range 10 { // ten addresses each connect until they reach a limit
		var first *net.Conn
		for n := range 2 * limiter.MaxPerAddr {
			conn, dropped := connect(i)
			if n == 0 {
				first = conn
			}
			if dropped != nil {
				if dropped != first {
					t.Errorf("at the limit for address %d, admit() dropped a newer connection, want the oldest", i)
				}
				break
			}
		}
	}
	if limiter.total < limiter.MaxTotal-limiter.MaxPerAddr || limiter.total >= limiter.MaxTotal {
		t.Errorf("ten addresses hold %d slots, want at least %d and fewer than %d",
			limiter.total, limiter.MaxTotal-limiter.MaxPerAddr, limiter.MaxTotal)
	}
	last, dropped := connect(200)
	if dropped != nil {
		t.Error("admit() for a new address dropped a connection, want it to use a reserved slot")
	}
	limiter.release(addr(200), last)
	limiter.release(addr(200), last)
	for i, all := range limiter.byAddr {
		for _, conn := range slices.Clone(all) {
			limiter.release(i, conn)
		}
	}
	if limiter.total != 0 || len(limiter.byAddr) != 0 {
		t.Errorf("after releasing all connections, total = %d and byAddr = %v, want 0 and empty",
			limiter.total, limiter.byAddr)
	}
}

// TestServeStopsWithIdleClient checks that a client that sends nothing does not keep Serve from
// returning.
func TestServeStopsWithIdleClient(t *testing.T) {
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	idle := must.Get(net.Dial("tcp", listener.Addr().String()))(t)
	defer idle.Close()
	ctx, cancel := context.WithCancel(t.Context())
	context.AfterFunc(ctx, func() { listener.Close() })
	limiter := Limiter{MaxTotal: 4, MaxPerAddr: 2}
	if err := limiter.Serve(ctx, listener, slog.New(slog.DiscardHandler), func(conn net.Conn, _ func()) {
		cancel()
		_, _ = conn.Read(make([]byte, 1)) // until the connection is closed
	}); err != nil || limiter.total != 0 {
		t.Errorf("after cancellation, Serve() = %v with %d connections registered, want nil and 0", err, limiter.total)
	}
}
