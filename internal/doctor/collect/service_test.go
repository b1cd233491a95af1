package collect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/traffic"
)

var ip = netip.MustParseAddr

func addrPorts(all ...string) []netip.AddrPort { return slicesx.Map(all, netip.MustParseAddrPort) }

// A serviceHost is a network namespace with its Kernel.
type serviceHost struct {
	*nstest.Host
	t      *testing.T
	kernel *kernel.Kernel
}

// newServiceHosts returns two hosts on one LAN, whose addresses end in 1 and 2.
func newServiceHosts(t *testing.T) (first, second serviceHost) {
	hosts := []serviceHost{{Host: nstest.New(t), t: t}, {Host: nstest.New(t), t: t}}
	nstest.Connect(t, hosts[0].Host, "eth0", hosts[1].Host, "eth0")
	for i := range hosts {
		h := &hosts[i]
		h.AddAddr(t, "eth0", fmt.Sprintf("192.0.2.%d/24", i+1))
		h.AddAddr(t, "eth0", fmt.Sprintf("2001:db8::%d/64", i+1))
		h.WaitForIPv6(t)
		h.Run(t, func() (err error) {
			h.kernel, err = kernel.Open()
			return err
		})
		t.Cleanup(func() { h.kernel.Close() })
	}
	return hosts[0], hosts[1]
}

func (h serviceHost) ip(commands string) { h.Run(h.t, func() error { return runIP(commands) }) }

func (h serviceHost) listen(network, address string) *net.TCPListener {
	var l net.Listener
	h.Run(h.t, func() (err error) {
		l, err = net.Listen(network, address)
		return err
	})
	h.t.Cleanup(func() { l.Close() })
	return l.(*net.TCPListener)
}

func (h serviceHost) dial(from, to string) (conn net.Conn) {
	dialer := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(from)), Timeout: nstest.LongTimeout}
	h.Run(h.t, func() (err error) {
		conn, err = dialer.Dial("tcp", to)
		return err
	})
	h.t.Cleanup(func() { conn.Close() })
	return conn
}

func TestDescribeService(t *testing.T) {
	owner, router := newServiceHosts(t)
	owner.ip("addr add 192.0.2.200/24 dev eth0; route add default via 192.0.2.2; rule add from 192.0.2.201 lookup 7")
	router.ip("addr add 198.51.100.4/32 dev lo; addr add 198.51.100.5/32 dev lo")
	owner.listen("tcp", ":80") // both families
	owner.listen("tcp6", ":81")
	closing := owner.listen("tcp4", ":82")
	owner.listen("tcp4", "192.0.2.200:83")
	owner.listen("tcp4", ":84")
	owner.listen("tcp4", ":40000")
	owner.NFT(t, "table ip t { chain c { type nat hook prerouting priority -100; tcp dport { 84, 85 } dnat to 192.0.2.1:40000; }; }")
	router.listen("tcp4", ":22")

	router.dial("198.51.100.4:0", "192.0.2.200:80")
	router.dial("198.51.100.4:0", "192.0.2.200:80") // the same client
	closed := router.dial("192.0.2.2:0", "192.0.2.200:82")
	must.Do(t, must.Get(closing.Accept())(t).Close())
	must.Get(io.ReadAll(closed))(t)
	must.Do(t, closed.Close())
	router.dial("198.51.100.5:0", "192.0.2.200:84")    // NAT with a listener, like a port that Docker publishes
	router.dial("198.51.100.5:0", "192.0.2.200:85")    // NAT alone
	router.dial("198.51.100.5:0", "192.0.2.200:40000") // a dynamic port
	owner.dial("192.0.2.200:900", "192.0.2.2:22")      // an outgoing connection

	got := must.Get(DescribeService(owner.kernel, []netip.Addr{ip("192.0.2.200"), ip("192.0.2.201")}))(t)
	used := addrPorts("192.0.2.200:80", "192.0.2.200:82", "192.0.2.200:84")
	want := &doctor.Service{
		Listeners: addrPorts("0.0.0.0:80", "0.0.0.0:82", "0.0.0.0:84", "192.0.2.200:83", "[::]:80", "[::]:81"),
		Used:      used,
		Clients: []doctor.Client{
			{Address: ip("198.51.100.4"), Of: used[0], Gateway: ip("192.0.2.2")},
			{Address: ip("198.51.100.5"), Of: used[2], Gateway: ip("192.0.2.2")},
		},
		Addresses: map[int][]netip.Prefix{
			must.Get(owner.kernel.Link("eth0"))(t).Index: {netip.MustParsePrefix("192.0.2.1/24"), netip.MustParsePrefix("2001:db8::1/64")},
		},
		DefaultRoutes: []netip.Addr{netip.IPv4Unspecified()},
		SourceRouted:  []netip.Addr{ip("192.0.2.201")},
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{}, netip.AddrPort{}, netip.Prefix{})); diff != "" {
		t.Errorf("DescribeService() differs (-want +got):\n%s", diff)
	}
}

