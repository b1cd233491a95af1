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
	// probeChunk is how many questions are sent at once, and probePause the time before the next ones: 5,000 in a
	// second.
	probeChunk         = 64
	probeChunkInterval = probeChunk * time.Second / 5000
)

// errTaken ends the questions of the other family when one of these was answered.
var errAddressInUse = errors.New("an address is taken")

// Probe asks whether another host on the device's LAN has one of the addresses, by ARP probe or Neighbor Solicitation.
// That changes nobody's cache. It asks for all of them together, count times but at least once. It listens for gap
// after each round, and for wait after the last one. It returns the first address that is claimed by a hardware address
// which does not belong to this host. If the device has no Ethernet addresses, nobody can be asked, and nobody is
// found.
//
// If the fence has shut an address, a question about it is dropped on its way out. That is an error, and not silence.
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
		p.lans, p.own, p.link, p.count, p.gap, p.wait = lans, ownMACs{kernel: lans.kernel}, l, max(count, 1), gap, wait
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

// A probe asks for addresses of one family.
type probe struct {
	lans      LANs
	own       ownMACs
	link      kernel.LinkInfo
	addrs     []netip.Addr // without zone
	count     int
	gap, wait time.Duration

	conflict netip.Addr
	mac      net.HardwareAddr // nil if nobody has answered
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

// run asks until somebody answers or the time is over. If somebody answers, it returns errTaken.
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

// listen opens a socket that receives claims to these addresses.
func (p *probe) listen() (kernel.Frames, error) {
	conn, err := p.lans.listenClaims(p.link, p.addrs)
	if err != nil || p.addrs[0].Is4() {
		return conn, err
	}
	// The answer goes to all nodes, and a device with IPv6 off does not receive that.
	if err := conn.JoinGroup(vipctl.AllNodesMAC()); err != nil {
		return kernel.Frames{}, errors.Join(fmt.Errorf("listen to all nodes: %w", err), conn.Close())
	}
	return conn, nil
}

// listenClaims opens a socket that receives only claims to these addresses, which are of one family.
func (lans LANs) listenClaims(l kernel.LinkInfo, addrs []netip.Addr) (kernel.Frames, error) {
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

// These are the places of the last four bytes of the address in a claim, from the start of the frame.
const (
	arpSenderOffset = 14 + 8 + 6       // the sender's address of ARP
	naTargetOffset  = 14 + 40 + 8 + 12 // the target's of a Neighbor Advertisement
)

// maxFiltered is how many addresses fit the kernel's 4,096 instructions. They fit its memory for
// the options of a socket (sysctl net.core.optmem_max) from Linux 6.7 on; before that some 600 do.
const maxFilteredAddrs = 2000

// claimFilter lets claims to the addresses through, as far as their last four bytes can tell. On a busy LAN nothing
// else wakes this process. With more addresses than most, it lets through everything between the lowest and the highest
// one, and the reader does the rest.
func claimFilter(addrs []netip.Addr, limit int) []bpf.Instruction {
	const outgoing = 4 // PACKET_OUTGOING
	accept, drop := bpf.RetConstant{Val: 2048}, bpf.RetConstant{Val: 0}
	prog := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: outgoing, SkipFalse: 1}, drop,
	}
	prog = append(prog, dropUnless(0, bpf.LoadExtension{Num: bpf.ExtVLANTagPresent})...) // of another LAN on the same cable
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

// hear listens for a claim to one of the addresses by a hardware address that does not belong to this host. It returns
// errTaken if there was one.
func (p *probe) waitForClaim(ctx context.Context, conn kernel.Frames, timeout time.Duration) error {
	if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("set the time for listening: %w", err)
	}
	err := conn.Hear(ctx, func(_ time.Time, frame []byte) error {
		claimed, mac, ok := vipctl.ParseConflict(frame)
		if !ok || !slices.Contains(p.addrs, claimed) {
			return nil
		}
		own, err := p.own.contains(mac)
		if err == nil && !own {
			p.conflict, p.mac, err = claimed, mac, errAddressInUse
		}
		return err
	})
	return cmp.Or(err, ctx.Err())
}
