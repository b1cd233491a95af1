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

// A vipFrame is a frame that a host sent from one of the group's VIPs.
type vipFrame struct {
	at      lab.Instant
	vip     netip.Addr
	sender  string // the host that sent the frame
	origin  string // the host where the packet originated; differs from sender if it was forwarded
	isReply bool   // the frame is a reply to the probe
	kind    string // the protocol or service, for reports
}

// A frameLog records the frames that the nodes send from the VIPs.
type frameLog struct {
	nodes         []string
	vips          []netip.Addr
	probeRequests []*lab.ProbeRequests // one entry per VIP

	mu       sync.Mutex
	frames   []vipFrame
	captures []*lab.Capture
}

// captureVIPFrames captures the outgoing frames of every node, including those that a partition
// then drops.
func captureVIPFrames(t *testing.T, c *lab.Cluster) *frameLog {
	t.Helper()
	l := &frameLog{vips: c.VIPAddrs()}
	for _, vip := range l.vips {
		q := must.Get(c.Probes4[0].Host().NewProbeRequests(vip))(t)
		l.probeRequests = append(l.probeRequests, q)
	}
	for _, n := range c.Nodes {
		l.nodes = append(l.nodes, n.Name)
	}
	for _, n := range c.Nodes {
		capture := must.Get(n.Host.Capture(nil, func(frame []byte, at lab.Instant) { l.record(n.Host, frame, at) }))(t)
		l.captures = append(l.captures, capture)
	}
	return l
}

func (l *frameLog) record(h *lab.Host, frame []byte, at lab.Instant) {
	if len(frame) < etherHeader || lab.MAC(frame[6:12]) != h.MAC {
		return // a bridged frame of another host
	}
	f, ok := parseFrame(frame)
	isReply := slices.ContainsFunc(l.probeRequests, func(q *lab.ProbeRequests) bool {
		_, matches := q.MatchReply(frame)
		return matches
	})
	if !ok || !slices.Contains(l.vips, f.vip) {
		return
	}
	f.at = at
	f.sender = h.Name
	f.origin = h.Name
	f.isReply = isReply
	if f.udp != nil { // every service ends its datagrams with its host's name
		for _, name := range l.nodes {
			if strings.HasSuffix(string(f.udp), name) {
				f.origin = name
			}
		}
	}
	if f.udp == nil && forwarded(frame) {
		f.origin = "another host"
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.frames = append(l.frames, f.vipFrame)
}

// forwarded reports whether a router has decremented the packet's hop limit. Hosts start with 64,
// or with 255 for link-local traffic.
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
func (l *frameLog) between(t *testing.T, from, to lab.Instant, match func(vipFrame) bool) (out []vipFrame) {
	t.Helper()
	for _, capture := range l.captures {
		capture.CatchUp(min(to, lab.Now()))
		must.Do(t, capture.Err())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.frames {
		if from <= f.at && f.at <= to && match(f) {
			out = append(out, f)
		}
	}
	return out
}

// reset discards the frames recorded so far.
func (l *frameLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.frames = nil
}

func (l *frameLog) all() []vipFrame {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.frames)
}

// framesFromNonOwners returns the frames that a host sent from a VIP while it was not the owner.
// The owner is the host that replies to the probe. A new owner counts from its first frame of any
// kind, and from that instant no other host does. Forwarded frames are ignored.
func framesFromNonOwners(frames []vipFrame) (out []vipFrame) {
	frames = slices.DeleteFunc(slices.Clone(frames), func(f vipFrame) bool { return f.origin != f.sender })
	slices.SortStableFunc(frames, func(a, b vipFrame) int { return cmp.Compare(a.at, b.at) })
	next := make([]string, len(frames)) // for each frame, the next host to reply for the same VIP
	coming := map[netip.Addr]string{}
	for i, f := range slices.Backward(frames) {
		if f.isReply {
			coming[f.vip] = f.sender
		}
		next[i] = coming[f.vip]
	}
	owner := map[netip.Addr]string{}
	for i, f := range frames {
		switch f.sender {
		case owner[f.vip]:
		case next[i]:
			owner[f.vip] = f.sender
		default:
			out = append(out, f)
		}
	}
	return out
}

// A parsedFrame is a vipFrame with its UDP payload.
type parsedFrame struct {
	vipFrame
	udp []byte // nil for other protocols
}

// parseFrame extracts the address that a frame claims to be from: the sender of an ARP packet, the
// target of a neighbour advertisement, or the source of an IP packet.
func parseFrame(frame []byte) (f parsedFrame, ok bool) {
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
		f.vip = p.SenderIP
		f.kind = "ARP"
		return f, true
	case e.EtherType == ethernet.EtherTypeIPv4 && len(b) >= 20 && len(b) >= int(b[0]&15)*4:
		f.vip = netip.AddrFrom4([4]byte(b[12:16]))
		f.parseTransport(b[9], b[int(b[0]&15)*4:])
	case e.EtherType == ethernet.EtherTypeIPv6 && len(b) >= ipv6Header:
		f.vip = netip.AddrFrom16([16]byte(b[8:24]))
		f.parseTransport(b[6], b[ipv6Header:])
		const advert, target = 136, 8
		if b[6] == protoICMP6 && len(b) >= ipv6Header+target+16 && b[ipv6Header] == advert {
			f.vip = netip.AddrFrom16([16]byte(b[ipv6Header+target:][:16]))
			f.kind = "neighbour advertisement"
		}
	default:
		return f, false
	}
	return f, true
}

