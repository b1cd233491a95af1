package collect

import (
	"errors"
	"net"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/quorate/quorate/internal/doctor"
)

// discardPort is a port where nobody listens (RFC 863).
const discardPort = 9

// A message is a test packet to one of VRRP's groups. It is sent by an ordinary socket, as adverts are, so that the filters of this
// host apply to it too.
type multicastTest struct {
	kind    doctor.Kind
	checkID string // the id of the check that it is for
	network string
	to      net.Addr
	conn    net.PacketConn
}

var (
	group4, group6 = net.IP(doctor.Group4.AsSlice()), net.IP(doctor.Group6.AsSlice())

	multicastTests4 = []multicastTest{
		{kind: doctor.Multicast4, checkID: "multicast", network: "udp4", to: &net.UDPAddr{IP: group4, Port: discardPort}},
		{kind: doctor.Protocol4, checkID: "protocol-112", network: "ip4:112", to: &net.IPAddr{IP: group4}},
	}
	multicastTests6 = []multicastTest{
		{kind: doctor.Multicast6, checkID: "multicast", network: "udp6", to: &net.UDPAddr{IP: group6, Port: discardPort}},
		{kind: doctor.Protocol6, checkID: "protocol-112", network: "ip6:112", to: &net.IPAddr{IP: group6}},
	}
)

// messages opens a socket for each message that the device's groups need.
func (s *interfaceProbe) openMulticastTests() (out []multicastTest) {
	var all []multicastTest
	if s.iface.Adverts4 {
		all = append(all, multicastTests4...)
	}
	if s.iface.Adverts6 {
		all = append(all, multicastTests6...)
	}
	for _, m := range all {
		if err := m.open(&net.Interface{Index: s.iface.Index}); err != nil {
			s.skipf(m.checkID, "open a socket for %s: %v", m.kind, err)
			continue
		}
		out = append(out, m)
	}
	return out
}

func (m *multicastTest) open(device *net.Interface) (err error) {
	if m.conn, err = net.ListenPacket(m.network, ""); err != nil {
		return err
	}
	if m.kind == doctor.Multicast4 || m.kind == doctor.Protocol4 {
		p := ipv4.NewPacketConn(m.conn)
		err = errors.Join(p.SetMulticastInterface(device), p.SetMulticastTTL(doctor.TestTTL), p.SetMulticastLoopback(false))
	} else {
		p := ipv6.NewPacketConn(m.conn)
		err = errors.Join(p.SetMulticastInterface(device), p.SetMulticastHopLimit(doctor.TestTTL), p.SetMulticastLoopback(false))
	}
	if err != nil {
		_ = m.conn.Close()
	}
	return err
}
