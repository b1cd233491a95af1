package lanwatch

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/kernel"
)

// pingGap is the time between the requests to two neighbours. The first reply ends the ping, so a
// working LAN sees few requests. Switches with ARP inspection limit their rate.
const pingGap = 2 * time.Millisecond

// Offsets in an Ethernet frame with an ARP packet or a Neighbor Advertisement.
const (
	arpOperationOffset = 14 + 7 // the low byte
	arpTargetMACOffset = 14 + 18
	arpTargetIPOffset  = 14 + 24
	nextHeaderOffset   = 14 + 6
	icmpTypeOffset     = 14 + 40
	naFlagsOffset      = 14 + 44
)

const (
	arpReply              = 2
	neighborAdvertisement = 136
	naSolicited           = 0x40
)

var errReplied = errors.New("a neighbour has replied")

// A neighbourPing tests whether frames pass both to and from a LAN. Unlike a probe for an address
// conflict, it accepts only replies to this host's own requests: a host that cannot send still
// receives announcements, and the requests and replies of other hosts.
type neighbourPing struct {
	link    string
	targets []vipctl.Neighbour
	// source is the sender of Neighbor Solicitations. If it is zero, a link-local address is derived
	// from the MAC address. The unspecified address would not do, because the reply then goes to all
	// nodes and does not say who asked (RFC 4861, section 7.2.4).
	source netip.Addr
}

// Ping sends a request to one target after another, and calls onReply as soon as one replies. It
// may call onReply once for each address family.
func (k lanKernelAdapter) Ping(ctx context.Context, ping neighbourPing, onReply func()) error {
	link, err := k.kernel.Link(ping.link)
	if err != nil || !link.HasNeighbours() {
		return err
	}
	byProtocol := map[int][]vipctl.Neighbour{}
	for _, n := range ping.targets {
		protocol := unix.ETH_P_IPV6
		if n.Addr.Is4() {
			protocol = unix.ETH_P_ARP
		}
		byProtocol[protocol] = append(byProtocol[protocol], n)
	}
	var families errgroup.Group
	for protocol, targets := range byProtocol {
		family := ping
		family.targets = targets
		families.Go(func() error {
			conn, err := k.kernel.Listen(link, protocol, replyFilter(protocol))
			if err != nil {
				return err
			}
			defer conn.Close() // takes milliseconds, so onReply comes first
			if err := family.run(ctx, conn, link.MAC); !errors.Is(err, errReplied) {
				return err
			}
			onReply()
			return nil
		})
	}
	return families.Wait()
}

// run pings targets of one address family from the given MAC address. It returns errReplied if one
// of them replies.
func (p neighbourPing) run(ctx context.Context, conn kernel.PacketSocket, mac net.HardwareAddr) error {
	for i, target := range p.targets {
		request, err := p.request(target, mac)
		if err != nil {
			return err
		}
		if err := conn.Send([][]byte{request}); err != nil {
			return err
		}
		wait := pingGap
		if i == len(p.targets)-1 {
			wait = hello.ReplyTimeout
		}
		if err := conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
			return err
		}
		err = conn.Receive(ctx, func(_ time.Time, frame []byte) error {
			if p.isReply(frame, mac) {
				return errReplied
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (p neighbourPing) request(target vipctl.Neighbour, mac net.HardwareAddr) ([]byte, error) {
	if target.Addr.Is4() {
		return vipctl.ProbeARP(target.Addr, mac)
	}
	source := p.source
	if !source.IsValid() { // RFC 4291, appendix A
		source = netip.AddrFrom16([16]byte{
			0xfe, 0x80,
			8: mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5],
		})
	}
	return vipctl.UnicastNS(source, mac, target)
}

// isReply reports whether a frame that has passed replyFilter is a target's reply to a request from
// the given MAC address.
func (p neighbourPing) isReply(frame []byte, mac net.HardwareAddr) bool {
	sender, _, ok := vipctl.ParseConflict(frame) // also checks the length
	if !ok || !slices.ContainsFunc(p.targets, func(n vipctl.Neighbour) bool { return n.Addr == sender }) {
		return false
	}
	if sender.Is6() {
		return bytes.HasPrefix(frame, mac) && frame[naFlagsOffset]&naSolicited != 0
	}
	repliesToProbe := [4]byte(frame[arpTargetIPOffset:]) == [4]byte{}
	return repliesToProbe && bytes.HasPrefix(frame[arpTargetMACOffset:], mac)
}

// replyFilter returns a socket filter that accepts only ARP replies or Neighbor Advertisements.
// Tagged frames belong to another VLAN on the same link.
func replyFilter(protocol int) (filter []bpf.Instruction) {
	require := func(load bpf.Instruction, value uint32) {
		filter = append(filter, load, bpf.JumpIf{Cond: bpf.JumpEqual, Val: value, SkipTrue: 1}, bpf.RetConstant{})
	}
	require(bpf.LoadExtension{Num: bpf.ExtVLANTagPresent}, 0)
	if protocol == unix.ETH_P_ARP {
		require(bpf.LoadAbsolute{Off: arpOperationOffset, Size: 1}, arpReply)
	} else {
		require(bpf.LoadAbsolute{Off: nextHeaderOffset, Size: 1}, unix.IPPROTO_ICMPV6)
		require(bpf.LoadAbsolute{Off: icmpTypeOffset, Size: 1}, neighborAdvertisement)
	}
	return append(filter, bpf.RetConstant{Val: 2048})
}
