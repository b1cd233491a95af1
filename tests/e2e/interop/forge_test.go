package interop

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/vrrpcompat"
)

// A forger sends invalid packets, which no real router would send.
type forger struct {
	host *lab.Host
	conn *packet.Conn
}

func newForger(h *lab.Host) (*forger, error) {
	f := &forger{host: h}
	err := h.Do(func() error {
		ifi, err := net.InterfaceByName("eth0")
		if err == nil {
			f.conn, err = packet.Listen(ifi, packet.Raw, unix.ETH_P_LOOPBACK, nil) // only for sending
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("open a raw socket on %s: %w", h.Name, err)
	}
	return f, nil
}

func (f *forger) close() { _ = f.conn.Close() }

func (f *forger) send(frame []byte) error {
	_, err := f.conn.WriteTo(frame, &packet.Addr{HardwareAddr: frame[:6]})
	return err
}

// An envelope holds the Ethernet and IP header fields of a VRRP packet.
type envelope struct {
	from, to netip.Addr
	hops     byte
	proto    byte
	srcMAC   lab.MAC
	dstMAC   lab.MAC
}

// multicastEnvelope returns the headers for a packet from a host to all VRRP routers.
func multicastEnvelope(from netip.Addr, mac lab.MAC) envelope {
	group := vrrpcompat.FamilyOf(from).Group()
	e := envelope{from: from, to: group, hops: vrrpcompat.HopLimit, proto: vrrpcompat.Protocol, srcMAC: mac}
	if b := group.AsSlice(); from.Is4() { // RFC 1112, section 6.4
		e.dstMAC = lab.MAC{0x01, 0x00, 0x5e, b[1] & 0x7f, b[2], b[3]}
	} else { // RFC 2464, section 7
		e.dstMAC = lab.MAC{0x33, 0x33, b[12], b[13], b[14], b[15]}
	}
	return e
}

// frame returns an Ethernet frame with the given VRRP message.
func (e envelope) frame(message []byte) []byte {
	out := append(e.dstMAC[:], e.srcMAC[:]...)
	if e.from.Is4() {
		out = binary.BigEndian.AppendUint16(out, unix.ETH_P_IP)
		ip := make([]byte, 20)
		ip[0] = 0x45
		ip[1] = 0xc0
		ip[8] = e.hops
		ip[9] = e.proto
		binary.BigEndian.PutUint16(ip[2:], uint16(20+len(message)))
		copy(ip[12:], e.from.AsSlice())
		copy(ip[16:], e.to.AsSlice())
		binary.BigEndian.PutUint16(ip[10:], checksum.Sum(0).Add(ip).Checksum())
		return append(append(out, ip...), message...)
	}
	out = binary.BigEndian.AppendUint16(out, unix.ETH_P_IPV6)
	ip := make([]byte, ip6Len)
	ip[0] = 0x6c
	ip[1] = 0
	ip[6] = e.proto
	ip[7] = e.hops
	binary.BigEndian.PutUint16(ip[4:], uint16(len(message)))
	copy(ip[8:], e.from.AsSlice())
	copy(ip[24:], e.to.AsSlice())
	return append(append(out, ip...), message...)
}

// badChecksumAdverts returns two adverts whose checksum is wrong in every variant. If they were
// accepted, the first would take the VIPs over and the second would release them.
func badChecksumAdverts(v virtualRouter, e envelope) (all [][]byte, err error) {
	for _, p := range []vrrpcompat.Priority{vrrpcompat.PriorityOwner, vrrpcompat.PriorityRelease} {
		m, err := advertOf(v, p).AppendTo(nil, e.from, e.to, vrrpcompat.ChecksumPseudoHeader)
		if err != nil {
			return nil, err
		}
		m[6] ^= 0xa5 // the checksum's first byte
		all = append(all, m)
	}
	return all, nil
}

// advertOf returns a valid advert for a virtual router.
func advertOf(v virtualRouter, p vrrpcompat.Priority) vrrpcompat.Advert {
	a := vrrpcompat.Advert{
		Version: vrrpcompat.Version(v.version), VRID: vrrpcompat.VRID(v.vrid), Priority: p,
		Interval: vrrpcompat.Centis(v.interval / vrrpcompat.Centi),
	}
	for _, p := range v.addresses {
		a.Addresses = append(a.Addresses, p.Addr())
	}
	if v.password != "" {
		a.Auth.Type = vrrpcompat.AuthSimple
		copy(a.Auth.Data[:], v.password)
	}
	return a
}
