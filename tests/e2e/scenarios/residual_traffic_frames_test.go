package scenarios

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A speech is one frame in which a host speaks as an address of the group.
type speech struct {
	at     lab.Instant
	as     netip.Addr
	by     string // the host that sent it
	begun  string // the host where it began: another one when the sender only forwards it
	answer bool   // it answers the judge's question who has the address
	what   string // for people, and to count by
}

// speeches are all that the nodes' switch ports have heard since the start.
type speeches struct {
	nodes []string
	vips  []netip.Addr
	asked []*lab.ProbeRequests // the judge's

	mu    sync.Mutex
	heard []speech
	taps  []*lab.Capture
}

// hearSpeeches listens at the switch port of every node. What a cut swallows is heard too.
func hearSpeeches(t *testing.T, c *lab.Cluster) *speeches {
	t.Helper()
	s := &speeches{vips: c.VIPAddrs()}
	for _, vip := range s.vips {
		q := must.Get(c.Probes4[0].Host().NewProbeRequests(vip))(t)
		s.asked = append(s.asked, q)
	}
	for _, n := range c.Nodes {
		s.nodes = append(s.nodes, n.Name)
	}
	for _, n := range c.Nodes {
		tap := must.Get(n.Host.Capture(nil, func(frame []byte, at lab.Instant) { s.take(n.Host, frame, at) }))(t)
		s.taps = append(s.taps, tap)
	}
	return s
}

func (s *speeches) take(h *lab.Host, frame []byte, at lab.Instant) {
	if len(frame) < etherHeader || lab.MAC(frame[6:12]) != h.MAC {
		return // bridged: whoever it is speaks with another hardware address
	}
	f, ok := speaks(frame)
	answer := slices.ContainsFunc(s.asked, func(q *lab.ProbeRequests) bool { _, is := q.MatchReply(frame); return is })
	if !ok || !slices.Contains(s.vips, f.as) {
		return
	}
	f.at = at
	f.by = h.Name
	f.begun = h.Name
	f.answer = answer
	if f.udp != nil { // every service ends its datagrams with its host's name
		for _, name := range s.nodes {
			if strings.HasSuffix(string(f.udp), name) {
				f.begun = name
			}
		}
	}
	if f.udp == nil && forwarded(frame) {
		f.begun = "another host"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = append(s.heard, f.speech)
}

// forwarded reports whether a router has taken a hop from the packet: hosts begin with 64, and with
// 255 what is for their own link.
func forwarded(frame []byte) bool {
	const header = etherHeader
	switch binary.BigEndian.Uint16(frame[header-2:]) {
	case unix.ETH_P_IP:
		return len(frame) > header+8 && frame[header+8] < 64
	case unix.ETH_P_IPV6:
		return len(frame) > header+7 && frame[header+7] < 64
	}
	return false
}

// between returns the matching frames in [from, to]. It fails the test if a capture has failed.
func (s *speeches) between(t *testing.T, from, to lab.Instant, match func(speech) bool) (out []speech) {
	t.Helper()
	for _, tap := range s.taps {
		tap.CatchUp(min(to, lab.Now()))
		must.Do(t, tap.Err())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.heard {
		if from <= f.at && f.at <= to && match(f) {
			out = append(out, f)
		}
	}
	return out
}

// reset discards the frames recorded so far.
func (s *speeches) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heard = nil
}

func (s *speeches) all() []speech {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.heard)
}

// beside returns what hosts other than the owner of an address said as that address. The
// owner is who answers the judge, who asks all the time. One that is about to answer for the
// first time is the owner from its first frame on; and from that instant on nobody else is.
// What a host only forwards is not its own speech.
func beside(heard []speech) (out []speech) {
	heard = slices.DeleteFunc(slices.Clone(heard), func(f speech) bool { return f.begun != f.by })
	slices.SortStableFunc(heard, func(a, b speech) int { return cmp.Compare(a.at, b.at) })
	next := make([]string, len(heard)) // who answers next for the same address
	coming := map[netip.Addr]string{}
	for i, f := range slices.Backward(heard) {
		if f.answer {
			coming[f.as] = f.by
		}
		next[i] = coming[f.as]
	}
	owner := map[netip.Addr]string{}
	for i, f := range heard {
		switch f.by {
		case owner[f.as]:
		case next[i]:
			owner[f.as] = f.by
		default:
			out = append(out, f)
		}
	}
	return out
}

