package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	probeInterval = 50 * time.Millisecond
	maxReplyAge   = 2 * time.Second // an older reply does not identify the current owner
)

// A probe sends ARP requests for a VIP from a lab host, which is not emulated. It replaces
// lab.Probe, which misattributes replies that are more than 32 requests late, as those of a starved
// emulated machine can be. Each request has a unique source MAC address, which the reply echoes.
// The trace is evaluated with the lab's functions.
type probe struct {
	names map[lab.MAC]string
	conn  *packet.Conn
	done  chan struct{}
	tasks sync.WaitGroup

	mu    sync.Mutex
	trace lab.Trace
	// announcements holds when each machine sent a gratuitous ARP for the VIP.
	announcements map[string][]lab.Instant
	err           error // first I/O error; if set, missing replies prove nothing
}

// startProbe starts probing from h. names maps MAC addresses to machine names.
func startProbe(h *lab.Host, target netip.Addr, names map[lab.MAC]string) (*probe, error) {
	p := &probe{
		names:         names,
		done:          make(chan struct{}),
		announcements: map[string][]lab.Instant{},
		trace:         lab.Trace{Observer: h.Name, Target: target, Period: probeInterval},
	}
	err := h.Do(func() error {
		eth0, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		p.conn, err = packet.Listen(eth0, packet.Raw, unix.ETH_P_ARP, nil)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open the probe's socket: %w", err)
	}
	p.tasks.Go(p.sendLoop)
	p.tasks.Go(p.receiveLoop)
	return p, nil
}

func (p *probe) close() {
	close(p.done)
	_ = p.conn.Close() // stops receiveLoop
	p.tasks.Wait()
}

// fail records the first error, unless the probe was closed.
func (p *probe) fail(err error) {
	select {
	case <-p.done:
		return
	default:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = fmt.Errorf("the probe for %s: %w", p.trace.Target, err)
	}
}

func (p *probe) sendLoop() {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for n := 0; ; n++ {
		frame, err := buildRequest(n, p.trace.Target)
		if err != nil {
			p.fail(err)
			return
		}
		p.mu.Lock()
		p.trace.Requests = append(p.trace.Requests, lab.Now())
		p.mu.Unlock()
		if _, err := p.conn.WriteTo(frame, &packet.Addr{HardwareAddr: ethernet.Broadcast}); err != nil {
			p.fail(fmt.Errorf("send an ARP request: %w", err))
			return
		}
		select {
		case <-p.done:
			return
		case <-tick.C:
		}
	}
}

func (p *probe) receiveLoop() {
	buf := make([]byte, 256)
	for {
		n, _, err := p.conn.ReadFrom(buf)
		if err != nil {
			p.fail(fmt.Errorf("receive ARP replies: %w", err))
			return
		}
		at := lab.Now()
		if mac, ok := parseAnnouncement(buf[:n], p.trace.Target); ok {
			p.mu.Lock()
			p.announcements[p.name(mac)] = append(p.announcements[p.name(mac)], at)
			p.mu.Unlock()
		}
		mac, seq, ok := parseReply(buf[:n], p.trace.Target)
		if !ok {
			continue
		}
		p.mu.Lock()
		if seq < len(p.trace.Requests) {
			p.trace.Replies = append(p.trace.Replies, lab.Reply{
				MAC:  mac,
				Host: p.name(mac),
				At:   at,
				Seq:  seq,
				Sent: p.trace.Requests[seq],
			})
		}
		p.mu.Unlock()
	}
}

func (p *probe) name(mac lab.MAC) string {
	if n, ok := p.names[mac]; ok {
		return n
	}
	return mac.String()
}

// requestMAC returns the source MAC address of request n. It is a locally administered address.
func requestMAC(n int) net.HardwareAddr {
	return binary.BigEndian.AppendUint32([]byte{0x02, 0xf0}, uint32(n))
}

// buildRequest builds request n as an ARP probe (RFC 5227, section 2.1.1), which does not update
// any host's ARP cache.
func buildRequest(n int, target netip.Addr) ([]byte, error) {
	from := requestMAC(n)
	request, err := arp.NewPacket(arp.OperationRequest, from, netip.IPv4Unspecified(), make(net.HardwareAddr, 6), target)
	if err != nil {
		return nil, fmt.Errorf("build an ARP request: %w", err)
	}
	body, err := request.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("encode an ARP request: %w", err)
	}
	return (&ethernet.Frame{
		Destination: ethernet.Broadcast,
		Source:      from,
		EtherType:   ethernet.EtherTypeARP,
		Payload:     body,
	}).MarshalBinary()
}

// parseClaim returns the ARP packet in a frame, if its sender claims the address target.
func parseClaim(frame []byte, target netip.Addr) (a arp.Packet, ok bool) {
	var f ethernet.Frame
	ok = f.UnmarshalBinary(frame) == nil && a.UnmarshalBinary(f.Payload) == nil && a.SenderIP == target
	return a, ok
}

// parseAnnouncement returns the sender of a gratuitous ARP for target. ok is false for any other frame.
func parseAnnouncement(frame []byte, target netip.Addr) (mac lab.MAC, ok bool) {
	a, ok := parseClaim(frame, target)
	copy(mac[:], a.SenderHardwareAddr)
	return mac, ok && a.TargetIP == target
}

// parseReply returns the sender of an ARP reply for target, and the number of the request that it
// answers. ok is false for any other frame.
func parseReply(frame []byte, target netip.Addr) (mac lab.MAC, seq int, ok bool) {
	a, ok := parseClaim(frame, target)
	if !ok || a.Operation != arp.OperationReply {
		return mac, 0, false
	}
	to := a.TargetHardwareAddr
	if len(to) != len(mac) || to[0] != 0x02 || to[1] != 0xf0 {
		return mac, 0, false
	}
	copy(mac[:], a.SenderHardwareAddr)
	return mac, int(binary.BigEndian.Uint32(to[2:])), true
}

// owner returns the name of the host that replied last, or "" if there is no recent reply.
func (p *probe) owner() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.trace.Replies); n > 0 && lab.Now().Sub(p.trace.Replies[n-1].At) < maxReplyAge {
		return p.trace.Replies[n-1].Host
	}
	return ""
}

// A verdict summarizes the probe's observations over a period.
type verdict struct {
	Owners    []string      `json:"owners"` // in the order in which they answered
	Outage    time.Duration `json:"outage_ns"`
	TwoOwners time.Duration `json:"two_owners_ns"`
}

// evaluate summarizes the observations in [from, to].
func (p *probe) evaluate(from, to lab.Instant) (verdict, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.trace.Between(from, to)
	v := verdict{
		Owners:    lab.Owners(t.Replies, from, to),
		Outage:    lab.Outage(t.Replies, from, to).Length(),
		TwoOwners: lab.TotalLength(lab.Overlaps([]lab.Trace{t})),
	}
	if len(t.Requests) == 0 {
		return v, errors.Join(p.err, errors.New("the probe sent no requests in the evaluated period"))
	}
	return v, p.err
}
