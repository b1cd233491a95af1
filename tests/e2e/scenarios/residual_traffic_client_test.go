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

// A serviceClient is an external host that exchanges traffic with every service behind the VIPs. It
// keeps sending even if it gets no replies.
type serviceClient struct {
	host   *lab.Host
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu         sync.Mutex
	lastSender map[string]string // the host that each service's latest message came from
}

// startServiceClient starts a client on h. It runs until it is closed or the test ends.
func startServiceClient(t *testing.T, h *lab.Host) *serviceClient {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	c := &serviceClient{host: h, cancel: cancel, lastSender: map[string]string{}}
	for _, s := range services {
		if s.udp() {
			var conn *net.UDPConn
			at := &net.UDPAddr{}
			if s.sendsFirst {
				at.Port = int(s.port)
			}
			must.Do(t, h.Do(func() (err error) {
				conn, err = net.ListenUDP(s.network, at)
				return err
			}))
			c.wg.Go(func() { c.receiveLoop(s, conn) })
			c.wg.Go(func() { c.sendLoop(ctx, s, conn) })
			continue
		}
		c.wg.Go(func() {
			if err := h.EnterNamespace(); err != nil {
				t.Error(err)
				return
			}
			for ctx.Err() == nil {
				c.runConnection(ctx, s)
			}
		})
	}
	t.Cleanup(c.close)
	return c
}

func (c *serviceClient) close() {
	c.cancel()
	c.wg.Wait()
}

// receivesAllFrom reports whether the latest message of every service came from the named host.
func (c *serviceClient) receivesAllFrom(from string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range services {
		if c.lastSender[s.name] != from {
			return false
		}
	}
	return true
}

func (c *serviceClient) recordMessage(s service, name []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastSender[s.name] = string(name[max(0, len(name)-2):]) // one read can return several names
}

// sendLoop sends a datagram every sendInterval. When ctx is cancelled, it closes conn.
func (c *serviceClient) sendLoop(ctx context.Context, s service, conn *net.UDPConn) {
	defer func() { _ = conn.Close() }()
	for ctx.Err() == nil {
		if !s.sendsFirst {
			_, _ = conn.WriteToUDPAddrPort([]byte("?"), s.vip())
		}
		_ = lab.Sleep(ctx, sendInterval)
	}
}

func (c *serviceClient) receiveLoop(s service, conn *net.UDPConn) {
	for buf := make([]byte, 64); ; {
		n, _, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		c.recordMessage(s, buf[:n])
	}
}

// runConnection exchanges messages over one TCP connection until it fails or times out.
func (c *serviceClient) runConnection(ctx context.Context, s service) {
	const timeout = 500 * time.Millisecond
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var d net.Dialer
	conn, err := d.DialContext(dialing, s.network, s.vip().String())
	if err != nil {
		_ = lab.Sleep(ctx, sendInterval)
		return
	}
	defer func() { _ = conn.Close() }()
	for buf := make([]byte, 64); ctx.Err() == nil; _ = lab.Sleep(ctx, sendInterval) {
		if _, err := conn.Write([]byte("?")); err != nil {
			return
		}
		_ = conn.SetReadDeadline(time.Now().Add(timeout))
		n, err := conn.Read(buf)
		if err != nil {
			return
		}
		c.recordMessage(s, buf[:n])
	}
}
