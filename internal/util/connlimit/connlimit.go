// Package connlimit accepts connections from a listener and limits how many of them may be open
// before the peer has authenticated. It also provides Queue, which lets several protocols share one
// listener.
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

	"github.com/quorate/quorate/internal/util/pace"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A Limiter limits the number of unauthenticated connections, in total and per source address.
//
// The last MaxPerAddr slots are reserved for addresses that have no connection yet, so an attacker
// with a few addresses cannot lock out other clients. When an address reaches its limit, its oldest
// connection is dropped in favour of the new one, so even clients behind the same NAT as the
// attacker get in. A Limiter is safe for concurrent use.
type Limiter struct {
	MaxTotal   int            // maximum number of unauthenticated connections
	MaxPerAddr int            // maximum number from one source address
	OnDrop     func(net.Conn) // called for each dropped connection; may be nil

	mu    sync.Mutex
	total int
	// Oldest first; pointers, because not every net.Conn is comparable.
	byAddr map[netip.Addr][]*net.Conn
}

// Serve accepts connections from listener until ctx is done, and returns after all handlers have
// returned. It calls handle in a new goroutine for each connection, so a slow client delays no
// other. The handler must call its second argument as soon as the peer has authenticated. Until
// then, the connection counts against the limits and is closed when ctx is done.
func (l *Limiter) Serve(
	ctx context.Context, listener net.Listener, log *slog.Logger, handle func(conn net.Conn, authenticated func()),
) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	backoff := pace.Backoff{First: 5 * time.Millisecond, Max: time.Second}
	for failures := 0; ; {
		conn, err := listener.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = conn.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept connections: %w", err)
		case err != nil: // usually a temporary shortage of file descriptors
			log.Warn("cannot accept a connection", "error", err)
			syncx.Sleep(ctx, backoff.Delay(failures))
			failures++
			continue
		}
		failures = 0
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		dropped := l.admit(from.Addr().Unmap(), &conn)
		if dropped != nil {
			_ = (*dropped).Close() // this makes its handler return
			if l.OnDrop != nil {
				l.OnDrop(*dropped)
			}
		}
		if dropped != &conn {
			wg.Go(func() {
				stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
				authenticated := func() {
					stop()
					l.release(from.Addr().Unmap(), &conn)
				}
				defer authenticated()
				handle(conn, authenticated)
			})
		}
	}
}

// admit registers a new connection. It returns the connection that must be dropped, if any, which
// is either an older one from the same address or conn itself.
func (l *Limiter) admit(a netip.Addr, conn *net.Conn) (dropped *net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byAddr == nil {
		l.byAddr = map[netip.Addr][]*net.Conn{}
	}
	all := l.byAddr[a]
	switch n := len(all); {
	case n >= l.MaxPerAddr || n > 0 && l.total >= l.MaxTotal-l.MaxPerAddr:
		dropped = all[0]
		all = all[1:]
	case l.total >= l.MaxTotal:
		return conn
	default:
		l.total++
	}
	l.byAddr[a] = append(all, conn)
	return dropped
}

// release unregisters a connection that has ended or whose peer has authenticated.
func (l *Limiter) release(a netip.Addr, conn *net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.byAddr[a], conn)
	if i < 0 {
		return // already dropped or released
	}
	l.total--
	l.byAddr[a] = slices.Delete(slices.Clone(l.byAddr[a]), i, i+1)
	if len(l.byAddr[a]) == 0 {
		delete(l.byAddr, a)
	}
}
