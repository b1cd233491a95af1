package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	utilnetns "github.com/quorate/quorate/internal/util/netns"
)

// idleClients contains the source addresses of idle connections.
var idleClients = netip.MustParsePrefix("10.128.0.0/10")

const (
	// connsPerHolder keeps the open files of every process below 4,096, the kernel's default hard
	// limit. Starting a holder can duplicate each descriptor once.
	connsPerHolder = 500
	// idleDialTimeout limits the handshake of one idle connection.
	idleDialTimeout = 10 * time.Second
)

// IdleConns is a set of TCP connections, each from a different client address, on which neither end
// sends anything by itself, not even a keepalive.
//
// Both ends are held by sleeping child processes. The number of connections is therefore not
// limited by RLIMIT_NOFILE, and no thread wakes up when they are reset. The methods borrow the
// sockets with pidfd_getfd(2), which requires Linux 5.6. They are not safe for concurrent use.
type IdleConns struct{ holders []connHolder }

// A connHolder is a process that has inherited both ends of some connections. Starting at
// descriptor 3, each client socket is followed by its server socket.
type connHolder struct {
	proc  *Process
	conns int
}

// OpenIdleConns opens n connections from h to the address to, which server must hold. Their source
// addresses are in 10.128.0.0/10, which all other hosts that are on the LAN now route through h.
// Closing the lab closes the connections.
func (h *Host) OpenIdleConns(ctx context.Context, server *Host, to netip.Addr, n int) (*IdleConns, error) {
	if err := h.routeIdleClients(); err != nil {
		return nil, err
	}
	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)
	var listener net.Listener
	err := server.Do(func() (err error) {
		listener, err = config.Listen(ctx, "tcp4", netip.AddrPortFrom(to, 0).String())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("listen for idle connections on %s: %w", server.Name, err)
	}
	defer func() { _ = listener.Close() }()

	c := &IdleConns{}
	dialer := idleDialer{host: h, listener: listener.(*net.TCPListener), source: idleClients.Addr()}
	for opened := 0; opened < n; opened += connsPerHolder {
		holder, err := dialer.startHolder(ctx, min(connsPerHolder, n-opened))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open idle connections to %s: %w", server.Name, err), c.Close())
		}
		c.holders = append(c.holders, holder)
	}
	return c, nil
}

// routeIdleClients makes idleClients local to h, and routes it through h on the other hosts.
func (h *Host) routeIdleClients() error {
	dst := &net.IPNet{IP: idleClients.Addr().AsSlice(), Mask: net.CIDRMask(idleClients.Bits(), 32)}
	for _, host := range h.lab.Hosts() {
		if host.nl == nil {
			continue // not on the LAN
		}
		route := netlink.Route{Dst: dst, Gw: h.IPv4.AsSlice()}
		if host == h {
			route = netlink.Route{
				Dst:       dst,
				LinkIndex: utilnetns.LoopbackIndex,
				Table:     unix.RT_TABLE_LOCAL,
				Type:      unix.RTN_LOCAL,
				Scope:     netlink.SCOPE_HOST,
			}
		}
		if err := host.nl.RouteReplace(&route); err != nil {
			return fmt.Errorf("add a route to %s on %s: %w", idleClients, host.Name, err)
		}
	}
	return nil
}

// An idleDialer connects to a listener from consecutive addresses.
type idleDialer struct {
	host     *Host
	listener *net.TCPListener
	source   netip.Addr // of the previous connection
}

// startHolder opens n connections and hands them to a new process.
func (d *idleDialer) startHolder(ctx context.Context, n int) (connHolder, error) {
	var sockets []*os.File
	defer func() {
		for _, f := range sockets {
			_ = f.Close() // the holder has its own descriptor
		}
	}()
	err := d.host.Do(func() error {
		for range n {
			for _, open := range []func(context.Context) (*net.TCPConn, error){d.dial, d.accept} {
				conn, err := open(ctx)
				if err != nil {
					return err
				}
				f, err := detachSocket(conn)
				if err != nil {
					return err
				}
				sockets = append(sockets, f)
			}
		}
		return nil
	})
	if err != nil {
		return connHolder{}, err
	}
	proc, err := d.host.Start(Command{Name: "idle", Args: []string{"sleep", "infinity"}, ExtraFiles: sockets})
	return connHolder{proc: proc, conns: n}, err
}

