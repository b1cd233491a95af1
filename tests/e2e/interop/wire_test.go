package interop

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

const (
	etherLen      = 14
	ip6Len        = 40
	protoICMP6    = 58
	protoAH       = 51
	probeInterval = 50 * time.Millisecond
	replySlack    = 100 * time.Millisecond // how late a reply may be on a busy machine
	maxDumped     = 40                     // the number of adverts that a failure message shows
	// probeSenders is the number of frames of lab.ProbeRequests that are used in rotation. Each
	// sender takes an entry in the neighbour table of every host that replies. All hosts share one
	// table of 1024 entries, and when it is full, multicast frames are lost too.
	probeSenders = 8
)

// A vrrpPacket is a VRRP packet that was captured at the switch port of its sender.
type vrrpPacket struct {
	host     string
	at       lab.Instant
	mac      net.HardwareAddr
	src, dst netip.Addr
	hops     int
	proto    byte
	vrid     uint8
	version  int
	advert   vrrpcompat.Advert // zero if err is set
	sum      vrrpcompat.Checksum
	err      error
	frame    []byte
}

// String formats the packet as one line of a capture.
func (p vrrpPacket) String() string {
	head := fmt.Sprintf("%-5s %s %s > %s hops %d", p.host, p.mac, p.src, p.dst, p.hops)
	if p.err != nil {
		return fmt.Sprintf("%s vrid %d: %v", head, p.vrid, p.err)
	}
	a := p.advert
	return fmt.Sprintf("%s v%d vrid %d priority %d interval %v auth %v checksum %v %v",
		head, a.Version, a.VRID, a.Priority, a.Interval.Duration(), a.Auth.Type, p.sum, a.Addresses)
}

// A probe is one ARP request or neighbour solicitation for a VIP.
type probe struct {
	at lab.Instant
	by []string // the hosts that replied, sorted
}

// A wire records the adverts of all hosts, and their replies to the probes that one further host
// sends for each VIP every probeInterval.
type wire struct {
	captures []*lab.Capture
	conn     *packet.Conn
	requests map[netip.Addr]*lab.ProbeRequests
	vips     []netip.Addr
	done     chan struct{}
	wg       sync.WaitGroup

	mu      sync.Mutex
	adverts map[uint8][]vrrpPacket // by VRID, in order of arrival for each host
	probes  map[netip.Addr][]probe
	err     error
}

// watchWire starts capturing on the hosts, and probing the addresses from prober.
func watchWire(t *testing.T, prober *lab.Host, hosts []*lab.Host, addresses []netip.Addr) *wire {
	t.Helper()
	w := &wire{
		requests: map[netip.Addr]*lab.ProbeRequests{}, vips: addresses, done: make(chan struct{}),
		adverts: map[uint8][]vrrpPacket{}, probes: map[netip.Addr][]probe{},
	}
	var err error
	for _, a := range addresses {
		w.requests[a], err = prober.NewProbeRequests(a)
		must.Do(t, err)
	}
	must.Do(t, prober.Do(func() error {
		ifi, err := net.InterfaceByName("eth0")
		if err == nil {
			w.conn, err = packet.Listen(ifi, packet.Raw, unix.ETH_P_LOOPBACK, nil) // only for sending
		}
		return err
	}))
	for _, h := range hosts {
		filter := must.Get(captureFilter())(t)
		c := must.Get(h.Capture(filter, func(frame []byte, at lab.Instant) { w.record(h.Name, frame, at) }))(t)
		w.captures = append(w.captures, c)
	}
	w.wg.Go(w.sendProbes)
	t.Cleanup(func() {
		close(w.done)
		w.wg.Wait()
		_ = w.conn.Close()
		for _, c := range w.captures {
			must.Do(t, c.Err())
		}
		must.Do(t, w.err)
	})
	return w
}

