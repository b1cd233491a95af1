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
	askEvery = 50 * time.Millisecond
	fresh    = 2 * time.Second // an answer that is younger says who the owner is
)

// A probe asks by ARP who has an address, from a host of the lab, at the speed of the real machine.
// The lab's own probe takes an answer for one to a later question when it is more than 32 questions
// late, and an emulated machine that gets no processor may be. So each question here comes from a
// hardware address of its own, which the answer repeats; the judge is the lab's.
type probe struct {
	names map[lab.MAC]string
	conn  *packet.Conn
	done  chan struct{}
	tasks sync.WaitGroup

	mu    sync.Mutex
	trace lab.Trace
	err   error // its silence proves nothing then
}

// startProbe begins to ask from the host. names are those of the machines.
func startProbe(h *lab.Host, target netip.Addr, names map[lab.MAC]string) (*probe, error) {
	p := &probe{
		names: names,
		done:  make(chan struct{}),
		trace: lab.Trace{Observer: h.Name, Target: target, Period: askEvery},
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
	p.tasks.Go(p.ask)
	p.tasks.Go(p.listen)
	return p, nil
}

func (p *probe) close() {
	close(p.done)
	_ = p.conn.Close() // ends the reader
	p.tasks.Wait()
}

// fail keeps the first error, unless the probe was closed.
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

func (p *probe) ask() {
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for n := 0; ; n++ {
		frame, err := question(n, p.trace.Target)
		if err != nil {
			p.fail(err)
			return
		}
		p.mu.Lock()
		p.trace.Requests = append(p.trace.Requests, lab.Now())
		p.mu.Unlock()
		if _, err := p.conn.WriteTo(frame, &packet.Addr{HardwareAddr: ethernet.Broadcast}); err != nil {
			p.fail(fmt.Errorf("ask: %w", err))
			return
		}
		select {
		case <-p.done:
			return
		case <-tick.C:
		}
	}
}

func (p *probe) listen() {
	buf := make([]byte, 256)
	for {
		n, _, err := p.conn.ReadFrom(buf)
		if err != nil {
			p.fail(fmt.Errorf("listen: %w", err))
			return
		}
		at := lab.Now()
		mac, seq, ok := answer(buf[:n], p.trace.Target)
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

// asker is the hardware address from which question n comes. Its first byte says that it is
// nobody's by birth.
func asker(n int) net.HardwareAddr {
	return binary.BigEndian.AppendUint32([]byte{0x02, 0xf0}, uint32(n))
}

// question asks as somebody who has no address yet (RFC 5227, section 2.1.1), which changes
// nobody's neighbour cache.
func question(n int, target netip.Addr) ([]byte, error) {
	from := asker(n)
	ask, err := arp.NewPacket(arp.OperationRequest, from, netip.IPv4Unspecified(), make(net.HardwareAddr, 6), target)
	if err != nil {
		return nil, fmt.Errorf("build a question: %w", err)
	}
	body, err := ask.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("encode a question: %w", err)
	}
	return (&ethernet.Frame{
		Destination: ethernet.Broadcast,
		Source:      from,
		EtherType:   ethernet.EtherTypeARP,
		Payload:     body,
	}).MarshalBinary()
}

// answer returns who says to have the target, and to which question.
func answer(frame []byte, target netip.Addr) (mac lab.MAC, seq int, ok bool) {
	var f ethernet.Frame
	var a arp.Packet
	if f.UnmarshalBinary(frame) != nil || a.UnmarshalBinary(f.Payload) != nil || a.Operation != arp.OperationReply ||
		a.SenderIP != target {
		return mac, 0, false
	}
	to := a.TargetHardwareAddr
	if len(to) != len(mac) || to[0] != 0x02 || to[1] != 0xf0 {
		return mac, 0, false
	}
	copy(mac[:], a.SenderHardwareAddr)
	return mac, int(binary.BigEndian.Uint32(to[2:])), true
}

// owner is who answered last, "" when nobody has for a while.
func (p *probe) owner() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.trace.Replies); n > 0 && lab.Now().Sub(p.trace.Replies[n-1].At) < fresh {
		return p.trace.Replies[n-1].Host
	}
	return ""
}

// A verdict is what was seen of the address for a while.
type verdict struct {
	Owners    []string      `json:"owners"` // in the order in which they answered
	Outage    time.Duration `json:"outage_ns"`
	TwoOwners time.Duration `json:"two_owners_ns"`
}

// judge looks at all that was seen from one instant to another.
func (p *probe) judge(from, to lab.Instant) (verdict, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.trace.Between(from, to)
	v := verdict{
		Owners:    lab.Owners(t.Replies, from, to),
		Outage:    lab.Outage(t.Replies, from, to).Length(),
		TwoOwners: lab.TotalLength(lab.Overlaps([]lab.Trace{t})),
	}
	if len(t.Requests) == 0 {
		return v, errors.Join(p.err, errors.New("the probe asked nothing"))
	}
	return v, p.err
}
