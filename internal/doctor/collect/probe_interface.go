package collect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// An interfaceProbe is the part of a Probe that runs on one network interface.
type interfaceProbe struct {
	Probe
	iface doctor.Interface
	mac   net.HardwareAddr
	out   *recorder
	start time.Time
	// By default, Linux answers ARP for a virtual MAC interface's VIPs on all its other interfaces too, with
	// their own MAC addresses. A standby has no VIP to try, so it queries ownAddr, an address of the host.
	// ownAddr is zero without a virtual MAC address.
	ownAddr netip.Addr
}

// skipf records that a check could not be run on this interface, with a formatted reason.
func (p *interfaceProbe) skipf(id finding.ID, format string, args ...any) {
	p.out.addSkipped(id, p.iface.Name, fmt.Sprintf(format, args...))
}

// run sends the test packets and listens for those of other nodes until ctx is done.
func (p *interfaceProbe) run(ctx context.Context) {
	conns, err := p.listen()
	defer func() {
		for _, c := range conns {
			_ = c.Close() // a close error cannot affect the results
		}
	}()
	if err != nil {
		p.skipf(finding.LAN, "%v", err)
		return
	}
	neighbors := p.addTestNeighbors()
	defer p.collectTestNeighbors(neighbors)
	var readers sync.WaitGroup
	defer readers.Wait()
	for _, c := range conns {
		readers.Go(func() { p.readFrames(ctx, c) })
	}
	p.sendRounds(ctx, conns[0])
}

// listen opens a packet socket for each frame type that the probe receives. The first socket is
// also used for sending. The caller must close the returned sockets even if there is an error.
func (p *interfaceProbe) listen() (conns []kernel.PacketSocket, err error) {
	d := kernel.LinkInfo{Index: p.iface.Index, MTU: p.iface.MTU, Name: p.iface.Name, MAC: p.mac}
	for _, l := range []struct {
		protocol int
		filter   []bpf.Instruction
	}{
		{doctor.EtherType, nil},
		{unix.ETH_P_ARP, nil},
		{unix.ETH_P_IP, multicastFilter4},
		{unix.ETH_P_IPV6, multicastFilter6},
	} {
		conn, err := kernel.Listen(d, l.protocol, l.filter)
		if err != nil {
			return conns, err
		}
		conns = append(conns, conn)
		if l.protocol == unix.ETH_P_IPV6 {
			// Replies about IPv6 addresses are sent to the all-nodes group, which an interface with
			// IPv6 disabled has not joined.
			if err := conn.JoinGroup(vipctl.AllNodesMAC()); err != nil {
				return conns, fmt.Errorf("join the all-nodes multicast group: %w", err)
			}
		}
	}
	return conns, nil
}

// multicastFilter4 is a socket filter that accepts packets addressed to 224.0.0.18.
var multicastFilter4 = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 14 + 16, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0xe0000012, SkipFalse: 1},
	bpf.RetConstant{Val: 2048},
	bpf.RetConstant{Val: 0},
}

// multicastFilter6 is a socket filter that accepts packets addressed to link-local multicast groups
// such as ff02::12, and ICMPv6, which carries Neighbor Advertisements.
var multicastFilter6 = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 14 + 24, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0xff020000, SkipTrue: 2},
	bpf.LoadAbsolute{Off: 14 + 6, Size: 1},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_ICMPV6, SkipTrue: 1},
	bpf.RetConstant{Val: 2048},
	bpf.RetConstant{Val: 0},
}

// readFrames handles incoming frames until ctx is done.
func (p *interfaceProbe) readFrames(ctx context.Context, conn kernel.PacketSocket) {
	err := conn.Receive(ctx, func(_ time.Time, frame []byte) error {
		p.handleFrame(frame)
		return nil
	})
	if err != nil {
		p.skipf(finding.LAN, "failed to receive frames: %v", err)
	}
}

func (p *interfaceProbe) handleFrame(frame []byte) {
	if t, ok := doctor.ParseFrame(frame); ok {
		if t.Nonce == p.Request.Nonce && t.From != p.Self {
			p.out.countPacket(p.iface.Name, t)
		}
		return
	}
	addr, mac, ok := vipctl.ParseConflict(frame)
	if ok && mac.String() != p.mac.String() && slices.Contains(p.iface.VIPs, addr.String()) {
		p.out.addClaim(p.iface.Name, addr, mac)
	}
	if ok && mac.String() != p.mac.String() && addr == p.ownAddr {
		p.out.addResponder(p.iface.Name, mac)
	}
}

