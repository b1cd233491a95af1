package lan

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/ethernet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// A HelloSocket sends and receives hellos (see package hello) on one interface. The socket is not
// registered with Go's network poller, so incoming frames do not wake the process. The caller polls
// for them with Poll.
type HelloSocket struct {
	socket  int
	mac     net.HardwareAddr
	frame   []byte
	senders map[hello.ShortID][6]byte // the source MAC address of each node's last hello
}

// Limits for receiving hello frames. HelloSocket.Poll reads at most maxHellosPerRead frames per
// call. If floodThreshold or more were queued, the socket buffer was nearly full and others may
// have been lost.
const (
	maxHellosPerRead = 512
	helloBufferSize  = 64 << 10 // bytes; holds about 80 frames
	floodThreshold   = 64
)

const ethernetHeaderLen = 14

// OpenHelloSocket opens a HelloSocket for one cluster's hellos on an interface. The error wraps
// errors.ErrUnsupported if the interface has no Ethernet address, as with loopback.
func (lans LANs) OpenHelloSocket(link string, cluster hello.ShortID) (*HelloSocket, error) {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return nil, fmt.Errorf("open hello socket: %w", err)
	}
	if !l.HasNeighbours() {
		return nil, fmt.Errorf("open hello socket on %s, which is not Ethernet: %w", link, errors.ErrUnsupported)
	}
	s := &HelloSocket{mac: l.MAC, frame: make([]byte, 1024), senders: map[hello.ShortID][6]byte{}}
	if err := lans.kernel.InNamespace(func() error { return s.open(l, cluster) }); err != nil {
		return nil, fmt.Errorf("open hello socket on %s: %w", link, err)
	}
	return s, nil
}

func (s *HelloSocket) open(l kernel.LinkInfo, cluster hello.ShortID) (err error) {
	if s.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
		return os.NewSyscallError("socket", err)
	}
	err = errors.Join(
		rtnetlink.AttachSocketFilter(s.socket, helloFilter(cluster)),
		unix.SetsockoptInt(s.socket, unix.SOL_SOCKET, unix.SO_RCVBUF, helloBufferSize),
		unix.SetsockoptInt(s.socket, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1),
		unix.Bind(s.socket, &unix.SockaddrLinklayer{
			Protocol: hello.EtherType<<8&0xff00 | hello.EtherType>>8,
			Ifindex:  l.Index,
		}),
	)
	if err != nil {
		return errors.Join(err, s.Close())
	}
	return nil
}

// helloFilter returns a socket filter that accepts only the hellos of one cluster. It rejects
// unicast frames, so that a flood addressed to this host alone cannot crowd out its hellos while
// the other nodes still receive theirs.
func helloFilter(cluster hello.ShortID) []bpf.Instruction {
	const broadcast = 1 // PACKET_BROADCAST
	first, mask, second := hello.SocketFilterPattern(cluster)
	return slices.Concat(
		dropUnless(broadcast, bpf.LoadExtension{Num: bpf.ExtType}),
		// Tagged frames belong to another VLAN on the same link.
		dropUnless(0, bpf.LoadExtension{Num: bpf.ExtVLANTagPresent}),
		dropUnless(first, bpf.LoadAbsolute{Off: ethernetHeaderLen, Size: 4},
			bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: mask}),
		dropUnless(second, bpf.LoadAbsolute{Off: ethernetHeaderLen + 4, Size: 4}),
		[]bpf.Instruction{bpf.RetConstant{Val: 1024}},
	)
}

// dropUnless returns filter instructions that run load and drop the frame unless the result equals
// value.
func dropUnless(value uint32, load ...bpf.Instruction) []bpf.Instruction {
	return append(load, bpf.JumpIf{Cond: bpf.JumpEqual, Val: value, SkipTrue: 1}, bpf.RetConstant{Val: 0})
}

// Broadcast sends a hello. A frame dropped by a full queue is not an error, because the next hello
// follows within a second.
func (s *HelloSocket) Broadcast(h hello.Hello) error {
	f := ethernet.Frame{
		Destination: ethernet.Broadcast,
		Source:      s.mac,
		EtherType:   hello.EtherType,
		Payload:     h.Append(nil),
	}
	b, err := f.MarshalBinary()
	if err != nil {
		return fmt.Errorf("encode a hello: %w", err)
	}
	if _, err = unix.Write(s.socket, b); err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, unix.EAGAIN) {
		return os.NewSyscallError("send hello", err)
	}
	return nil
}

// Poll calls handle for each hello received since the previous call, with the time since its
// arrival. It does not block. overflow is true if so many frames were queued that others may have
// been lost.
func (s *HelloSocket) Poll(handle func(ago time.Duration, h hello.Hello)) (overflow bool, err error) {
	control := make([]byte, 64)
	for i := range maxHellosPerRead {
		n, controlLen, _, _, err := unix.Recvmsg(s.socket, s.frame, control, 0)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return i >= floodThreshold, nil
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil: // the interface is down or gone
			return false, os.NewSyscallError("receive hello", err)
		case n < ethernetHeaderLen:
			continue
		}
		if h, err := hello.Parse(s.frame[ethernetHeaderLen:n]); err == nil {
			s.recordSender(h.From, [6]byte(s.frame[6:]))
			handle(kernel.FrameAge(control[:controlLen]), h)
		}
	}
	return true, nil
}

// maxSenders is the maximum number of nodes whose MAC addresses a HelloSocket stores.
const maxSenders = 1024

func (s *HelloSocket) recordSender(node hello.ShortID, mac [6]byte) {
	if len(s.senders) >= maxSenders {
		clear(s.senders) // current nodes are learned again within a second
	}
	s.senders[node] = mac
}

// MACOf returns the source address of the last hello that Poll read from a node, or nil.
func (s *HelloSocket) MACOf(node hello.ShortID) net.HardwareAddr {
	mac, known := s.senders[node]
	if !known {
		return nil
	}
	return mac[:]
}

// Close closes the socket.
func (s *HelloSocket) Close() error { return unix.Close(s.socket) }