// dial connects from the next address. It must run in the client's namespace.
func (d *idleDialer) dial(ctx context.Context) (*net.TCPConn, error) {
	d.source = d.source.Next()
	dialer := net.Dialer{Timeout: idleDialTimeout, KeepAlive: -1}
	return dialer.DialTCP(ctx, "tcp4", netip.AddrPortFrom(d.source, 0), d.listener.Addr().(*net.TCPAddr).AddrPort())
}

// accept returns the server's end of the connection that dial has just opened.
func (d *idleDialer) accept(context.Context) (*net.TCPConn, error) {
	if err := d.listener.SetDeadline(time.Now().Add(idleDialTimeout)); err != nil {
		return nil, err
	}
	return d.listener.AcceptTCP()
}

// detachSocket closes conn and returns a file for its socket. The last close of that socket resets
// the connection, so that nothing of it remains in the kernel.
func detachSocket(conn *net.TCPConn) (*os.File, error) {
	defer func() { _ = conn.Close() }()
	if err := conn.SetLinger(0); err != nil {
		return nil, err
	}
	return conn.File()
}

// NumReset returns the number of clients that have received a reset. It sends nothing.
func (c *IdleConns) NumReset() (int, error) {
	return c.count(func(client, _ int) (bool, error) {
		info, err := unix.GetsockoptTCPInfo(client, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return false, err
		}
		// A FIN leads to CLOSE_WAIT instead, and a socket that sends nothing cannot time out.
		return info.State == unix.BPF_TCP_CLOSE, nil
	})
}

// NumWorking sends one byte in each direction of every connection, and returns the number of
// connections on which both arrive within timeout. Call it only once, and after the last
// [IdleConns.NumReset], because the data provokes a reset if the server's end is gone.
func (c *IdleConns) NumWorking(ctx context.Context, timeout time.Duration) (int, error) {
	sent, err := c.count(func(client, server int) (bool, error) { return sendByte(client) && sendByte(server), nil })
	if err != nil {
		return 0, err
	}
	deadline := Now().Add(timeout)
	for {
		arrived, err := c.count(func(client, server int) (bool, error) {
			return hasData(client) && hasData(server), nil
		})
		if err != nil || arrived == sent || Now() > deadline {
			return arrived, err
		}
		if err := Sleep(ctx, pollInterval); err != nil {
			return arrived, err
		}
	}
}

// sendByte reports whether the socket has accepted one byte.
func sendByte(fd int) bool {
	return unix.Send(fd, []byte{0}, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL) == nil
}

// hasData reports whether the socket has unread data.
func hasData(fd int) bool {
	n, err := unix.IoctlGetInt(fd, unix.SIOCINQ)
	return err == nil && n > 0
}

// A connPredicate examines a connection. The descriptors are valid only during the call.
type connPredicate func(client, server int) (bool, error)

// count returns the number of connections for which match returns true.
func (c *IdleConns) count(match connPredicate) (int, error) {
	var total int
	for _, h := range c.holders {
		n, err := h.count(match)
		if err != nil {
			return 0, fmt.Errorf("examine the idle connections of process %d: %w", h.proc.Pid(), err)
		}
		total += n
	}
	return total, nil
}

func (h connHolder) count(match connPredicate) (int, error) {
	const firstFD = 3
	pidfd, err := unix.PidfdOpen(h.proc.Pid(), 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Close(pidfd) }()
	var n int
	for i := range h.conns {
		ok, err := matchBorrowed(pidfd, firstFD+2*i, match)
		if err != nil {
			return 0, err
		}
		if ok {
			n++
		}
	}
	return n, nil
}

// matchBorrowed calls match with copies of the descriptors fd and fd+1 of another process.
func matchBorrowed(pidfd, fd int, match connPredicate) (bool, error) {
	client, err := unix.PidfdGetfd(pidfd, fd, 0)
	if err != nil {
		return false, err
	}
	defer func() { _ = unix.Close(client) }()
	server, err := unix.PidfdGetfd(pidfd, fd+1, 0)
	if err != nil {
		return false, err
	}
	defer func() { _ = unix.Close(server) }()
	return match(client, server)
}

// Close resets all connections. It is idempotent.
func (c *IdleConns) Close() error {
	var errs []error
	for _, h := range c.holders {
		errs = append(errs, h.proc.Kill())
	}
	return errors.Join(errs...)
}
