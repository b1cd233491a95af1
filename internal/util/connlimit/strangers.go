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
type Gate struct {
	Most  int            // how many there may be at the same time
	OfOne int            // how many of them one address may have
	Out   func(net.Conn) // is told which connections had to go; may be nil

	mu    sync.Mutex
	total int
	of    map[netip.Addr][]*net.Conn // the oldest first; by pointer, since not every connection can be compared
}

// Serve takes connections from a port until ctx ends, and returns when all is done that it has begun. Each connection has a goroutine of its own,
// so that a slow stranger delays nobody. That calls known as soon as it knows who has opened the connection. Until then the end of ctx closes it.
func (g *Gate) Serve(ctx context.Context, port net.Listener, log *slog.Logger, each func(conn net.Conn, known func())) error {
	var all sync.WaitGroup
	defer all.Wait()
	const first = 5 * time.Millisecond
	for pause := first; ; {
		conn, err := port.Accept()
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
			syncx.After(ctx, pause)
			pause = min(2*pause, time.Second)
			continue
		}
		pause = first
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		out := g.enter(from.Addr().Unmap(), &conn)
		if out != nil {
			_ = (*out).Close() // its goroutine ends by that
			if g.Out != nil {
				g.Out(*out)
			}
		}
		if out != &conn {
			all.Go(func() {
				stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
				known := func() { stop(); g.leave(from.Addr().Unmap(), &conn) }
				defer known()
				each(conn, known)
			})
		}
	}
}

// enter takes a connection in. It returns the one that has to go, if any: an older one, or this one itself.
func (g *Gate) enter(a netip.Addr, conn *net.Conn) (out *net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.of == nil {
		g.of = map[netip.Addr][]*net.Conn{}
	}
	all := g.of[a]
	switch n := len(all); {
	case n >= g.OfOne || n > 0 && g.total >= g.Most-g.OfOne:
		out, all = all[0], all[1:]
	case g.total >= g.Most:
		return conn
	default:
		g.total++
	}
	g.of[a] = append(all, conn)
	return out
}

// leave takes a connection out, because it has ended or it is known now who has opened it.
func (g *Gate) leave(a netip.Addr, conn *net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.of[a], conn)
	if i < 0 {
		return // it had to go
	}
	g.total--
	g.of[a] = slices.Delete(slices.Clone(g.of[a]), i, i+1)
	if len(g.of[a]) == 0 {
		delete(g.of, a)
	}
}
