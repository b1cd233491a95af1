package lab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// EchoPort is the port of the echo services that [Host.ServeEcho] and [Host.ServeTCP] run.
const EchoPort = 7007

// ServeEcho starts a UDP echo service on the host. The service replies to each datagram with the
// payload followed by the host's name, sent from the datagram's destination address. It runs in the
// test process, so faults injected into the daemon do not stop it.
func (h *Host) ServeEcho() error {
	var c4, c6 *net.UDPConn
	err := h.Do(func() (err error) {
		if c4, err = net.ListenUDP("udp4", &net.UDPAddr{Port: EchoPort}); err != nil {
			return err
		}
		if c6, err = net.ListenUDP("udp6", &net.UDPAddr{Port: EchoPort}); err != nil {
			return errors.Join(err, c4.Close())
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("serve echo on %s: %w", h.Name, err)
	}
	p4 := ipv4.NewPacketConn(c4)
	p6 := ipv6.NewPacketConn(c6)
	err = errors.Join(p4.SetControlMessage(ipv4.FlagDst, true), p6.SetControlMessage(ipv6.FlagDst, true))
	if err != nil {
		return errors.Join(fmt.Errorf("serve echo on %s: %w", h.Name, err), c4.Close(), c6.Close())
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		h.echo(func(b []byte) (int, error) {
			n, cm, from, err := p4.ReadFrom(b)
			if err != nil {
				return 0, err
			}
			// A failed write counts as ordinary packet loss, here and for IPv6 below.
			_, _ = p4.WriteTo(append(b[:n], h.Name...), &ipv4.ControlMessage{Src: cm.Dst}, from)
			return n, nil
		})
	})
	wg.Go(func() {
		h.echo(func(b []byte) (int, error) {
			n, cm, from, err := p6.ReadFrom(b)
			if err != nil {
				return 0, err
			}
			_, _ = p6.WriteTo(append(b[:n], h.Name...), &ipv6.ControlMessage{Src: cm.Dst}, from)
			return n, nil
		})
	})
	h.lab.onClose(func() {
		// Closing the sockets stops both echo loops.
		_ = c4.Close()
		_ = c6.Close()
		wg.Wait()
	})
	return nil
}

// echo calls serve repeatedly until the socket is closed.
func (h *Host) echo(serve func([]byte) (int, error)) {
	buf := make([]byte, 64, 128)
	for {
		if _, err := serve(buf); errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// A Client is an ordinary user of a VIP. It sends one datagram per period to EchoPort, through its
// kernel's neighbour cache, and records which host replies.
type Client struct {
	host   *Host
	conn   *net.UDPConn
	cancel chan struct{}
	wg     sync.WaitGroup
	once   sync.Once

	mu    sync.Mutex
	trace Trace
}

// StartClient starts a client of target on the host. The client runs until it or the lab is closed.
// Do not run a client on the same host as a probe, because replies to the probe would keep the
// host's neighbour cache up to date.
func (h *Host) StartClient(target netip.Addr, period time.Duration) (*Client, error) {
	c := &Client{
		host:   h,
		cancel: make(chan struct{}),
		trace:  Trace{Observer: h.Name, Target: target, Period: period},
	}
	network := "udp4"
	if target.Is6() {
		network = "udp6"
	}
	err := h.Do(func() (err error) {
		c.conn, err = net.ListenUDP(network, nil)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open the client's socket on %s: %w", h.Name, err)
	}
	c.wg.Add(2)
	go c.sendLoop()
	go c.readLoop()
	h.lab.onClose(c.Close)
	return c, nil
}

// Close stops the client. The trace remains available. Close is idempotent.
func (c *Client) Close() {
	c.once.Do(func() {
		close(c.cancel)
		_ = c.conn.Close() // unblocks the read loop
		c.wg.Wait()
	})
}

// Host returns the host on which the client runs.
func (c *Client) Host() *Host { return c.host }

// Target returns the address to which the client sends its requests.
func (c *Client) Target() netip.Addr { return c.trace.Target }

// Trace returns a copy of everything recorded so far.
func (c *Client) Trace() Trace {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.trace
	t.Requests = slices.Clone(t.Requests)
	t.Replies = slices.Clone(t.Replies)
	return t
}

// TraceBetween returns a trace with the replies received in [from, to] and no requests.
func (c *Client) TraceBetween(from, to Instant) Trace {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.trace
	t.Requests = nil
	t.Replies = repliesBetween(t.Replies, from, to)
	return t
}

func (c *Client) sendLoop() {
	defer c.wg.Done()
	to := netip.AddrPortFrom(c.trace.Target, EchoPort)
	for n := 0; ; n++ {
		select {
		case <-c.cancel:
			return
		default:
		}
		c.mu.Lock()
		c.trace.Requests = append(c.trace.Requests, Now())
		c.mu.Unlock()
		// Ignore send errors, which are expected while the VIP has no owner or the link is down.
		_, _ = c.conn.WriteToUDPAddrPort(binary.BigEndian.AppendUint64(nil, uint64(n)), to)
		// An ordinary sleep is enough, because a client needs less precision than a probe. All
		// clients share one schedule, which saves wakeups.
		time.Sleep(sendSchedule{period: c.trace.Period}.next().Sub(Now()))
	}
}

func (c *Client) readLoop() {
	defer c.wg.Done()
	buf := make([]byte, 128)
	for {
		n, _, err := c.conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		at := Now()
		if err != nil || n <= 8 {
			continue
		}
		seq := int(binary.BigEndian.Uint64(buf))
		c.mu.Lock()
		if seq < len(c.trace.Requests) {
			c.trace.Replies = append(c.trace.Replies, Reply{
				Host: string(buf[8:n]), At: at, Seq: seq, Sent: c.trace.Requests[seq],
			})
		}
		c.mu.Unlock()
	}
}
