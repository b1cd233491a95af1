package lan

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

const (
	// Probes are sent in bursts of probeChunk, probeChunkInterval apart, which limits them to 5,000
	// per second.
	probeChunk         = 64
	probeChunkInterval = probeChunk * time.Second / 5000
)

// errAddressInUse is returned by a probe that found a conflict. It cancels the probe of the other
// address family.
var errAddressInUse = errors.New("an address is in use")

// Probe checks whether another host on the interface's LAN uses one of addrs. It sends ARP probes
// or Neighbor Solicitations, which do not change any neighbor's cache. Each round probes all
// addresses. count is the number of rounds (at least one), gap is the time to listen between
// rounds, and wait is the time to listen after the last.
//
// Probe returns the first address claimed by a MAC address that does not belong to this host. On an
// interface without an Ethernet address it sends nothing and reports no conflict.
//
// If the fence blocks an address, its probe is dropped on egress. Probe then returns an error
// rather than reporting the address as free.
func (lans LANs) Probe(ctx context.Context, link string, addrs []netip.Addr, count int, gap, wait time.Duration) (
	addr netip.Addr, mac net.HardwareAddr, found bool, err error) {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return addr, nil, false, fmt.Errorf("probe %s: %w", describeAddrs(addrs), err)
	}
	if !l.HasNeighbours() {
		return addr, nil, false, nil
	}
	probes := probesByFamily(addrs)
	g, groupCtx := errgroup.WithContext(ctx)
	for i := range probes {
		p := &probes[i]
		p.lans = lans
		p.own = ownMACs{kernel: lans.kernel}
		p.link = l
		p.count = max(count, 1)
		p.gap = gap
		p.wait = wait
		g.Go(func() error { return p.run(groupCtx) })
	}
	err = g.Wait()
	for _, p := range probes {
		if p.mac != nil {
			return p.conflict, p.mac, true, nil
		}
	}
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return addr, nil, false, fmt.Errorf("probe %s on %s: %w", describeAddrs(addrs), link, err)
	}
	return addr, nil, false, nil
}

// A probe checks the addresses of one address family for conflicts.
type probe struct {
	lans      LANs
	own       ownMACs
	link      kernel.LinkInfo
	addrs     []netip.Addr // without zones
	count     int
	gap, wait time.Duration

	conflict netip.Addr
	mac      net.HardwareAddr // MAC address of the conflicting host, or nil
}

func probesByFamily(addrs []netip.Addr) []probe {
	var v4, v6 probe
	for _, a := range addrs {
		if a.Is4() {
			v4.addrs = append(v4.addrs, a)
		} else {
			v6.addrs = append(v6.addrs, a.WithZone(""))
		}
	}
	return slices.DeleteFunc([]probe{v4, v6}, func(p probe) bool { return len(p.addrs) == 0 })
}

// run sends probes until another host replies or all rounds are done. It returns errAddressInUse if
// a host replies.
func (p *probe) run(ctx context.Context) error {
	frames, err := p.buildFrames()
	if err != nil {
		return err
	}
	conn, err := p.listen()
	if err != nil {
		return err
	}
	defer conn.Close()
	for i := range p.count {
		timeout := p.gap
		if i == p.count-1 {
			timeout = p.wait
		}
		for chunk := range slices.Chunk(frames, probeChunk) {
			if err := conn.Send(chunk); err != nil {
				return err
			}
			if len(frames) > probeChunk {
				if err := p.waitForClaim(ctx, conn, probeChunkInterval); err != nil {
					return err
				}
			}
		}
		if err := p.waitForClaim(ctx, conn, timeout); err != nil {
			return err
		}
	}
	return nil
}

func (p *probe) buildFrames() ([][]byte, error) {
	build := vipctl.NeighborSolicitation
	if p.addrs[0].Is4() {
		build = vipctl.ProbeARP
	}
	out := make([][]byte, 0, len(p.addrs))
	for _, a := range p.addrs {
		q, err := build(a, p.link.MAC)
		if err != nil {
			return nil, err
		}
		out = append(out, q)
	}
	return out, nil
}

