package wire

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// A forged is an IP packet with arbitrary contents.
type forged struct {
	from, to    netip.Addr
	hops        byte
	payload     []byte
	change      func(ip []byte) []byte // applied after the header checksum is computed
	fixChecksum bool                   // recompute the checksum after change
}

func (f forged) ip() []byte {
	var b []byte
	if f.from.Is4() {
		b = []byte{0x45, 0xc0, 0, 0, 0, 0, 0, 0, f.hops, vrrpcompat.Protocol, 0, 0}
		b = append(append(append(b, f.from.AsSlice()...), f.to.AsSlice()...), f.payload...)
		binary.BigEndian.PutUint16(b[2:], uint16(len(b)))
		sumIPv4(b)
	} else {
		b = []byte{0x6c, 0, 0, 0, 0, 0, vrrpcompat.Protocol, f.hops}
		b = append(append(append(b, f.from.AsSlice()...), f.to.AsSlice()...), f.payload...)
		binary.BigEndian.PutUint16(b[4:], uint16(len(f.payload)))
	}
	if f.change != nil {
		b = f.change(b)
		if f.fixChecksum {
			sumIPv4(b)
		}
	}
	return b
}

func sumIPv4(b []byte) {
	b[10] = 0
	b[11] = 0
	var sum uint32
	for i := 0; i < 20; i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	sum = sum>>16 + sum&0xffff
	binary.BigEndian.PutUint16(b[10:], ^uint16(sum>>16+sum&0xffff))
}

// frame returns the packet with an Ethernet header. A multicast packet is sent to the MAC address
// of its group instead of dst.
func (f forged) frame(src, dst net.HardwareAddr) []byte {
	if f.to.IsMulticast() {
		a := f.to.AsSlice()
		dst = net.HardwareAddr{0x33, 0x33, a[len(a)-4], a[len(a)-3], a[len(a)-2], a[len(a)-1]}
		if f.to.Is4() {
			dst = net.HardwareAddr{1, 0, 0x5e, a[1] & 0x7f, a[2], a[3]}
		}
	}
	ethertype := uint16(unix.ETH_P_IP)
	if f.from.Is6() {
		ethertype = unix.ETH_P_IPV6
	}
	b := binary.BigEndian.AppendUint16(slices.Concat(dst, src), ethertype)
	return append(b, f.ip()...)
}

func set(at int, value ...byte) func([]byte) []byte {
	return func(b []byte) []byte { copy(b[at:], value); return b }
}

