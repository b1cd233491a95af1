package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/strangers"
)

// receiveBuffer is how many bytes the kernel buffers while the process does not run. That is enough for some thousand datagrams.
const receiveBuffer = 2 << 20

// A PacketConn sends and receives whole packets, as *net.UDPConn does. Close must end a read that waits.
type PacketConn interface {
	ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	Close() error
}

// ListenUDP opens the port.
func ListenUDP(addr netip.AddrPort) (PacketConn, error) {
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
	if err != nil {
		return nil, strangers.NoPort("udp", addr, err)
	}
	conn, err := udp.SyscallConn()
	if err == nil {
		err = enlargeBuffer(udp, conn)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up UDP %s: %w", addr, err), udp.Close())
	}
	return &quietUDP{udp, conn}, nil
}

// enlargeBuffer sets the size of the receive buffer. With CAP_NET_ADMIN, it can exceed net.core.rmem_max; otherwise, that limit
// applies.
func enlargeBuffer(udp *net.UDPConn, conn syscall.RawConn) error {
	var refused error
	err := conn.Control(func(fd uintptr) {
		refused = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, receiveBuffer)
	})
	if err == nil && refused != nil {
		err = udp.SetReadBuffer(receiveBuffer)
	}
	return err
}

// A quietUDP is a UDP socket that reads and writes without telling the Go runtime, except when it must wait. An ordinary system
// call wakes the monitor of the runtime, and that costs more than the call itself, which does not wait.
type quietUDP struct {
	*net.UDPConn
	conn syscall.RawConn
}

// ReadFromUDPAddrPort waits for a packet.
func (q *quietUDP) ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error) {
	var errno syscall.Errno
	err = q.conn.Read(func(fd uintptr) bool {
		for errno = unix.EINTR; errno == unix.EINTR; {
			n, from, errno = receive(fd, b)
		}
		return errno != unix.EAGAIN
	})
	if err == nil && errno != 0 {
		err = errno
	}
	return n, from, err
}

// WriteToUDPAddrPort sends a packet. It waits only if the socket's buffer is full.
func (q *quietUDP) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	var errno syscall.Errno
	if err := q.conn.Control(func(fd uintptr) { errno = send(fd, b, to) }); err != nil {
		return 0, err
	}
	if errno != 0 { // the ordinary call waits if necessary, and returns a full error
		return q.UDPConn.WriteToUDPAddrPort(b, to)
	}
	return len(b), nil
}

// A sockaddr is the kernel's struct sockaddr_in, or sockaddr_in6.
type sockaddr [unix.SizeofSockaddrInet6]byte

// sockaddrOf returns an address in the kernel's form, and its length.
func sockaddrOf(a netip.AddrPort) (s sockaddr, size uintptr) {
	binary.BigEndian.PutUint16(s[2:], a.Port())
	if ip := a.Addr().Unmap(); ip.Is4() {
		binary.NativeEndian.PutUint16(s[:], unix.AF_INET)
		copy(s[4:], ip.AsSlice())
		return s, unix.SizeofSockaddrInet4
	}
	binary.NativeEndian.PutUint16(s[:], unix.AF_INET6)
	copy(s[8:], a.Addr().AsSlice())
	return s, unix.SizeofSockaddrInet6
}

func (s *sockaddr) address() netip.AddrPort {
	port := binary.BigEndian.Uint16(s[2:])
	if binary.NativeEndian.Uint16(s[:]) == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(s[4:8])), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(s[8:24])), port)
}

func receive(fd uintptr, b []byte) (int, netip.AddrPort, syscall.Errno) {
	var from sockaddr
	size := uint32(len(from))
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0,
		uintptr(unsafe.Pointer(&from)), uintptr(unsafe.Pointer(&size)))
	if errno != 0 {
		return 0, netip.AddrPort{}, errno
	}
	return int(n), from.address(), 0
}

func send(fd uintptr, b []byte, to netip.AddrPort) syscall.Errno {
	addr, size := sockaddrOf(to)
	_, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0,
		uintptr(unsafe.Pointer(&addr)), size)
	return errno
}