// The sample of a host with clients from everywhere must fit into a reply.
func TestClientSampleIsLimited(t *testing.T) {
	owner, _ := newServiceHosts(t)
	owner.ip("route add default via 192.0.2.2")
	s := newClientSample(owner.kernel, doctor.ListenerSet{})
	for port := range uint16(doctor.MaxEndpoints + 100) {
		own := netip.AddrPortFrom(ip("192.0.2.200"), port)
		s.listeners[own] = true
		for network := range byte(2 * maxClientsPerPort) {
			s.add(traffic.Conn{Own: own, Peer: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(port), network, 1}), 50000)})
		}
	}
	if len(s.perPort) != doctor.MaxEndpoints || len(s.clients) != doctor.MaxClients || s.clients[maxClientsPerPort].Of.Port() != 1 {
		t.Errorf("the sample has %d ports and %d clients, want %d and %d, with %d of each port",
			len(s.perPort), len(s.clients), doctor.MaxEndpoints, doctor.MaxClients, maxClientsPerPort)
	}
}

func TestUnroutedClients(t *testing.T) {
	h, _ := newServiceHosts(t)
	h.ip("route add 10.0.0.0/8 via 192.0.2.2; route add blackhole 10.1.0.0/16; route add unreachable 10.2.0.0/16")
	routed := []netip.Addr{ip("10.0.0.4"), ip("192.0.2.1"), ip("192.0.2.4"), ip("2001:db8::4")}
	want := []netip.Addr{ip("10.1.0.4"), ip("10.2.0.4"), ip("198.51.100.4"), ip("2001:db8:1::4")}
	if got, err := UnroutedClients(h.kernel, slices.Concat(routed, want)); err != nil || !slices.Equal(got, want) {
		t.Errorf("UnroutedClients() = %v, %v; want %v", got, err, want)
	}
}

func TestSendSYN(t *testing.T) {
	t.Parallel()
	owner, standby := newServiceHosts(t)
	service := standby.listen("tcp", ":80")
	standby.NFT(t, `table inet t { chain c { type filter hook input priority 0
		tcp dport 82 drop; tcp dport 83 reject with icmpx admin-prohibited; tcp dport 84 reject; }; }`)
	want := map[uint16]doctor.SYNOutcome{
		80: doctor.SYNAccepted, 81: doctor.SYNRefused, 82: doctor.SYNUnanswered, 83: doctor.SYNRejected, 84: doctor.SYNRejected,
	}
	for from, to := range map[string]string{"192.0.2.1": "192.0.2.2", "2001:db8::1": "2001:db8::2"} {
		for port, outcome := range want {
			syn := doctor.SYN{From: ip(from), To: netip.AddrPortFrom(ip(to), port)}
			if got := SendSYN(t.Context(), owner.kernel, syn); got.Outcome != outcome {
				t.Errorf("SendSYN(%v) = %+v, want the outcome %s", syn, got, outcome)
			}
		}
	}
	must.Do(t, service.SetDeadline(time.Now().Add(nstest.QuietPeriod)))
	if _, err := service.Accept(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Accept() on the tested port returned the error %v, want a timeout because no handshake was completed", err)
	}
}

// A SYN that was not sent, or not waited for, says nothing about the port.
func TestSendSYNWithoutResult(t *testing.T) {
	owner, standby := newServiceHosts(t)
	standby.NFT(t, "table inet t { chain c { type filter hook input priority 0; tcp dport 80 drop; }; }")
	hurried, cancel := context.WithTimeout(t.Context(), dropPollInterval)
	defer cancel()
	for _, tt := range []struct {
		ctx      context.Context
		from, to string
	}{
		{hurried, "192.0.2.1", "192.0.2.2:80"},
		{t.Context(), "192.0.2.77", "192.0.2.2:80"},
		{t.Context(), "192.0.2.1", "198.51.100.4:80"},
	} {
		syn := doctor.SYN{From: ip(tt.from), To: netip.MustParseAddrPort(tt.to)}
		if got := SendSYN(tt.ctx, owner.kernel, syn); got.Outcome != "" || got.Error == "" {
			t.Errorf("SendSYN(%v) = %+v, want no outcome and an error", syn, got)
		}
	}
}
