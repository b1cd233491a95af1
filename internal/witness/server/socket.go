package server

import (
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election/gossip"
)

// A UDP is the witness's UDP port. A *net.UDPConn is one.
type UDPConn interface {
	ReadMsgUDPAddrPort(b, control []byte) (n, controls, flags int, from netip.AddrPort, err error)
	WriteMsgUDPAddrPort(b, control []byte, to netip.AddrPort) (n, controls int, err error)
	Close() error
}

// A way leads to a node: where its packets come from, and the control message by which the kernel sends from the address that they go to. The host
// may have several addresses, and the kernel would send all answers from the same one. But firewalls and address translation let an answer pass
// only if it comes from the address that the node wrote to.
type returnPath struct {
	to      netip.AddrPort
	control string // a string, so that ways can be compared
}

// listenUDP opens the port, and has the kernel say to which address packets are sent.
func listenUDP(addr netip.AddrPort) (UDPConn, error) {
	port, err := gossip.ListenUDP(addr)
	if err != nil {
		return nil, err
	}
	conn := port.(interface {
		UDPConn
		syscall.Conn
	})
	level, option := unix.IPPROTO_IP, unix.IP_PKTINFO
	if addr.Addr().Is6() {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		var optErr error
		err = raw.Control(func(fd uintptr) {
			optErr = unix.SetsockoptInt(int(fd), level, option, 1)
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<20) // the kernel allows less, mostly
		})
		err = errors.Join(err, optErr)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("ask the kernel to which address packets are sent: %w", err), conn.Close())
	}
	return conn, nil
}

// receive waits for a packet, and returns its length and the way back.
func readPacket(conn UDPConn, b []byte) (int, returnPath, error) {
	var control [64]byte
	n, size, _, from, err := conn.ReadMsgUDPAddrPort(b, control[:])
	return n, returnPath{netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), replyControlMessage(control[:size])}, err
}

// answering turns the control message of a packet that has come into that of its answer: the kernel uses the same form for both. It says
// through which device the packet came, too, and the answer may take another one.
func replyControlMessage(control []byte) string {
	all, _ := unix.ParseSocketControlMessage(control) // without one, the kernel chooses the address
	for _, m := range all {
		switch {
		case m.Header.Level == unix.IPPROTO_IP && m.Header.Type == unix.IP_PKTINFO && len(m.Data) >= unix.SizeofInet4Pktinfo:
			return string(unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: [4]byte(m.Data[4:])}))
		case m.Header.Level == unix.IPPROTO_IPV6 && m.Header.Type == unix.IPV6_PKTINFO && len(m.Data) >= unix.SizeofInet6Pktinfo:
			return string(unix.PktInfo6(&unix.Inet6Pktinfo{Addr: [16]byte(m.Data)}))
		}
	}
	return ""
}
