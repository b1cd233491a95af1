package main

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/cputime"
	"github.com/quorate/quorate/internal/util/sockaddr"
	"github.com/quorate/quorate/tests/e2e/lab"
)

// An endpoint is an address of a host.
type endpoint struct {
	host *lab.Host
	addr netip.Addr
}

// A udpFlow is two UDP sockets that are connected to each other. They are not registered with Go's
// network poller, which would be woken for every packet.
type udpFlow struct{ sockets []int }

func openUDPFlow(client, server endpoint) (*udpFlow, error) {
	f := &udpFlow{}
	clientAddr, clientErr := f.addSocket(client)
	serverAddr, serverErr := f.addSocket(server)
	err := errors.Join(clientErr, serverErr)
	if err == nil {
		err = errors.Join(unix.Connect(f.sockets[0], serverAddr), unix.Connect(f.sockets[1], clientAddr))
	}
	if err != nil {
		f.close()
		return nil, fmt.Errorf("open UDP sockets between %s and %s: %w", client.addr, server.addr, err)
	}
	return f, nil
}

// addSocket opens a socket on a free port of e, and returns the socket's address.
func (f *udpFlow) addSocket(e endpoint) (unix.Sockaddr, error) {
	family := unix.AF_INET6
	if e.addr.Is4() {
		family = unix.AF_INET
	}
	var fd int
	err := e.host.Do(func() (err error) {
		fd, err = unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	f.sockets = append(f.sockets, fd)
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 5}); err != nil {
		return nil, err
	}
	if err := unix.Bind(fd, sockaddr.From(netip.AddrPortFrom(e.addr, 0))); err != nil {
		return nil, err
	}
	return unix.Getsockname(fd)
}

func (f *udpFlow) close() {
	for _, fd := range f.sockets {
		_ = unix.Close(fd) // no data can be lost
	}
}

// timeBatch returns the CPU time per packet of a short exchange. The kernel carries a packet across
// veth pairs within the sender's system call, so the thread's time covers all hosts on the path.
// The caller must be locked to its thread.
func (f *udpFlow) timeBatch() (time.Duration, error) {
	const warmUp, batch = 4, 80 // packets
	if err := f.exchange(warmUp); err != nil {
		return 0, err
	}
	before := cputime.Thread()
	err := f.exchange(batch)
	return (cputime.Thread() - before) / batch, err
}

// exchange sends and receives packets in alternating directions.
func (f *udpFlow) exchange(packets int) error {
	var payload [18]byte // fills the smallest Ethernet frame in IPv4
	for i := range packets {
		from, to := f.sockets[i%2], f.sockets[1-i%2]
		if _, err := unix.Write(from, payload[:]); err != nil {
			return fmt.Errorf("send a UDP packet: %w", err)
		}
		_, err := unix.Read(to, payload[:])
		for errors.Is(err, unix.EINTR) {
			_, err = unix.Read(to, payload[:])
		}
		if err != nil {
			return fmt.Errorf("receive a UDP packet: %w", err)
		}
	}
	return nil
}
