// Package connlimit takes connections from a port, and bounds how many are open of which it is not known yet who has opened them.
package connlimit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/util/syncx"
)

// A Gate has such connections. One address may have only a part of the places, and the last part is reserved for addresses that have none. So
// strangers with few addresses cannot keep others out, not even others behind the same address translation: if an address has its part, its
// oldest connection makes room for the next one. A Gate may be used concurrently.
type Limiter struct {
	MaxTotal   int            // how many there may be at the same time
	MaxPerAddr int            // how many of them one address may have
	OnDrop     func(net.Conn) // is told which connections had to go; may be nil

	mu     sync.Mutex
	total  int
	byAddr map[netip.Addr][]*net.Conn // the oldest first; by pointer, since not every connection can be compared
}

// Serve takes connections from a port until ctx ends, and returns when all is done that it has begun. Each connection has a goroutine of its own,
// so that a slow stranger delays nobody. That calls known as soon as it knows who has opened the connection. Until then the end of ctx closes it.
func (l *Limiter) Serve(ctx context.Context, listener net.Listener, log *slog.Logger, handle func(conn net.Conn, authenticated func())) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	const minBackoff = 5 * time.Millisecond
	for backoff := minBackoff; ; {
		conn, err := listener.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = conn.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept connections: %w", err)
		case err != nil: // mostly a lack of file descriptors, which passes
			log.Warn("cannot accept a connection", "error", err)
			syncx.Sleep(ctx, backoff)
			backoff = min(2*backoff, time.Second)
			continue
		}
		backoff = minBackoff
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		dropped := l.admit(from.Addr().Unmap(), &conn)
		if dropped != nil {
			_ = (*dropped).Close() // its goroutine ends by that
			if l.OnDrop != nil {
				l.OnDrop(*dropped)
			}
		}
		if dropped != &conn {
			wg.Go(func() {
				stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
				authenticated := func() { stop(); l.release(from.Addr().Unmap(), &conn) }
				defer authenticated()
				handle(conn, authenticated)
			})
		}
	}
}

// enter takes a connection in. It returns the one that has to go, if any: an older one, or this one itself.
func (l *Limiter) admit(a netip.Addr, conn *net.Conn) (dropped *net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byAddr == nil {
		l.byAddr = map[netip.Addr][]*net.Conn{}
	}
	all := l.byAddr[a]
	switch n := len(all); {
	case n >= l.MaxPerAddr || n > 0 && l.total >= l.MaxTotal-l.MaxPerAddr:
		dropped, all = all[0], all[1:]
	case l.total >= l.MaxTotal:
		return conn
	default:
		l.total++
	}
	l.byAddr[a] = append(all, conn)
	return dropped
}

// leave takes a connection out, because it has ended or it is known now who has opened it.
func (l *Limiter) release(a netip.Addr, conn *net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.byAddr[a], conn)
	if i < 0 {
		return // it had to go
	}
	l.total--
	l.byAddr[a] = slices.Delete(slices.Clone(l.byAddr[a]), i, i+1)
	if len(l.byAddr[a]) == 0 {
		delete(l.byAddr, a)
	}
}
