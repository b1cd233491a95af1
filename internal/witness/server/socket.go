package server

import (
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election/gossip"
)

// A UDPConn is the witness's UDP socket. It is implemented by *net.UDPConn.
type UDPConn interface {
	ReadMsgUDPAddrPort(b, control []byte) (n, controls, flags int, from netip.AddrPort, err error)
	WriteMsgUDPAddrPort(b, control []byte, to netip.AddrPort) (n, controls int, err error)
	Close() error
}

// A returnPath describes how to reply to a node. It holds the source address of the node's packets,
// and a control message that makes the kernel send from the local address at which they arrived.
//
// On a host with several addresses, the kernel would otherwise send all replies from the same one.
// Firewalls and NAT pass a reply only if it comes from the address that the node sent to.
type returnPath struct {
	to      netip.AddrPort
	control string // a string, so that the struct is comparable
}

// listenUDP opens the UDP socket, and enables packet info so that the kernel reports each packet's
// destination address.
func listenUDP(addr netip.AddrPort) (UDPConn, error) {
	port, err := gossip.ListenUDP(addr)
	if err != nil {
		return nil, err
	}
	conn := port.(interface {
		UDPConn
		syscall.Conn
	})
	level := unix.IPPROTO_IP
	option := unix.IP_PKTINFO
	if addr.Addr().Is6() {
		level = unix.IPPROTO_IPV6
		option = unix.IPV6_RECVPKTINFO
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		var optErr error
		err = raw.Control(func(fd uintptr) {
			optErr = unix.SetsockoptInt(int(fd), level, option, 1)
			// Best effort; the kernel usually caps the size.
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<20)
		})
		err = errors.Join(err, optErr)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("enable packet destination information: %w", err), conn.Close())
	}
	return conn, nil
}

// readPacket blocks until a packet arrives, and returns its length and return path.
func readPacket(conn UDPConn, b []byte) (int, returnPath, error) {
	var control [64]byte
	n, size, _, from, err := conn.ReadMsgUDPAddrPort(b, control[:])
	to := netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
	return n, returnPath{to, replyControlMessage(control[:size])}, err
}

// replyControlMessage converts the packet info of a received packet into the control message for
// its reply; the kernel uses the same format for both. It drops the interface index, because the
// reply may be routed through a different interface.
func replyControlMessage(control []byte) string {
	// Without a control message, the kernel chooses the source address.
	all, _ := unix.ParseSocketControlMessage(control)
	for _, m := range all {
		switch {
		case m.Header.Level == unix.IPPROTO_IP && m.Header.Type == unix.IP_PKTINFO &&
			len(m.Data) >= unix.SizeofInet4Pktinfo:
			return string(unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: [4]byte(m.Data[4:])}))
		case m.Header.Level == unix.IPPROTO_IPV6 && m.Header.Type == unix.IPV6_PKTINFO &&
			len(m.Data) >= unix.SizeofInet6Pktinfo:
			return string(unix.PktInfo6(&unix.Inet6Pktinfo{Addr: [16]byte(m.Data)}))
		}
	}
	return ""
}
