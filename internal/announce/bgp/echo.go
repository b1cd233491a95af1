package bgp

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

const (
	// echoPort is the UDP port of BFD echo packets, which a router forwards back to their sender
	// (RFC 5881, section 4).
	echoPort = 3785
	// echoInterval is how often a restarting neighbor is probed, and also the timeout of each
	// probe.
	echoInterval = time.Second
	// echoValidity is how long a returned echo counts as evidence that the neighbor is forwarding.
	echoValidity = 3 * echoInterval
	// maxEchoAddrs is the maximum number of announced addresses probed at once.
	maxEchoAddrs = 8
)

// monitorForwarding probes whether a neighbor that advertised graceful restart (RFC 4724) still
// forwards traffic after its session has dropped. BGP alone cannot distinguish a restarting router
// from a dead one.
func (sess *session) monitorForwarding(ctx context.Context) {
	var end time.Time // end of the neighbor's restart time
	var next <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-sess.dropped:
			sess.mu.Lock()
			end = time.Now().Add(sess.peer.restart)
			sess.mu.Unlock()
		case <-next:
		}
		next = nil
		if left := time.Until(end); left > 0 && !sess.currentState().Up {
			next = time.After(echoInterval)
			if sess.echo(ctx) == nil {
				sess.setExpiry(&sess.forwardingUntil, min(echoValidity, left))
			}
		}
	}
}

// echo sends the neighbor packets addressed to this host's announced VIPs, which the neighbor
// should route back like client traffic (RFC 9747). It returns nil as soon as one of them comes
// back.
func (sess *session) echo(ctx context.Context) error {
	sess.mu.Lock()
	from := sess.local
	sess.mu.Unlock()
	to := slices.SortedFunc(maps.Keys(sess.speaker.desiredRoutes(from.Is4())), netip.Addr.Compare)
	if len(to) == 0 {
		return errors.New("no route is announced")
	}
	link, mac, err := lookupNeighbor(sess.neighbor)
	if err != nil {
		return err
	}
	protocol := unix.ETH_P_IP
	filter := echoFilter(9, 22)
	if from.Is6() {
		protocol = unix.ETH_P_IPV6
		filter = echoFilter(6, 42)
	}
	c, err := packet.Listen(&net.Interface{Index: link}, packet.Datagram, protocol, &packet.Config{Filter: filter})
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()
	if err := c.SetDeadline(time.Now().Add(echoInterval)); err != nil {
		return err
	}
	token := []byte(rand.Text())
	for _, a := range to[:min(len(to), maxEchoAddrs)] {
		if _, err := c.WriteTo(echoPacket(from, a, token), &packet.Addr{HardwareAddr: mac}); err != nil {
			return err
		}
	}
	for b := make([]byte, 256); ; {
		size, _, err := c.ReadFrom(b)
		if err != nil || bytes.HasSuffix(b[:size], token) {
			return err
		}
	}
}

// lookupNeighbor returns the index of the interface that leads to a neighbor, and the neighbor's
// MAC address on that link.
func lookupNeighbor(neighbor netip.Addr) (link int, mac net.HardwareAddr, err error) {
	routes, err := netlink.RouteGet(neighbor.AsSlice())
	if err != nil {
		return 0, nil, fmt.Errorf("find the neighbour's interface: %w", err)
	}
	for _, r := range routes {
		if r.Type != unix.RTN_UNICAST {
			continue // skip a local route: an echo to this host itself would always come back
		}
		err := rtnetlink.With(func(c *rtnetlink.Conn) (err error) {
			mac, err = c.NeighbourMAC(r.LinkIndex, neighbor)
			return err
		})
		if err != nil {
			return 0, nil, fmt.Errorf("find the neighbour's MAC address: %w", err)
		}
		if len(mac) > 0 {
			return r.LinkIndex, mac, nil
		}
	}
	return 0, nil, errors.New("the neighbour is not directly connected")
}

// echoFilter returns a socket filter that accepts UDP packets for echoPort. The arguments are the
// offsets of the protocol and destination port fields, assuming an IP header without options.
func echoFilter(protocol, port uint32) []bpf.RawInstruction {
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: protocol, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 3},
		bpf.LoadAbsolute{Off: port, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: echoPort, SkipTrue: 1},
		bpf.RetConstant{Val: 1 << 16},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		panic(err) // unreachable, since the instructions are fixed
	}
	return program
}

// echoPacket builds an IP packet with a UDP datagram for echoPort.
func echoPacket(from, to netip.Addr, payload []byte) []byte {
	be := binary.BigEndian
	size := 8 + len(payload)
	datagram := be.AppendUint16(nil, echoPort)     // source port
	datagram = be.AppendUint16(datagram, echoPort) // destination port
	datagram = be.AppendUint16(datagram, uint16(size))
	datagram = be.AppendUint16(datagram, 0) // checksum, set below
	addrs := slices.Concat(from.AsSlice(), to.AsSlice())
	datagram = append(datagram, payload...)
	// A computed checksum of zero is sent as all ones, because zero means "no checksum" (RFC 768),
	// which IPv6 does not allow (RFC 8200, section 8.1).
	sum := checksum.Sum(unix.IPPROTO_UDP + size).Add(addrs).Add(datagram).Checksum()
	be.PutUint16(datagram[6:], cmp.Or(sum, 0xffff))
	if from.Is6() {
		// Version and traffic class, payload length, next header, hop limit.
		head := []byte{0x6c, 0, 0, 0, 0, byte(size), unix.IPPROTO_UDP, 255}
		return slices.Concat(head, addrs, datagram)
	}
	// 0x40 is the don't-fragment flag.
	head := []byte{0x45, 48 << 2, 0, byte(20 + size), 0, 0, 0x40, 0, 255, unix.IPPROTO_UDP, 0, 0}
	head = append(head, addrs...)
	be.PutUint16(head[10:], checksum.Sum(0).Add(head).Checksum())
	return append(head, datagram...)
}