// A spoken frame is a speech with what its datagram carries.
type spoken struct {
	speech
	udp []byte // nil: no UDP
}

// speaks reads who a frame says that it is from: the sender of ARP, the target of a neighbour
// advertisement, or the source of an IP packet.
func speaks(frame []byte) (f spoken, ok bool) {
	var e ethernet.Frame
	if e.UnmarshalBinary(frame) != nil {
		return f, false
	}
	b := e.Payload
	switch {
	case e.EtherType == ethernet.EtherTypeARP:
		var p arp.Packet
		if p.UnmarshalBinary(b) != nil {
			return f, false
		}
		f.as = p.SenderIP
		f.what = "ARP"
		return f, true
	case e.EtherType == ethernet.EtherTypeIPv4 && len(b) >= 20 && len(b) >= int(b[0]&15)*4:
		f.as = netip.AddrFrom4([4]byte(b[12:16]))
		f.carries(b[9], b[int(b[0]&15)*4:])
	case e.EtherType == ethernet.EtherTypeIPv6 && len(b) >= ipv6Header:
		f.as = netip.AddrFrom16([16]byte(b[8:24]))
		f.carries(b[6], b[ipv6Header:])
		const advert, target = 136, 8
		if b[6] == protoICMP6 && len(b) >= ipv6Header+target+16 && b[ipv6Header] == advert {
			f.as = netip.AddrFrom16([16]byte(b[ipv6Header+target:][:16]))
			f.what = "neighbour advertisement"
		}
	default:
		return f, false
	}
	return f, true
}

// carries names what an IP packet carries, by the service that it belongs to.
func (f *spoken) carries(protocol byte, b []byte) {
	f.what = fmt.Sprintf("IP protocol %d", protocol)
	if protocol != unix.IPPROTO_UDP && protocol != unix.IPPROTO_TCP || len(b) < 8 {
		return
	}
	from := binary.BigEndian.Uint16(b)
	f.what = fmt.Sprintf("%s, from port %d", f.what, from)
	for _, s := range services {
		if from == s.port {
			f.what = s.name
		}
	}
	if protocol == unix.IPPROTO_UDP {
		if n := int(binary.BigEndian.Uint16(b[4:])); n >= 8 && n <= len(b) { // what follows is padding
			f.udp = b[8:n]
		}
	}
}

// TestFramesFromNonOwner: the judge of silence, on what it may hear.
func TestFramesFromNonOwner(t *testing.T) {
	vip := lab.VIP4.Addr()
	says := func(by string, at lab.Instant) speech {
		return speech{at: at, as: vip, by: by, begun: by, what: "says"}
	}
	answers := func(by string, at lab.Instant) speech {
		return speech{at: at, as: vip, by: by, begun: by, answer: true}
	}
	for _, tt := range []struct {
		name  string
		heard []speech
		want  []lab.Instant
	}{
		{"one owner", []speech{answers("a", 1), says("a", 2), answers("a", 3), says("a", 4)}, nil},
		{"a hand-over", []speech{answers("a", 1), says("a", 2), says("b", 3), answers("b", 4), says("b", 5)}, nil},
		{"in the order of capture", []speech{says("b", 3), answers("b", 4), answers("a", 1), says("a", 2)}, nil},
		{"the earlier owner goes on",
			[]speech{answers("a", 1), answers("b", 4), says("a", 5), says("b", 6), says("a", 7)}, []lab.Instant{5, 7}},
		{"and before the new one is heard to answer",
			[]speech{answers("a", 1), says("b", 2), says("a", 3), answers("b", 4)}, []lab.Instant{3}},
		{"a third", []speech{answers("a", 1), says("c", 2), answers("a", 3), says("c", 9)}, []lab.Instant{2, 9}},
		{"forwarded", []speech{answers("a", 1), {at: 2, as: vip, by: "b", begun: "a"}, answers("a", 3)}, nil},
		{"another address", []speech{answers("a", 1), {at: 2, as: lab.VIP6.Addr(), by: "b", begun: "b", answer: true},
			says("a", 3)}, nil},
	} {
		var got []lab.Instant
		for _, f := range beside(tt.heard) {
			got = append(got, f.at)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: beside the owner at %v, want %v", tt.name, got, tt.want)
		}
	}
}