// captureFilter returns a filter that accepts ARP, VRRP, AH and ICMPv6.
func captureFilter() ([]bpf.RawInstruction, error) {
	return bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 12, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_ARP, SkipTrue: 9},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IP, SkipTrue: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_IPV6, SkipTrue: 3},
		bpf.RetConstant{Val: 0},
		bpf.LoadAbsolute{Off: etherLen + 9, Size: 1},
		bpf.Jump{Skip: 1},
		bpf.LoadAbsolute{Off: etherLen + 6, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: vrrpcompat.Protocol, SkipTrue: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: protoAH, SkipTrue: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: protoICMP6, SkipFalse: 1},
		bpf.RetConstant{Val: 1 << 16},
		bpf.RetConstant{Val: 0},
	})
}

// sendProbes probes all addresses periodically until the test ends.
func (w *wire) sendProbes() {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for n := 0; ; n++ {
		for _, a := range w.vips {
			frame := w.requests[a].Frames[n%probeSenders]
			w.mu.Lock()
			w.probes[a] = append(w.probes[a], probe{at: lab.Now()})
			w.mu.Unlock()
			if _, err := w.conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]}); err != nil {
				w.mu.Lock()
				w.err = fmt.Errorf("send a probe for %s: %w", a, err)
				w.mu.Unlock()
				return
			}
		}
		select {
		case <-w.done:
			return
		case <-tick.C:
		}
	}
}

// record records a frame that a host has sent.
func (w *wire) record(host string, frame []byte, at lab.Instant) {
	if s, ok := parseVRRP(frame); ok {
		s.host = host
		s.at = at
		w.mu.Lock()
		w.adverts[s.vrid] = append(w.adverts[s.vrid], s)
		w.mu.Unlock()
		return
	}
	for _, a := range w.vips {
		if id, ok := w.requests[a].MatchReply(frame); ok {
			w.mu.Lock()
			w.recordReply(a, id, host, at)
			w.mu.Unlock()
			return
		}
	}
}

// recordReply attributes a host's reply to its probe. The caller must hold w.mu.
func (w *wire) recordReply(a netip.Addr, id int, host string, at lab.Instant) {
	probes := w.probes[a]
	for n := len(probes) - 1; n >= 0; n-- {
		// If the capture lags, the reply may belong to an earlier probe.
		if n%probeSenders != id || probes[n].at > at {
			continue
		}
		if !slices.Contains(probes[n].by, host) && at.Sub(probes[n].at) <= replySlack {
			probes[n].by = append(probes[n].by, host)
			slices.Sort(probes[n].by)
		}
		return
	}
}

// parseVRRP parses a frame, and reports whether it contains a VRRP packet.
func parseVRRP(frame []byte) (p vrrpPacket, ok bool) {
	if len(frame) < etherLen+20 {
		return p, false
	}
	p.mac = slices.Clone(net.HardwareAddr(frame[6:12]))
	p.frame = slices.Clone(frame)
	ip := p.frame[etherLen:]
	var body []byte
	switch binary.BigEndian.Uint16(frame[12:]) {
	case unix.ETH_P_IP:
		length := int(binary.BigEndian.Uint16(ip[2:]))
		header := int(ip[0]&15) * 4
		if length > len(ip) || header > length {
			return p, false
		}
		p.src = netip.AddrFrom4([4]byte(ip[12:16]))
		p.dst = netip.AddrFrom4([4]byte(ip[16:20]))
		p.hops = int(ip[8])
		p.proto = ip[9]
		body = ip[header:length]
	case unix.ETH_P_IPV6:
		length := int(binary.BigEndian.Uint16(ip[4:]))
		if len(ip) < ip6Len+length {
			return p, false
		}
		p.src = netip.AddrFrom16([16]byte(ip[8:24]))
		p.dst = netip.AddrFrom16([16]byte(ip[24:40]))
		p.hops = int(ip[7])
		p.proto = ip[6]
		body = ip[ip6Len : ip6Len+length]
	}
	if p.proto != vrrpcompat.Protocol || len(body) < 2 {
		return p, false
	}
	p.vrid = body[1]
	p.version = int(body[0] >> 4)
	p.advert, p.sum, p.err = vrrpcompat.Decode(body, vrrpcompat.PacketMeta{
		Source: p.src, Destination: p.dst, HopLimit: p.hops, Unicast: vrrpcompat.HopLimitRange{Min: 1, Max: 255},
	}, nil)
	return p, true
}

