package cluster

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/fsm"
)

// TestConnPool takes connections that were kept. Those that have ended, or lead to another address,
// are never returned.
func TestConnPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s connPool
		ctx, end := context.WithCancel(t.Context())
		id := fsm.InstanceID{1}
		at := netip.MustParseAddrPort("10.0.0.1:7950")
		moved := netip.MustParseAddrPort("10.0.0.2:7950")
		var ours, theirs []net.Conn
		keep := func(at netip.AddrPort) {
			a, b := net.Pipe()
			ours = append(ours, a)
			theirs = append(theirs, b)
			s.put(ctx, id, at, a, 3)
			synctest.Wait()
		}
		for range 4 {
			keep(at)
		}
		if _, err := theirs[0].Write([]byte{1}); err == nil {
			t.Error("the oldest one of four is still open")
		}
		_ = theirs[3].Close()
		synctest.Wait()
		if n := s.count(id); n != 2 {
			t.Errorf("%d are left after one has ended, want 2", n)
		}
		if got := s.get(id, at); got != ours[2] {
			t.Errorf("the newest that works was not returned, but %v", got)
		}
		go func() { _, _ = theirs[2].Write([]byte{7}) }()
		b := make([]byte, 1)
		if _, err := ours[2].Read(b); err != nil || b[0] != 7 {
			t.Errorf("what came by it was lost: %v, %v", b, err)
		}
		if got := s.get(id, moved); got != nil || s.count(id) != 0 {
			t.Errorf("a connection to the earlier address was returned, or kept: %v", got)
		}
		keep(at)
		end()
		synctest.Wait()
		keep(at)
		if got := s.get(id, at); got != nil {
			t.Error("one was kept after the end")
		}
		synctest.Wait()
	})
}

// TestConnPoolAlreadyClosedConn adds an already closed connection to an empty pool.
func TestConnPoolAlreadyClosedConn(t *testing.T) {
	id := fsm.InstanceID{1}
	at := netip.MustParseAddrPort("10.0.0.1:7950")
	for range 2000 {
		var s connPool
		ours, theirs := net.Pipe()
		_ = theirs.Close()
		s.put(t.Context(), id, at, ours, 1)
		if s.get(id, at) != nil {
			t.Fatal("a connection that has ended was taken")
		}
	}
}