func TestParse(t *testing.T) {
	from4 := netip.MustParseAddr("192.0.2.2")
	from6 := netip.MustParseAddr("fe80::2")
	payload := []byte{0x31, 51, 254, 1, 0, 100, 0, 0, 192, 0, 2, 100}
	ipv4 := forged{from: from4, to: vrrpcompat.GroupIPv4, hops: 255, payload: payload}
	ipv6 := forged{from: from6, to: vrrpcompat.GroupIPv6, hops: 255, payload: payload}
	with := func(f forged, fixChecksum bool, change func([]byte) []byte) forged {
		f.change = change
		f.fixChecksum = fixChecksum
		return f
	}
	for _, c := range []struct {
		name string
		f    forged
		want Reason
	}{
		{"good", ipv4, 0},
		{"good", ipv6, 0},
		{"padded by Ethernet", with(ipv4, false, func(b []byte) []byte { return append(b, make([]byte, 14)...) }), 0},
		{"padded by Ethernet", with(ipv6, false, func(b []byte) []byte { return append(b, 7, 7) }), 0},
		{"with options", with(ipv4, false, func(b []byte) []byte {
			b = slices.Concat(b[:20], []byte{1, 1, 1, 0}, b[20:])
			b[0] = 0x46     // header length
			b[3] += 4       // total length
			clear(b[10:12]) // checksum
			var sum uint32
			for i := 0; i < 24; i += 2 {
				sum += uint32(binary.BigEndian.Uint16(b[i:]))
			}
			binary.BigEndian.PutUint16(b[10:], ^uint16(sum>>16+sum&0xffff))
			return b
		}), 0},
		{"don't fragment", with(ipv4, true, set(6, 0x40)), 0},
		{"empty", with(ipv4, false, func([]byte) []byte { return nil }), ReasonIPHeader},
		{"empty", with(ipv6, false, func([]byte) []byte { return nil }), ReasonIPHeader},
		{"truncated header", with(ipv4, false, func(b []byte) []byte { return b[:19] }), ReasonIPHeader},
		{"truncated header", with(ipv6, false, func(b []byte) []byte { return b[:39] }), ReasonIPHeader},
		{"truncated payload", with(ipv4, false, func(b []byte) []byte { return b[:len(b)-1] }), ReasonIPHeader},
		{"truncated payload", with(ipv6, false, func(b []byte) []byte { return b[:len(b)-1] }), ReasonIPHeader},
		{"version", with(ipv4, true, set(0, 0x65)), ReasonIPHeader},
		{"version", with(ipv6, false, set(0, 0x40)), ReasonIPHeader},
		{"header too short", with(ipv4, true, set(0, 0x44)), ReasonIPHeader},
		{"header longer than the packet", with(ipv4, true, set(0, 0x4f)), ReasonIPHeader},
		{"total shorter than the header", with(ipv4, true, set(2, 0, 19)), ReasonIPHeader},
		{"total longer than the packet", with(ipv4, true, set(2, 0, 33)), ReasonIPHeader},
		{"damaged", with(ipv4, false, set(8, 254)), ReasonIPHeader},
		{"truncated authentication header", with(ipv4, true, set(9, 51)), ReasonIPHeader},
		{"another protocol after AH", with(ipv4, true, func(b []byte) []byte {
			b[9] = 51
			b[20] = 6
			b[21] = 1
			return b
		}), ReasonIPHeader},
		{"first fragment", with(ipv4, true, set(6, 0x20)), ReasonFragment},
		{"last fragment", with(ipv4, true, set(7, 1)), ReasonFragment},
	} {
		t.Run(vrrpcompat.FamilyOf(c.f.from).String()+" "+c.name, func(t *testing.T) {
			b := c.f.ip()
			p := Packet{Family: vrrpcompat.FamilyOf(c.f.from)}
			got := p.parse(b, len(b))
			if got != c.want {
				t.Fatalf("parse() = %v, want %v", got, c.want)
			}
			if c.want != 0 {
				if p.Payload != nil {
					t.Errorf("rejected packet has payload %x, want nil", p.Payload)
				}
				return
			}
			if p.Source != c.f.from || p.Destination != c.f.to || p.HopLimit != 255 ||
				!bytes.Equal(p.Payload, payload) {
				t.Errorf("parsed packet = %+v, want source %v, destination %v, hop limit 255 and payload %x",
					p, c.f.from, c.f.to, payload)
			}
		})
	}
}

func TestOversize(t *testing.T) {
	for _, from := range []string{"192.0.2.2", "fe80::2"} {
		f := forged{from: netip.MustParseAddr(from), hops: 255}
		f.to = vrrpcompat.FamilyOf(f.from).Group()
		for _, c := range []struct {
			length int
			want   Reason
		}{{vrrpcompat.MaxLen, 0}, {vrrpcompat.MaxLen + 1, ReasonOversize}, {9000, ReasonOversize}} {
			f.payload = make([]byte, c.length)
			b := f.ip()
			p := Packet{Family: vrrpcompat.FamilyOf(f.from)}
			if got := p.parse(b[:min(len(b), bufferLen)], len(b)); got != c.want || p.Source != f.from {
				t.Errorf("parse(%d-byte payload) = %v with source %v, want %v with source %v",
					c.length, got, p.Source, c.want, f.from)
			}
		}
	}
}