// listen opens a socket that receives the ARP packets or Neighbor Advertisements in which a host
// claims one of the probed addresses.
func (p *probe) listen() (kernel.PacketSocket, error) {
	conn, err := p.lans.listenClaims(p.link, p.addrs)
	if err != nil || p.addrs[0].Is4() {
		return conn, err
	}
	// The reply goes to the all-nodes group, which an interface with IPv6 disabled has not joined.
	if err := conn.JoinGroup(vipctl.AllNodesMAC()); err != nil {
		return kernel.PacketSocket{},
			errors.Join(fmt.Errorf("join the all-nodes multicast group: %w", err), conn.Close())
	}
	return conn, nil
}

// listenClaims opens a socket that receives only the ARP packets or Neighbor Advertisements that
// claim one of addrs. The addresses must all be of one family.
func (lans LANs) listenClaims(l kernel.LinkInfo, addrs []netip.Addr) (kernel.PacketSocket, error) {
	protocol := unix.ETH_P_IPV6
	if addrs[0].Is4() {
		protocol = unix.ETH_P_ARP
	}
	conn, err := lans.kernel.Listen(l, protocol, claimFilter(addrs, maxFilteredAddrs))
	if errors.Is(err, unix.ENOMEM) {
		return lans.kernel.Listen(l, protocol, claimFilter(addrs, 0))
	}
	return conn, err
}

// Offsets, from the start of the frame, of the last four bytes of the claimed address.
const (
	arpSenderOffset = 14 + 8 + 6       // ARP sender address
	naTargetOffset  = 14 + 40 + 8 + 12 // Neighbor Advertisement target address
)

// maxFilteredAddrs is the number of addresses that fit into the kernel's limit of 4,096 filter
// instructions. Since Linux 6.7 they also fit into the socket option memory (sysctl
// net.core.optmem_max); on older kernels only about 600 do.
const maxFilteredAddrs = 2000

// claimFilter returns a socket filter that accepts ARP packets or Neighbor Advertisements that
// claim one of addrs, so that other traffic on a busy LAN does not wake the process. It compares
// only the last four bytes of an address. With more than limit addresses, it accepts the whole
// range from the lowest to the highest, and the reader must filter the rest.
func claimFilter(addrs []netip.Addr, limit int) []bpf.Instruction {
	const outgoing = 4 // PACKET_OUTGOING
	accept := bpf.RetConstant{Val: 2048}
	drop := bpf.RetConstant{Val: 0}
	prog := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: outgoing, SkipFalse: 1}, drop,
	}
	// Tagged frames belong to another VLAN on the same link.
	prog = append(prog, dropUnless(0, bpf.LoadExtension{Num: bpf.ExtVLANTagPresent})...)
	offset := uint32(arpSenderOffset)
	if addrs[0].Is6() {
		offset = naTargetOffset
		prog = append(prog, dropUnless(unix.IPPROTO_ICMPV6, bpf.LoadAbsolute{Off: 14 + 6, Size: 1})...) // next header
		prog = append(prog, dropUnless(136, bpf.LoadAbsolute{Off: 14 + 40, Size: 1})...)                // ICMPv6 type
	}
	prog = append(prog, bpf.LoadAbsolute{Off: offset, Size: 4})
	last := make([]uint32, 0, len(addrs))
	for _, a := range addrs {
		b := a.AsSlice()
		last = append(last, binary.BigEndian.Uint32(b[len(b)-4:]))
	}
	if len(last) > limit {
		return append(prog,
			bpf.JumpIf{Cond: bpf.JumpLessThan, Val: slices.Min(last), SkipTrue: 2},
			bpf.JumpIf{Cond: bpf.JumpGreaterThan, Val: slices.Max(last), SkipTrue: 1},
			accept, drop)
	}
	for _, v := range last {
		prog = append(prog, bpf.JumpIf{Cond: bpf.JumpEqual, Val: v, SkipFalse: 1}, accept)
	}
	return append(prog, drop)
}

// waitForClaim waits up to timeout for another host to claim one of the probed addresses. It
// returns errAddressInUse if one does.
func (p *probe) waitForClaim(ctx context.Context, conn kernel.PacketSocket, timeout time.Duration) error {
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("set read deadline: %w", err)
	}
	err := conn.Receive(ctx, func(_ time.Time, frame []byte) error {
		claimed, mac, ok := vipctl.ParseConflict(frame)
		if !ok || !slices.Contains(p.addrs, claimed) {
			return nil
		}
		own, err := p.own.contains(mac)
		if err == nil && !own {
			p.conflict = claimed
			p.mac = mac
			err = errAddressInUse
		}
		return err
	})
	return cmp.Or(err, ctx.Err())
}
