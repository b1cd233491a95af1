package year

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	requestInterval = 25 * time.Millisecond
	// connectTimeout is shorter than TCP's retransmission timeout, whose backoff would add to the outage.
	connectTimeout = 80 * time.Millisecond
	// idleTimeout is how long the client waits on its lasting connection before it gives up.
	idleTimeout = 20 * time.Second
)

var service = netip.AddrPortFrom(lab.VIP4.Addr(), lab.EchoPort)

// A client uses the VIP in two ways. It keeps opening new connections, which shows the outage. It
// also sends messages on a lasting connection, which it replaces when it breaks.
type client struct {
	connected, failed timeline // of new connections
	echoed, broken    timeline // of the lasting connection
	running           sync.WaitGroup
}

// start runs the client on h until ctx is cancelled.
func (c *client) start(ctx context.Context, h *lab.Host) error {
	for _, use := range []func(context.Context){c.connectOnce, c.useLastingConnection} {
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

// connectOnce opens a connection and resets it. It uses a blocking socket, so that only the kernel
// decides the result. A timeout of package net would also expire when this process stalls.
func (c *client) connectOnce(context.Context) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		c.failed.addNow()
		return
	}
	defer func() { _ = unix.Close(fd) }()
	timeout := unix.NsecToTimeval(connectTimeout.Nanoseconds())
	err = errors.Join(
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout),
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		unix.Connect(fd, &unix.SockaddrInet4{Addr: service.Addr().As4(), Port: int(service.Port())}),
	)
	switch {
	case err == nil:
		c.connected.addNow()
	case !errors.Is(err, unix.EINTR):
		c.failed.addNow()
	}
}

// useLastingConnection opens a connection, and returns when it has broken.
func (c *client) useLastingConnection(ctx context.Context) {
	conn, err := net.DialTimeout("tcp4", service.String(), connectTimeout)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	used := false
	for echo(conn) == nil {
		used = true
		c.echoed.addNow()
		time.Sleep(requestInterval)
	}
	if used {
		c.broken.addNow()
	}
}

// echo sends one byte and waits for the reply.
func echo(conn net.Conn) error {
	if err := conn.SetDeadline(time.Now().Add(idleTimeout)); err != nil {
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
