package year

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	requestInterval = 25 * time.Millisecond
	// requestTimeout limits a request on a new connection, so that TCP's backoff does not add to
	// the outage.
	requestTimeout = 80 * time.Millisecond
	// idleTimeout is how long the client waits on its lasting connection before it gives up.
	idleTimeout = 20 * time.Second
)

var service = netip.AddrPortFrom(lab.VIP4.Addr(), lab.EchoPort).String()

// A client uses the VIP in two ways: with a new connection for each request, which shows the outage,
// and with a lasting connection, which it replaces when it breaks.
type client struct {
	served  timeline // replies on new connections
	echoed  timeline // replies on the lasting connection
	broken  timeline // ends of lasting connections
	running sync.WaitGroup
}

// start runs the client on h until ctx is cancelled.
func (c *client) start(ctx context.Context, h *lab.Host) error {
	for _, use := range []func(context.Context){c.requestOnce, c.useLastingConnection} {
		entered := make(chan error)
		c.running.Go(func() {
			err := h.EnterNamespace()
			entered <- err
			for ; err == nil; err = lab.Sleep(ctx, requestInterval) {
				use(ctx)
			}
		})
		if err := <-entered; err != nil {
			return err
		}
	}
	return nil
}

func (c *client) requestOnce(context.Context) {
	conn, err := net.DialTimeout("tcp4", service, requestTimeout)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	if echo(conn, requestTimeout) == nil {
		c.served.addNow()
	}
	_ = conn.(*net.TCPConn).SetLinger(0) // a reset leaves no socket behind on either host
}

// useLastingConnection opens a connection, and returns when it has broken.
func (c *client) useLastingConnection(ctx context.Context) {
	conn, err := net.DialTimeout("tcp4", service, requestTimeout)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	used := false
	for echo(conn, idleTimeout) == nil {
		used = true
		c.echoed.addNow()
		time.Sleep(requestInterval)
	}
	if used {
		c.broken.addNow()
	}
}

// echo sends one byte and waits for the reply.
func echo(conn net.Conn, timeout time.Duration) error {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	message := []byte{0}
	if _, err := conn.Write(message); err != nil {
		return err
	}
	_, err := conn.Read(message)
	return err
}

// A timeline records when something happened. It is safe for concurrent use.
type timeline struct {
	mu    sync.Mutex
	times []lab.Instant // ascending
}

func (t *timeline) addNow() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.times = append(t.times, lab.Now())
}

// between returns the times in [from, to).
func (t *timeline) between(from, to lab.Instant) []lab.Instant {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, _ := slices.BinarySearch(t.times, from)
	end, _ := slices.BinarySearch(t.times, to)
	return slices.Clone(t.times[first:end])
}