func (p *interfaceProbe) newTag(k doctor.Kind) doctor.Tag {
	return doctor.Tag{Kind: k, Nonce: p.Request.Nonce, From: p.Self, Index: uint32(p.iface.Index)}
}

const queryRounds = 2 // number of rounds in which the VIPs are queried

// sendRounds sends all test packets once per round, and then blocks until ctx is done.
func (p *interfaceProbe) sendRounds(ctx context.Context, conn kernel.PacketSocket) {
	frames := p.buildFrames()
	tests := p.openMulticastTests()
	defer func() {
		for _, m := range tests {
			_ = m.conn.Close()
		}
	}()
	for i := range Rounds {
		if !syncx.Sleep(ctx, time.Until(p.start.Add(RoundStart(p.Request.Duration, i)))) {
			return
		}
		for _, f := range frames {
			p.sendFrame(conn, f)
		}
		for _, m := range tests {
			// Do not block for long on a full queue.
			_ = m.conn.SetDeadline(time.Now().Add(time.Second))
			if _, err := m.conn.WriteTo(p.newTag(m.kind).Payload(), m.to); err != nil {
				p.skipf(m.checkID, "failed to send: %v", err)
			}
		}
		if i < queryRounds {
			p.queryVIPs(ctx, conn)
		}
	}
	<-ctx.Done()
}

func (p *interfaceProbe) sendFrame(conn kernel.PacketSocket, frame []byte) {
	err := conn.Send([][]byte{frame})
	// ENOBUFS means that a queue is full or that the fence dropped the frame.
	if err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, os.ErrDeadlineExceeded) {
		p.skipf(finding.LAN, "failed to send a frame: %v", err)
	}
}

// buildFrames returns the Ethernet frames of one round: the test frames, and the announcements of
// this node's test addresses.
func (p *interfaceProbe) buildFrames() (out [][]byte) {
	out = append(out, p.newTag(doctor.Broadcast).Frame(p.mac, 60),
		p.newTag(doctor.FullSize).Frame(p.mac, 14+p.iface.MTU))
	if p.iface.VMAC {
		out = append(out, p.newTag(doctor.Forged).Frame(doctor.ForgedMAC(p.Self), 60))
	}
	if p.ownAddr.IsValid() {
		query, _ := vipctl.ProbeARP(p.ownAddr, p.mac) // fails only for another family or link type
		out = append(out, query)
	}
	index := p.selfIndex()
	if index < 0 {
		return out
	}
	v4, v6 := doctor.TestAddresses(p.Request.Nonce, index)
	add := func(f []byte, err error) {
		if err != nil {
			p.skipf(finding.GARP, "%v", err)
			return
		}
		out = append(out, f)
	}
	if p.hasVIP(netip.Addr.Is4) {
		add(vipctl.GratuitousARP(v4, p.mac, vipctl.ARPRequest))
		add(vipctl.GratuitousARP(v4, p.mac, vipctl.ARPReply))
	}
	if p.hasVIP(netip.Addr.Is6) {
		add(vipctl.UnsolicitedNAFrom(doctor.TestSource(v6), v6, p.mac))
	}
	return out
}

func (p *interfaceProbe) hasVIP(family func(netip.Addr) bool) bool {
	return slices.ContainsFunc(p.iface.VIPs, func(text string) bool {
		a, err := netip.ParseAddr(text)
		return err == nil && family(a)
	})
}

const (
	maxQueriedVIPs        = 256 // maximum number of VIPs queried per interface
	queriesPerMillisecond = 4   // limits the rate of queries
)

// queryVIPs sends an ARP probe or Neighbor Solicitation for each VIP to find out which hosts hold
// it. The queries do not change any host's neighbour table.
func (p *interfaceProbe) queryVIPs(ctx context.Context, conn kernel.PacketSocket) {
	for i, text := range p.iface.VIPs {
		if i == maxQueriedVIPs {
			p.skipf(finding.DuplicateAddress, "only the first %d addresses were probed", maxQueriedVIPs)
			return
		}
		addr, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		buildQuery := vipctl.ProbeARP
		if addr.Is6() {
			buildQuery = vipctl.NeighborSolicitation
		}
		frame, err := buildQuery(addr, p.mac)
		if err != nil {
			p.skipf(finding.DuplicateAddress, "%v", err)
			continue
		}
		p.sendFrame(conn, frame)
		if i%queriesPerMillisecond == queriesPerMillisecond-1 && !syncx.Sleep(ctx, time.Millisecond) {
			return
		}
	}
}
