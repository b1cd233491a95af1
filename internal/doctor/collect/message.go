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
type message struct {
	kind    doctor.Kind
	check   string // the id of the check that it is for
	network string
	to      net.Addr
	conn    net.PacketConn
}

var (
	group4, group6 = net.IP(doctor.Group4.AsSlice()), net.IP(doctor.Group6.AsSlice())

	messages4 = []message{
		{kind: doctor.Multicast4, check: "multicast", network: "udp4", to: &net.UDPAddr{IP: group4, Port: discardPort}},
		{kind: doctor.Protocol4, check: "protocol-112", network: "ip4:112", to: &net.IPAddr{IP: group4}},
	}
	messages6 = []message{
		{kind: doctor.Multicast6, check: "multicast", network: "udp6", to: &net.UDPAddr{IP: group6, Port: discardPort}},
		{kind: doctor.Protocol6, check: "protocol-112", network: "ip6:112", to: &net.IPAddr{IP: group6}},
	}
)

// messages opens a socket for each message that the device's groups need.
func (s *deviceSurvey) messages() (out []message) {
	var all []message
	if s.device.Adverts4 {
		all = append(all, messages4...)
	}
	if s.device.Adverts6 {
		all = append(all, messages6...)
	}
	for _, m := range all {
		if err := m.open(&net.Interface{Index: s.device.Index}); err != nil {
			s.unlooked(m.check, "open a socket for %s: %v", m.kind, err)
			continue
		}
		out = append(out, m)
	}
	return out
}

func (m *message) open(device *net.Interface) (err error) {
	if m.conn, err = net.ListenPacket(m.network, ""); err != nil {
		return err
	}
	if m.kind == doctor.Multicast4 || m.kind == doctor.Protocol4 {
		p := ipv4.NewPacketConn(m.conn)
		err = errors.Join(p.SetMulticastInterface(device), p.SetMulticastTTL(doctor.Hops), p.SetMulticastLoopback(false))
	} else {
		p := ipv6.NewPacketConn(m.conn)
		err = errors.Join(p.SetMulticastInterface(device), p.SetMulticastHopLimit(doctor.Hops), p.SetMulticastLoopback(false))
	}
	if err != nil {
		_ = m.conn.Close()
	}
	return err
}
