package bgp

import (
	"bytes"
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
)

const (
	// echoPort is where routers expect packets that they send back to where these came from (RFC 5881, section 4).
	echoPort = 3785
	// echoEvery is how often a neighbour that restarts is looked at, and how long it has for an answer.
	echoInterval = time.Second
	// echoLost is for how long an answer counts.
	echoValidity = 3 * echoInterval
	// perEcho is how many of this host's addresses are tried at once.
	maxEchoAddrs = 8
)

// outlive looks whether a neighbour goes on forwarding that has lost its session, and said before that it would (RFC 4724). A dead one
// looks the same to BGP.
func (n *session) monitorForwarding(ctx context.Context) {
	var end time.Time // of the neighbour's restart
	var next <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.dropped:
			n.mu.Lock()
			end = time.Now().Add(n.peer.restart)
			n.mu.Unlock()
		case <-next:
		}
		next = nil
		if left := time.Until(end); left > 0 && !n.currentState().Up {
			next = time.After(echoInterval)
			if n.echo(ctx) == nil {
				n.setExpiry(&n.forwardingUntil, min(echoValidity, left))
			}
		}
	}
}

// echo sends the neighbour packets for addresses that this host has announced, as a host beyond it would (RFC 9747). It returns nil when
// one has come back.
func (n *session) echo(ctx context.Context) error {
	n.mu.Lock()
	from := n.local
	n.mu.Unlock()
	to := slices.SortedFunc(maps.Keys(n.speaker.desiredRoutes(from.Is4())), netip.Addr.Compare)
	if len(to) == 0 {
		return errors.New("nothing is announced")
	}
	link, mac, err := lookupNeighbor(n.neighbor)
	if err != nil {
		return err
	}
	protocol, filter := unix.ETH_P_IP, echoFilter(9, 22)
	if from.Is6() {
		protocol, filter = unix.ETH_P_IPV6, echoFilter(6, 42)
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

// hardware returns the device that a neighbour is at, and its hardware address there.
func lookupNeighbor(neighbor netip.Addr) (link int, mac net.HardwareAddr, err error) {
	routes, err := netlink.RouteGet(neighbor.AsSlice())
	if err != nil {
		return 0, nil, fmt.Errorf("find the device that it is at: %w", err)
	}
	for _, r := range routes {
		if r.Type != unix.RTN_UNICAST {
			continue // it is this host itself, and what is sent there always comes back
		}
		known, err := netlink.NeighList(r.LinkIndex, netlink.FAMILY_ALL)
		if err != nil {
			return 0, nil, fmt.Errorf("list neighbours: %w", err)
		}
		for _, k := range known {
			if k.IP.Equal(neighbor.AsSlice()) && len(k.HardwareAddr) > 0 {
				return r.LinkIndex, k.HardwareAddr, nil
			}
		}
	}
	return 0, nil, errors.New("it is not on a link of this host")
}

// echoFilter lets UDP for echoPort through. The offsets are those of the protocol and of the port behind a header without options.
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
		panic(err) // the program is always the same
	}
	return program
}

// echoPacket returns an IP packet with a UDP datagram.
func echoPacket(from, to netip.Addr, payload []byte) []byte {
	be := binary.BigEndian
	size := 8 + len(payload)
	datagram := be.AppendUint16(be.AppendUint16(be.AppendUint16(be.AppendUint16(nil, echoPort), echoPort), uint16(size)), 0)
	addrs := slices.Concat(from.AsSlice(), to.AsSlice())
	datagram = append(datagram, payload...)
	be.PutUint16(datagram[6:], checksum.Sum(unix.IPPROTO_UDP+size).Add(addrs).Add(datagram).Checksum())
	if from.Is6() {
		head := []byte{0x6c, 0, 0, 0, 0, byte(size), unix.IPPROTO_UDP, 255} // version and traffic class, size, next header, hop limit
		return slices.Concat(head, addrs, datagram)
	}
	head := []byte{0x45, 48 << 2, 0, byte(20 + size), 0, 0, 0x40, 0, 255, unix.IPPROTO_UDP, 0, 0} // not to be cut into fragments
	head = append(head, addrs...)
	be.PutUint16(head[10:], checksum.Sum(0).Add(head).Checksum())
	return append(head, datagram...)
}
