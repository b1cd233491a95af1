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

// A Greeter says hello on one device, and hears the hellos of other nodes there. Frames that come in do not wake the
// process. Go's poller does not know the socket, and Heard reads what is waiting in it.
type Greeter struct {
	socket int
	mac    net.HardwareAddr
	frame  []byte
}

// mostHeard is how many frames are read at a time. The socket has room for a few less. If so many are waiting, others
// may have been lost.
const (
	maxHellosPerRead = 512
	helloBufferSize  = 64 << 10 // bytes, for some 80 frames
	floodThreshold   = 64
)

// ethernetHeader is the length of the header in front of every payload.
const ethernetHeaderLen = 14

// Greeter opens the device. If that has no neighbours, like a loopback device, the error wraps errors.ErrUnsupported.
func (lans LANs) Greeter(link string, cluster hello.Tag) (*Greeter, error) {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return nil, fmt.Errorf("say hello: %w", err)
	}
	if !l.HasNeighbours() {
		return nil, fmt.Errorf("say hello on %s, which has no neighbours: %w", link, errors.ErrUnsupported)
	}
	g := &Greeter{mac: l.MAC, frame: make([]byte, 1024)}
	if err := lans.kernel.In(func() error { return g.open(l, cluster) }); err != nil {
		return nil, fmt.Errorf("say hello on %s: %w", link, err)
	}
	return g, nil
}

func (g *Greeter) open(l kernel.LinkInfo, cluster hello.Tag) (err error) {
	if g.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
		return os.NewSyscallError("socket", err)
	}
	err = errors.Join(
		rtnetlink.Attach(g.socket, helloFilter(cluster)),
		unix.SetsockoptInt(g.socket, unix.SOL_SOCKET, unix.SO_RCVBUF, helloBufferSize),
		unix.SetsockoptInt(g.socket, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1),
		unix.Bind(g.socket, &unix.SockaddrLinklayer{Protocol: hello.EtherType<<8&0xff00 | hello.EtherType>>8, Ifindex: l.Index}),
	)
	if err != nil {
		return errors.Join(err, g.Close())
	}
	return nil
}

// helloFilter lets through what nodes of the cluster send to everybody. Frames to this host alone, which the others do
// not get, are filtered out, so that a flood of them does no harm.
func helloFilter(cluster hello.Tag) []bpf.Instruction {
	const broadcast = 1 // PACKET_BROADCAST
	first, mask, second := hello.Head(cluster)
	return slices.Concat(
		dropUnless(broadcast, bpf.LoadExtension{Num: bpf.ExtType}),
		dropUnless(0, bpf.LoadExtension{Num: bpf.ExtVLANTagPresent}), // of another LAN on the same cable
		dropUnless(first, bpf.LoadAbsolute{Off: ethernetHeaderLen, Size: 4}, bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: mask}),
		dropUnless(second, bpf.LoadAbsolute{Off: ethernetHeaderLen + 4, Size: 4}),
		[]bpf.Instruction{bpf.RetConstant{Val: 1024}},
	)
}

// dropUnless drops a frame from which another value is read.
func dropUnless(value uint32, load ...bpf.Instruction) []bpf.Instruction {
	return append(load, bpf.JumpIf{Cond: bpf.JumpEqual, Val: value, SkipTrue: 1}, bpf.RetConstant{Val: 0})
}

// Say sends a hello to everybody on the LAN. It is no error if a full queue drops the frame, because the next one
// follows in a second.
func (g *Greeter) Say(h hello.Hello) error {
	f := ethernet.Frame{Destination: ethernet.Broadcast, Source: g.mac, EtherType: hello.EtherType, Payload: h.Append(nil)}
	b, err := f.MarshalBinary()
	if err != nil {
		return fmt.Errorf("encode a hello: %w", err)
	}
	if _, err = unix.Write(g.socket, b); err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, unix.EAGAIN) {
		return os.NewSyscallError("say hello", err)
	}
	return nil
}

// Heard calls take for each hello that has come in since the last time, with how long ago that was. many is true if
// others may have been lost.
func (g *Greeter) Heard(handle func(ago time.Duration, h hello.Hello)) (overflow bool, err error) {
	control := make([]byte, 64)
	for i := range maxHellosPerRead {
		n, controlLen, _, _, err := unix.Recvmsg(g.socket, g.frame, control, 0)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return i >= floodThreshold, nil
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil: // the device is down, or gone
			return false, os.NewSyscallError("hear hellos", err)
		case n < ethernetHeaderLen:
			continue
		}
		if h, err := hello.Parse(g.frame[ethernetHeaderLen:n]); err == nil {
			handle(kernel.Since(control[:controlLen]), h)
		}
	}
	return true, nil
}

// Close ends it.
func (g *Greeter) Close() error { return unix.Close(g.socket) }