// parseTransport describes the payload of an IP packet, by its service if it belongs to one.
func (f *parsedFrame) parseTransport(protocol byte, b []byte) {
	f.kind = fmt.Sprintf("IP protocol %d", protocol)
	if protocol != unix.IPPROTO_UDP && protocol != unix.IPPROTO_TCP || len(b) < 8 {
		return
	}
	from := binary.BigEndian.Uint16(b)
	f.kind = fmt.Sprintf("%s, from port %d", f.kind, from)
	for _, s := range services {
		if from == s.port {
			f.kind = s.name
		}
	}
	if protocol == unix.IPPROTO_UDP {
		if n := int(binary.BigEndian.Uint16(b[4:])); n >= 8 && n <= len(b) { // what follows is padding
			f.udp = b[8:n]
		}
	}
}

// TestFramesFromNonOwner tests the analysis that TestSilence relies on.
func TestFramesFromNonOwner(t *testing.T) {
	vip := lab.VIP4.Addr()
	data := func(sender string, at lab.Instant) vipFrame {
		return vipFrame{at: at, vip: vip, sender: sender, origin: sender, kind: "data"}
	}
	reply := func(sender string, at lab.Instant) vipFrame {
		return vipFrame{at: at, vip: vip, sender: sender, origin: sender, isReply: true}
	}
	otherVIP := vipFrame{at: 2, vip: lab.VIP6.Addr(), sender: "b", origin: "b", isReply: true}
	for _, tt := range []struct {
		name   string
		frames []vipFrame
		want   []lab.Instant
	}{
		{"one owner", []vipFrame{reply("a", 1), data("a", 2), reply("a", 3), data("a", 4)}, nil},
		{"handover", []vipFrame{reply("a", 1), data("a", 2), data("b", 3), reply("b", 4), data("b", 5)}, nil},
		{"captured out of order", []vipFrame{data("b", 3), reply("b", 4), reply("a", 1), data("a", 2)}, nil},
		{"the previous owner keeps sending",
			[]vipFrame{reply("a", 1), reply("b", 4), data("a", 5), data("b", 6), data("a", 7)}, []lab.Instant{5, 7}},
		{"the previous owner sends before the new owner's first reply",
			[]vipFrame{reply("a", 1), data("b", 2), data("a", 3), reply("b", 4)}, []lab.Instant{3}},
		{"a third host", []vipFrame{reply("a", 1), data("c", 2), reply("a", 3), data("c", 9)}, []lab.Instant{2, 9}},
		{"forwarded", []vipFrame{reply("a", 1), {at: 2, vip: vip, sender: "b", origin: "a"}, reply("a", 3)}, nil},
		{"another VIP", []vipFrame{reply("a", 1), otherVIP, data("a", 3)}, nil},
	} {
		var got []lab.Instant
		for _, f := range framesFromNonOwners(tt.frames) {
			got = append(got, f.at)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: framesFromNonOwners() returned the frames at %v, want %v", tt.name, got, tt.want)
		}
	}
}
