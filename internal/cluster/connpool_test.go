package cluster

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/fsm"
)

// TestConnPool checks that the pool returns its newest connection, and never one that is closed or
// leads to another address.
func TestConnPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool connPool
		ctx, end := context.WithCancel(t.Context())
		id := fsm.InstanceID{1}
		at := netip.MustParseAddrPort("10.0.0.1:7950")
		moved := netip.MustParseAddrPort("10.0.0.2:7950")
		var ours, theirs []net.Conn
		put := func(at netip.AddrPort) {
			a, b := net.Pipe()
			ours = append(ours, a)
			theirs = append(theirs, b)
			pool.put(ctx, id, at, a, 3)
			synctest.Wait()
		}
		for range 4 {
			put(at)
		}
		if _, err := theirs[0].Write([]byte{1}); err == nil {
			t.Error("the oldest of 4 connections is still open with a limit of 3, want it closed")
		}
		_ = theirs[3].Close()
		synctest.Wait()
		if n := pool.count(id); n != 2 {
			t.Errorf("count() after the peer closed one of 3 connections = %d, want 2", n)
		}
		if got := pool.get(id, at); got != ours[2] {
			t.Errorf("get() = %v, want the newest open connection", got)
		}
		go func() { _, _ = theirs[2].Write([]byte{7}) }()
		b := make([]byte, 1)
		if _, err := ours[2].Read(b); err != nil || b[0] != 7 {
			t.Errorf("Read() on a connection from the pool = %v, %v; want the peer's byte 7", b, err)
		}
		if got := pool.get(id, moved); got != nil || pool.count(id) != 0 {
			t.Errorf("get(new address) = %v with %d connections left, want nil and 0", got, pool.count(id))
		}
		put(at)
		end()
		synctest.Wait()
		put(at)
		if got := pool.get(id, at); got != nil {
			t.Errorf("get() after the context was cancelled = %v, want nil", got)
		}
		synctest.Wait()
	})
}

// TestConnPoolAlreadyClosedConn adds an already closed connection to an empty pool.
func TestConnPoolAlreadyClosedConn(t *testing.T) {
	id := fsm.InstanceID{1}
	at := netip.MustParseAddrPort("10.0.0.1:7950")
	for range 2000 {
		var pool connPool
		ours, theirs := net.Pipe()
		_ = theirs.Close()
		pool.put(t.Context(), id, at, ours, 1)
		if pool.get(id, at) != nil {
			t.Fatal("get() returned a connection that the peer had closed, want nil")
		}
	}
}
