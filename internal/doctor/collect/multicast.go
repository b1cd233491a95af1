package collect

import (
	"errors"
	"net"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
)

// discardPort is the port of the discard protocol (RFC 863), on which normally nothing listens.
const discardPort = 9

// A multicastTest is a test packet addressed to a VRRP multicast group. Like an advert, it is sent
// through an IP socket, so the host's firewall rules apply to it.
type multicastTest struct {
	kind    doctor.Kind
	checkID finding.ID // ID of the check that uses the packet
	network string
	to      net.Addr
	conn    net.PacketConn
}

var (
	group4, group6 = net.IP(doctor.Group4.AsSlice()), net.IP(doctor.Group6.AsSlice())

	multicastTests4 = []multicastTest{
		{
			kind:    doctor.Multicast4,
			checkID: finding.Multicast,
			network: "udp4",
			to:      &net.UDPAddr{IP: group4, Port: discardPort},
		},
		{kind: doctor.Protocol4, checkID: finding.Protocol112, network: "ip4:112", to: &net.IPAddr{IP: group4}},
	}
	multicastTests6 = []multicastTest{
		{
			kind:    doctor.Multicast6,
			checkID: finding.Multicast,
			network: "udp6",
			to:      &net.UDPAddr{IP: group6, Port: discardPort},
		},
		{kind: doctor.Protocol6, checkID: finding.Protocol112, network: "ip6:112", to: &net.IPAddr{IP: group6}},
	}
)

// openMulticastTests opens a socket for each multicast test that applies to the interface.
func (p *interfaceProbe) openMulticastTests() (out []multicastTest) {
	var all []multicastTest
	if p.iface.Adverts4 {
		all = append(all, multicastTests4...)
	}
	if p.iface.Adverts6 {
		all = append(all, multicastTests6...)
	}
	for _, m := range all {
		if err := m.open(&net.Interface{Index: p.iface.Index}); err != nil {
			p.skipf(m.checkID, "open a socket for %s: %v", m.kind, err)
			continue
		}
		out = append(out, m)
	}
	return out
}

func (m *multicastTest) open(iface *net.Interface) (err error) {
	if m.conn, err = net.ListenPacket(m.network, ""); err != nil {
		return err
	}
	if m.kind == doctor.Multicast4 || m.kind == doctor.Protocol4 {
		conn := ipv4.NewPacketConn(m.conn)
		err = errors.Join(conn.SetMulticastInterface(iface), conn.SetMulticastTTL(doctor.TestTTL),
			conn.SetMulticastLoopback(false))
	} else {
		conn := ipv6.NewPacketConn(m.conn)
		err = errors.Join(conn.SetMulticastInterface(iface), conn.SetMulticastHopLimit(doctor.TestTTL),
			conn.SetMulticastLoopback(false))
	}
	if err != nil {
		_ = m.conn.Close()
	}
	return err
}