// catchUp waits until all frames sent so far have been recorded.
func (w *wire) catchUp() {
	now := lab.Now()
	for _, c := range w.captures {
		c.CatchUp(now)
	}
}

// advertsBetween returns the packets with the given VRID that were sent in [from, to], oldest
// first.
func (w *wire) advertsBetween(vrid uint8, from, to lab.Instant) []vrrpPacket {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []vrrpPacket
	for _, s := range w.adverts[vrid] {
		if from <= s.at && s.at <= to {
			out = append(out, s)
		}
	}
	slices.SortStableFunc(out, func(a, b vrrpPacket) int { return int(a.at - b.at) })
	return out
}

// probesBetween returns the probes for an address that were sent in [from, to], except those that
// may still get replies.
func (w *wire) probesBetween(a netip.Addr, from, to lab.Instant) []probe {
	to = min(to, lab.Now().Add(-replySlack))
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []probe
	for _, p := range w.probes[a] {
		if from <= p.at && p.at <= to {
			out = append(out, probe{p.at, slices.Clone(p.by)})
		}
	}
	return out
}

// longestRun returns the duration of the longest run of probes that satisfy ok, from its first
// probe to one probeInterval after its last.
func longestRun(probes []probe, ok func(probe) bool) (worst time.Duration) {
	var since lab.Instant
	for _, p := range probes {
		if !ok(p) {
			since = 0
			continue
		}
		if since == 0 {
			since = p.at
		}
		worst = max(worst, p.at.Sub(since)+probeInterval)
	}
	return worst
}

// longestOverlap returns the longest time for which two hosts replied to every probe. It counts
// probeInterval for each probe, so a pause of the whole machine, in which no router can act, adds
// nothing.
func longestOverlap(probes []probe) (worst time.Duration) {
	var current time.Duration
	for _, p := range probes {
		current += probeInterval
		if !hasTwoReplies(p) {
			current = 0
		}
		worst = max(worst, current)
	}
	return worst
}

func hasTwoReplies(p probe) bool { return len(p.by) > 1 }
func hasNoReply(p probe) bool    { return len(p.by) == 0 }

// repliesByHost counts the replies of each host.
func repliesByHost(probes []probe) map[string]int {
	out := map[string]int{}
	for _, p := range probes {
		for _, h := range p.by {
			out[h]++
		}
	}
	return out
}

// dump formats the last packets of a virtual router, and the hosts that served its first VIP.
func (w *wire) dump(v virtualRouter, from, to lab.Instant) string {
	var b strings.Builder
	all := w.advertsBetween(v.vrid, from, to)
	fmt.Fprintf(&b, "captured adverts, in seconds since the scenario began (%d packets, showing the last %d):\n",
		len(all), min(len(all), maxDumped))
	for _, s := range all[max(0, len(all)-maxDumped):] {
		fmt.Fprintf(&b, "%8.3f %v\n", s.at.Sub(from).Seconds(), s)
	}
	fmt.Fprintf(&b, "hosts that served %s:", v.addresses[0].Addr())
	last := "?"
	for _, p := range w.probesBetween(v.addresses[0].Addr(), from, to) {
		if by := strings.Join(p.by, "+"); by != last {
			fmt.Fprintf(&b, "  %.3f %s", p.at.Sub(from).Seconds(), strings.ReplaceAll("["+by+"]", "[]", "none"))
			last = by
		}
	}
	return b.String()
}
