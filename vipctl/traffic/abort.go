package traffic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/sockaddr"
	"github.com/quorate/quorate/vipctl/internal/tcpsegment"
	"github.com/quorate/quorate/vipctl/kernel"
)

const (
	// Abort probes each connection up to abortRounds times, and waits abortRoundTime for replies
	// each time. Linux answers one probe per 500 ms at most (tcp_invalid_ratelimit).
	abortRounds    = 3
	abortRoundTime = 300 * time.Millisecond
	// abortBatch is the number of probes sent at once. Their replies must fit into the socket's
	// receive buffer.
	abortBatch = 128

	ethernetHeaderLen = 14
)

// AbortConnections resets TCP connections of which this host has no state, or whose sequence
// numbers it cannot read, as with NAT. It needs neither a route to the peers nor their addresses on
// this host.
//
// A peer accepts only a RST with the exact sequence number that it expects (RFC 5961, section 3.2).
// AbortConnections therefore sends an empty segment outside the window, and answers the resulting
// ACK, and any other, with a RST. This also reaches a peer that only receives. A stateful firewall
// in front of the peer may drop the probe.
//
// The peers' packets must reach this host. encapsulate turns an IP packet from a VIP into the frame
// to send on link, or returns nil to skip the packet. AbortConnections returns when every peer has
// confirmed that its connection is gone, or after 900 ms.
func AbortConnections(
	k *kernel.Kernel, link kernel.LinkInfo, conns []Conn, encapsulate func(vip netip.Addr, packet []byte) []byte,
) error {
	if len(conns) == 0 {
		return nil
	}
	// Listen on all interfaces. On a bridge, firewall and NAT rules can run before the bridge
	// interface sees a packet.
	socket, err := k.Listen(kernel.LinkInfo{Name: "all interfaces"}, unix.ETH_P_ALL, incomingHeadersFilter(conns))
	if err != nil {
		return fmt.Errorf("reset connections: %w", err)
	}
	defer socket.Close()
	a := &aborter{socket: socket, pending: slicesx.Set(conns), encapsulate: encapsulate, kernel: k, link: link}
	for range abortRounds {
		if err := a.runRound(time.Now().Add(abortRoundTime)); errors.Is(err, errAllAborted) {
			break
		} else if err != nil {
			return fmt.Errorf("reset connections on %s: %w", link.Name, err)
		}
	}
	return nil
}

var errAllAborted = errors.New("all connections are reset")

// An aborter holds the state of one call to AbortConnections.
type aborter struct {
	kernel      *kernel.Kernel
	link        kernel.LinkInfo
	socket      kernel.PacketSocket // for receiving
	pending     map[Conn]bool       // connections that the peer may still have
	encapsulate func(vip netip.Addr, packet []byte) []byte
}

// probeFor returns an empty segment that is almost certainly outside the peer's window. The peer
// responds with an ACK if it has the connection.
func probeFor(c Conn) tcpsegment.Header {
	return tcpsegment.Header{From: c.Own, To: c.Peer, Seq: rand.Uint32(), Ack: rand.Uint32(), Flags: tcpsegment.ACK}
}

// provokeResets resets peers whose sockets this host cannot destroy, such as containers. The host
// must serve the VIPs and lack the connections. Its kernel then answers the peer's response to a
// probe with a RST.
func provokeResets(k *kernel.Kernel, conns []Conn) error {
	if len(conns) == 0 {
		return nil
	}
	return k.InNamespace(func() error {
		var firstErr error
		for _, c := range conns {
			firstErr = cmp.Or(firstErr, sendIPPacket(c.Peer.Addr(), probeFor(c).Packet()))
		}
		return firstErr
	})
}

// sendIPPacket routes a complete IP packet to dst. It fails only if it cannot open a raw socket,
// because the destination may have disappeared, or a firewall may drop the packet.
func sendIPPacket(dst netip.Addr, packet []byte) error {
	family := unix.AF_INET6
	if dst.Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return fmt.Errorf("reset the connection of %s: open a raw socket: %w", dst, err)
	}
	_ = unix.Sendto(fd, packet, 0, sockaddr.From(netip.AddrPortFrom(dst, 0)))
	return unix.Close(fd)
}

// runRound probes the pending connections and handles replies until the deadline.
func (a *aborter) runRound(deadline time.Time) error {
	for batch := range slices.Chunk(slices.Collect(maps.Keys(a.pending)), abortBatch) {
		probes := make([]tcpsegment.Header, len(batch))
		for i, c := range batch {
			probes[i] = probeFor(c)
		}
		if err := a.send(probes...); err != nil {
			return err
		}
		if err := a.receiveUntil(time.Now().Add(time.Millisecond)); err != nil || time.Now().After(deadline) {
			return err
		}
	}
	return a.receiveUntil(deadline)
}

func (a *aborter) receiveUntil(deadline time.Time) error {
	if err := a.socket.SetReadDeadline(deadline); err != nil {
		return err
	}
	return a.socket.Receive(context.Background(), func(_ time.Time, frame []byte) error {
		h, ok := tcpsegment.Parse(frame[min(ethernetHeaderLen, len(frame)):])
		c := Conn{Own: h.To, Peer: h.From}
		switch {
		case !ok || !a.pending[c]:
		case h.Flags&tcpsegment.RST != 0:
			delete(a.pending, c)
			if len(a.pending) == 0 {
				return errAllAborted
			}
		case h.Flags&tcpsegment.ACK != 0:
			return a.send(tcpsegment.Header{From: c.Own, To: c.Peer, Seq: h.Ack, Flags: tcpsegment.RST})
		}
		return nil
	})
}

func (a *aborter) send(segments ...tcpsegment.Header) error {
	var frames [][]byte
	for _, s := range segments {
		if frame := a.encapsulate(s.From.Addr(), s.Packet()); frame != nil {
			frames = append(frames, frame)
		}
	}
	// The next round makes up for frames that a full queue has dropped.
	if err := a.kernel.Send(a.link, frames); !errors.Is(err, unix.ENOBUFS) {
		return err
	}
	return nil
}

// incomingHeadersFilter returns a socket filter that passes the headers of the packets to the VIPs
// of conns. It compares only the last four bytes of an address, and none if there are many VIPs.
func incomingHeadersFilter(conns []Conn) []bpf.Instruction {
	const maxCompared, headersLen = 200, 256 // a conditional jump skips at most 255 instructions
	accept := bpf.RetConstant{Val: headersLen}
	suffixes := map[uint32]bool{}
	for _, c := range conns {
		a := c.Own.Addr().As16()
		suffixes[uint32(a[12])<<24|uint32(a[13])<<16|uint32(a[14])<<8|uint32(a[15])] = true
	}
	if len(suffixes) > maxCompared {
		return []bpf.Instruction{accept}
	}
	filter := []bpf.Instruction{
		bpf.LoadAbsolute{Off: 12, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IPV6, SkipTrue: 2},
		bpf.LoadAbsolute{Off: ethernetHeaderLen + 16, Size: 4},
		bpf.Jump{Skip: 1},
		bpf.LoadAbsolute{Off: ethernetHeaderLen + 36, Size: 4},
	}
	remaining := len(suffixes)
	for suffix := range suffixes {
		filter = append(filter, bpf.JumpIf{Cond: bpf.JumpEqual, Val: suffix, SkipTrue: uint8(remaining)})
		remaining--
	}
	return append(filter, bpf.RetConstant{}, accept)
}