// FuzzParse checks that, for any input, the payload lies within the packet and has the length given
// in the IP header.
func FuzzParse(f *testing.F) {
	ipv4 := forged{
		from:    netip.MustParseAddr("192.0.2.2"),
		to:      vrrpcompat.GroupIPv4,
		hops:    255,
		payload: []byte{0x31, 7},
	}
	ipv6 := forged{from: netip.MustParseAddr("fe80::2"), to: vrrpcompat.GroupIPv6, hops: 255, payload: []byte{0x31, 7}}
	f.Add(ipv4.ip(), 0)
	f.Add(ipv6.ip(), 7)
	authHeader := []byte{vrrpcompat.Protocol, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	ipv4.payload = append(authHeader, ipv4.payload...)
	ipv4.change = set(9, protocolAH)
	ipv4.fixChecksum = true
	f.Add(ipv4.ip(), 0)
	f.Fuzz(func(t *testing.T, b []byte, more int) {
		length := len(b) + max(0, more%9000)
		for _, family := range families {
			p := Packet{Family: family}
			reason := p.parse(b, length)
			if (reason == 0 || reason == ReasonAH) != (p.Payload != nil) {
				t.Fatalf("%v: parse() = %v with payload %x, want a payload exactly if the packet is valid or has an AH",
					family, reason, p.Payload)
			}
			if p.Payload == nil {
				continue
			}
			header := ipv6HeaderLen
			if family == vrrpcompat.IPv4 {
				header = int(b[0]&15) * 4
			}
			if reason == ReasonAH {
				header += (int(b[header+1]) + 2) * 4
			}
			if vrrpcompat.FamilyOf(p.Source) != family || len(p.Payload) > vrrpcompat.MaxLen ||
				header+len(p.Payload) > len(b) ||
				!bytes.Equal(p.Payload, b[header:header+len(p.Payload)]) {
				t.Fatalf("%v: parse(%x) produced %+v, want a source of that family and at most MaxLen bytes from offset %d",
					family, b, p, header)
			}
		}
	})
}

func TestAdmit(t *testing.T) {
	peer := netip.MustParseAddr("192.0.2.2")
	other := netip.MustParseAddr("192.0.2.3")
	local := netip.MustParseAddr("192.0.2.1")
	anyHops := vrrpcompat.HopLimitRange{Min: 1, Max: 255}
	near := vrrpcompat.HopLimitRange{Min: 255, Max: 255}
	for _, c := range []struct {
		name  string
		p     Packet
		peers []Peer
		want  Reason
		hops  vrrpcompat.HopLimitRange
	}{
		{"multicast", Packet{Source: peer, Destination: vrrpcompat.GroupIPv4}, nil, 0, vrrpcompat.HopLimitRange{}},
		{"multicast from a peer", Packet{Source: peer, Destination: vrrpcompat.GroupIPv4}, []Peer{{Addr: peer}},
			ReasonMulticast, vrrpcompat.HopLimitRange{}},
		{"unicast", Packet{Source: peer, Destination: local}, nil, ReasonUnicast, vrrpcompat.HopLimitRange{}},
		{"unicast from a peer", Packet{Source: peer, Destination: local}, []Peer{{Addr: other}, {Addr: peer}}, 0,
			anyHops},
		{"peer with a hop range", Packet{Source: peer, Destination: local}, []Peer{{Addr: peer, Hops: near}}, 0, near},
		{"unknown sender", Packet{Source: other, Destination: local}, []Peer{{Addr: peer}}, ReasonNotPeer,
			vrrpcompat.HopLimitRange{}},
		{"already rejected", Packet{Source: peer, Destination: local, Reason: ReasonOwnPacket}, []Peer{{Addr: peer}},
			ReasonOwnPacket,
			vrrpcompat.HopLimitRange{}},
	} {
		c.p.Family = vrrpcompat.IPv4
		c.p.HopLimit = 77
		meta, why := c.p.Admit(c.peers)
		if why != c.want || meta.Unicast != c.hops {
			t.Errorf("%s: Admit() = reason %v, hop range %v; want %v, %v", c.name, why, meta.Unicast, c.want, c.hops)
		}
		if why == 0 && (meta.Source != c.p.Source || meta.Destination != c.p.Destination || meta.HopLimit != 77) {
			t.Errorf("%s: Admit() = %+v, want the packet's addresses and hop limit 77", c.name, meta)
		}
	}
}

func TestReasonsHaveNames(t *testing.T) {
	seen := map[string]bool{}
	for r := range reasonEnd {
		if name := r.String(); name == "" || seen[name] {
			t.Errorf("Reason(%d).String() = %q, want a unique, non-empty name", r, name)
		} else {
			seen[name] = true
		}
	}
	if got := reasonEnd.String(); got != "reason(11)" {
		t.Errorf("reasonEnd.String() = %q, want reason(11)", got)
	}
}

// TestRejectedPacketsAreDeliveredWithReason checks that each invalid packet is delivered with its
// Reason, and that a valid packet after it is still received.
func TestRejectedPacketsAreDeliveredWithReason(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	sb := b.station(t, nil)
	tap := a.tap(t)
	macA := a.mac(t)
	macB := b.mac(t)
	for _, f := range families {
		t.Run(f.String(), func(t *testing.T) {
			fromA := a.source(t, f)
			fromB := b.source(t, f)
			other := netip.MustParseAddr("224.0.0.99")
			elsewhere := netip.MustParseAddr("192.0.2.9")
			if f == vrrpcompat.IPv6 {
				other = netip.MustParseAddr("ff02::99")
				elsewhere = netip.MustParseAddr("fe80::9")
			}
			good := must.Get(advert(f).AppendTo(nil, fromA, f.Group(), vrrpcompat.ChecksumPseudoHeader))(t)
			b.joinGroup(t, other)
			for _, c := range []struct {
				name string
				f    forged
				mac  net.HardwareAddr
				want Reason
			}{
				{"own packet reflected by the network", forged{from: fromB, to: f.Group()}, macB, ReasonOwnPacket},
				{"own address with another host's MAC", forged{from: fromB, to: f.Group()}, macA, ReasonSpoofed},
				{"another group", forged{from: fromA, to: other}, macA, ReasonDestination},
				{"to be forwarded", forged{from: fromA, to: elsewhere}, macA, ReasonDestination},
				{"unicast", forged{from: fromA, to: fromB}, macA, 0},
				{"damaged", forged{from: fromA, to: f.Group(),
					change: func(b []byte) []byte { b[0] ^= 0x10; return b }}, macA, ReasonIPHeader},
			} {
				c.f.hops = 255
				c.f.payload = good
				tap.send(t, c.f.frame(c.mac, macB))
				if p := sb.next(t); p.Reason != c.want || c.want != ReasonIPHeader && p.Source != c.f.from {
					t.Errorf("%s: received reason %v from %v, want %v from %v",
						c.name, p.Reason, p.Source, c.want, c.f.from)
				}
			}
			// Frames for other hosts, which a promiscuous interface receives, are not delivered.
			tap.send(t, forged{from: fromA, to: fromB, hops: 255, payload: good}.frame(macA,
				net.HardwareAddr{2, 0, 0, 0, 0, 9}))
			tap.send(t, forged{from: fromA, to: f.Group(), hops: 255, payload: good}.frame(macA, nil))
			if got, _ := mustDecode(t, sb.next(t)); !sameAdvert(got, advert(f)) {
				t.Errorf("advert received after the invalid packets = %+v, want %+v", got, advert(f))
			}
		})
	}
}

// joinGroup joins another multicast group until the test ends, as another program might.
func (h host) joinGroup(t *testing.T, group netip.Addr) {
	t.Helper()
	must.Do(t, h.in(t)(func() error {
		ifi, err := net.InterfaceByName(h.ifname)
		if err != nil {
			return err
		}
		domain := unix.AF_INET
		if group.Is6() {
			domain = unix.AF_INET6
		}
		fd, err := unix.Socket(domain, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		t.Cleanup(func() { syscall.Close(fd) })
		if group.Is6() {
			return unix.SetsockoptIPv6Mreq(fd, unix.IPPROTO_IPV6, unix.IPV6_JOIN_GROUP, &unix.IPv6Mreq{
				Multiaddr: group.As16(),
				Interface: uint32(ifi.Index),
			})
		}
		return unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_ADD_MEMBERSHIP, &unix.IPMreqn{
			Multiaddr: group.As4(),
			Ifindex:   int32(ifi.Index),
		})
	}))
}

// TestLoopedBackMulticastIsIgnored checks that another local program's multicast, which is looped
// back by default, is not mistaken for a neighbour's.
func TestLoopedBackMulticastIsIgnored(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	sa := a.station(t, nil)
	sb := b.station(t, nil)
	for _, f := range families {
		t.Run(f.String(), func(t *testing.T) {
			m := must.Get(advert(f).AppendTo(nil, a.source(t, f), f.Group(), vrrpcompat.ChecksumPseudoHeader))(t)
			must.Do(t, a.in(t)(func() error {
				domain := unix.AF_INET
				to := unix.Sockaddr(&unix.SockaddrInet4{Addr: [4]byte{224, 0, 0, 18}})
				if f == vrrpcompat.IPv6 {
					domain = unix.AF_INET6
					to = &unix.SockaddrInet6{Addr: f.Group().As16()}
				}
				fd, err := unix.Socket(domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, vrrpcompat.Protocol)
				if err != nil {
					return err
				}
				defer unix.Close(fd)
				if err := unix.BindToDevice(fd, a.ifname); err != nil {
					return err
				}
				return unix.Sendto(fd, m, 0, to)
			}))
			sb.next(t) // wait until the packet has been sent
			must.Do(t, sb.sendAdvert(advert(f)))
			if p := sa.next(t); p.Source != b.source(t, f) {
				t.Errorf("first received packet has reason %v and source %v, want the neighbour's advert from %v",
					p.Reason, p.Source, b.source(t, f))
			}
		})
	}
}
