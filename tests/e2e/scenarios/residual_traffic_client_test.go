package scenarios

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A caller is a host outside that talks to every service behind the group's addresses, and
// goes on when nobody answers.
type caller struct {
	host   *lab.Host
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu    sync.Mutex
	hears map[string]string // service to the host that spoke last
}

// callAll starts to talk. The caller's own end ends it, or the test's.
func callAll(t *testing.T, h *lab.Host) *caller {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	c := &caller{host: h, cancel: cancel, hears: map[string]string{}}
	for _, s := range services {
		if s.udp() {
			var conn *net.UDPConn
			at := &net.UDPAddr{}
			if s.calls {
				at.Port = int(s.port)
			}
			must.Do(t, h.Do(func() (err error) {
				conn, err = net.ListenUDP(s.network, at)
				return err
			}))
			c.wg.Go(func() { c.listen(s, conn) })
			c.wg.Go(func() { c.ask(ctx, s, conn) })
			continue
		}
		c.wg.Go(func() {
			if err := h.EnterNamespace(); err != nil {
				t.Error(err)
				return
			}
			for ctx.Err() == nil {
				c.connect(ctx, s)
			}
		})
	}
	t.Cleanup(c.close)
	return c
}

func (c *caller) close() {
	c.cancel()
	c.wg.Wait()
}

// everyone says whether every service was heard from a host last.
func (c *caller) everyone(from string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range services {
		if c.hears[s.name] != from {
			return false
		}
	}
	return true
}

func (c *caller) hear(s service, name []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hears[s.name] = string(name[max(0, len(name)-2):]) // several at once are one
}

// ask says something a beat, until the end closes the socket.
func (c *caller) ask(ctx context.Context, s service, conn *net.UDPConn) {
	defer func() { _ = conn.Close() }()
	for ctx.Err() == nil {
		if !s.calls {
			_, _ = conn.WriteToUDPAddrPort([]byte("?"), s.vip())
		}
		_ = lab.Sleep(ctx, beat)
	}
}

func (c *caller) listen(s service, conn *net.UDPConn) {
	for buf := make([]byte, 64); ; {
		n, _, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		c.hear(s, buf[:n])
	}
}

// connect talks over one connection, until it ends or nothing is heard for a while.
func (c *caller) connect(ctx context.Context, s service) {
	const enough = 500 * time.Millisecond
	dialing, cancel := context.WithTimeout(ctx, enough)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(dialing, s.network, s.vip().String())
	if err != nil {
		_ = lab.Sleep(ctx, beat)
		return
	}
	defer func() { _ = conn.Close() }()
	for buf := make([]byte, 64); ctx.Err() == nil; _ = lab.Sleep(ctx, beat) {
		if _, err := conn.Write([]byte("?")); err != nil {
			return
		}
		_ = conn.SetReadDeadline(time.Now().Add(enough))
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		c.hear(s, buf[:n])
	}
}
