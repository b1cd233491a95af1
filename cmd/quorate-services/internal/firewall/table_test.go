package firewall

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// A portLab is a client and a node, which forwards every port of a VIP to port 8080 of a backend
// address, as if each were a NodePort.
type portLab struct {
	t            *testing.T
	client, node *nstest.Host
	vip, backend netip.Addr
	sctpPort     uint16 // the last source port
}

func newPortLab(t *testing.T, subnet netip.Prefix) *portLab {
	nstest.RequireRoot(t)
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("needs nft (apt-get install nftables)")
	}
	l := &portLab{t: t, client: nstest.New(t), node: nstest.New(t), backend: subnet.Addr().Next()}
	l.vip = l.backend.Next()
	nstest.Connect(t, l.client, "eth0", l.node, "eth0")
	inSubnet := func(a netip.Addr) string { return netip.PrefixFrom(a, subnet.Bits()).String() }
	l.node.AddAddr(t, "eth0", inSubnet(l.backend))
	l.node.AddAddr(t, "eth0", inSubnet(l.vip))
	l.client.AddAddr(t, "eth0", inSubnet(l.vip.Next()))
	family := "ip6"
	if l.vip.Is4() {
		family = "ip"
	}
	l.nft(fmt.Sprintf("table %s proxy { chain nat { type nat hook prerouting priority dstnat; "+
		"%[1]s daddr %s meta l4proto { tcp, udp, sctp } dnat to %s; }; }",
		family, l.vip, netip.AddrPortFrom(l.backend, 8080)))
	return l
}

func (l *portLab) nft(command string) {
	l.t.Helper()
	l.node.NFT(l.t, command)
}

func (l *portLab) sync(f *Tables, in Input) {
	l.t.Helper()
	l.node.Run(l.t, func() error { return f.Sync(in) })
}

// write writes the rules as another run of the program would.
func (l *portLab) write(r portRules, basic bool) {
	l.t.Helper()
	l.node.Run(l.t, func() error { return NewTables().portTable.Set(r.content(basic)) })
}

// sctpInit returns an SCTP packet with an INIT chunk (RFC 9260, section 3.3.2).
func sctpInit(from, to uint16) []byte {
	packet := append(make([]byte, 12), 1, 0, 0, 20, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1)
	binary.BigEndian.PutUint16(packet, from)
	binary.BigEndian.PutUint16(packet[2:], to)
	binary.LittleEndian.PutUint32(packet[8:], crc32.Checksum(packet, crc32.MakeTable(crc32.Castagnoli)))
	return packet
}

// send starts a connection to a port of the VIP. The UDP datagram needs several fragments.
func (l *portLab) send(protocol string, port uint16) error {
	to := netip.AddrPortFrom(l.vip, port).String()
	if protocol == "tcp" {
		sendSYN(to)
		return nil
	}
	payload := make([]byte, 4000)
	if protocol == "sctp" {
		l.sctpPort++
		protocol = "ip:132"
		to = l.vip.String()
		payload = sctpInit(l.sctpPort, port)
	}
	conn, err := net.Dial(protocol, to)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write(payload)
	return err
}

// sendSYN attempts a TCP connection. Nothing listens, so only the SYN matters. The wait for a reply
// starts once the socket exists, because a timeout could expire on a busy machine before the SYN is sent.
func sendSYN(to string) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	dialer := net.Dialer{Control: func(_, _ string, _ syscall.RawConn) error {
		time.AfterFunc(200*time.Millisecond, cancel)
		return nil
	}}
	if conn, err := dialer.DialContext(ctx, "tcp", to); err == nil {
		conn.Close()
	}
}

// expect checks for each protocol whether a new connection to a port of the VIP is forwarded.
func (l *portLab) expect(situation string, port uint16, want bool) {
	l.t.Helper()
	wait := 20 * time.Millisecond
	if want {
		wait = 5 * time.Second
	}
	for protocol, network := range map[string]string{"tcp": "ip:6", "udp": "ip:17", "sctp": "ip:132"} {
		var backend net.PacketConn
		l.node.Run(l.t, func() (err error) {
			backend, err = net.ListenPacket(network, l.backend.String())
			return err
		})
		l.client.Run(l.t, func() error { return l.send(protocol, port) })
		must.Do(l.t, backend.SetReadDeadline(time.Now().Add(wait)))
		_, _, err := backend.ReadFrom(make([]byte, 5000))
		must.Do(l.t, backend.Close())
		if got := err == nil; got != want {
			l.t.Errorf("%s: %s port %d is forwarded = %t, want %t", situation, protocol, port, got, want)
		}
	}
}

func (l *portLab) expectFiltered(situation string) {
	l.t.Helper()
	l.expect(situation, 80, true)
	l.expect(situation, 30080, false)
}

func TestPortFilter(t *testing.T) {
	for _, subnet := range []string{"192.0.2.0/24", "2001:db8::/64"} {
		t.Run(subnet, func(t *testing.T) {
			t.Parallel()
			l := newPortLab(t, netip.MustParsePrefix(subnet))
			vips := []netip.Addr{l.vip}
			withoutAPI := servingInput(vips)
			withoutAPI.ServicesKnown = false

			l.write(portRules{vips: vips, hostPortsOnly: true}, false)
			f := NewTables()
			l.sync(f, withoutAPI)
			l.expect("upgraded without the API server", 80, true)
			l.sync(f, servingInput(vips, 80, 30080))
			l.expect("with both ports in the Service", 30080, true)
			l.sync(f, servingInput(vips, 80))
			l.expectFiltered("after a port was removed")

			f = NewTables()
			l.sync(f, withoutAPI)
			l.expectFiltered("restarted without the API server")
			l.nft("delete table inet " + tableName)
			l.sync(f, withoutAPI)
			l.expectFiltered("after the table was deleted")
			l.write(f.rules, true)
			l.expectFiltered("with the basic rules")

			l.nft("delete table inet " + tableName)
			l.sync(NewTables(), withoutAPI)
			l.expect("rebooted without the API server", 30080, false)

			removeVIP := exec.Command("ip", "address", "flush", "dev", "eth0", "to", l.vip.String())
			l.node.Run(t, removeVIP.Run)
			l.client.Run(t, exec.Command("ip", "route", "add", l.vip.String(), "via", l.backend.String()).Run)
			l.expect("from a pod on a node without the VIP, whose rules are outdated", 80, true)
		})
	}
}

func TestLargestPortTable(t *testing.T) {
	l := newPortLab(t, netip.MustParsePrefix("2001:db8::/64"))
	var vips []netip.Addr
	for a := l.vip; len(vips) < config.MaxGroups; a = a.Next() {
		vips = append(vips, a)
	}
	f := NewTables()
	l.sync(f, servingInput(vips, 81, 82, 83, 84, 85))
	l.sync(f, servingInput(vips, 80, 81, 82, 83, 84))
	l.expectFiltered("with the largest configuration")
	l.node.Run(t, func() error {
		got, err := readPortRules(f.portTable)
		if !got.equal(f.rules) {
			t.Errorf("readPortRules() returned %d VIPs and %d ports, want the %d and %d that were written",
				len(got.vips), len(got.open), len(f.rules.vips), len(f.rules.open))
		}
		return err
	})
}

// confinedInput is like servingInput, and confines ARP for the VIP to the named interfaces.
func confinedInput(vip netip.Addr, port int32, names ...string) Input {
	in := servingInput([]netip.Addr{vip}, port)
	in.ARPInterfaces = map[netip.Addr][]string{vip: names}
	return in
}

// TestSavedRuleset saves the node's firewall with `nft list ruleset`. The copy must load anywhere,
// and the next pass must replace it.
func TestSavedRuleset(t *testing.T) {
	l := newPortLab(t, netip.MustParsePrefix("192.0.2.0/24"))
	l.nft("flush ruleset")
	f := NewTables()
	inputs := []Input{
		confinedInput(l.vip, 80, "eth0", "eth1", "5"),
		confinedInput(l.vip.Next(), 81, "bond0.7"),
		confinedInput(l.vip, 82),
		restrictedInput(l.vip, "10.0.0.0/8"),
		restrictedInput(l.vip, "0.0.0.0/5", "10.1.0.0/16", "11.0.0.1/32", "224.0.0.0/3"),
		restrictedInput(netip.MustParseAddr("2001:db8::1"), "2001:db8::/32", "fd00::/8"),
		{Status: nodestatus.Status{Quorum: true}, ARPInterfaces: map[netip.Addr][]string{}},
	}
	var copies []string
	for _, in := range inputs {
		l.sync(f, in)
		saved := l.node.Ruleset(t)
		nstest.New(t).NFT(t, saved)
		copies = append(copies, saved)
	}
	for i, in := range inputs {
		l.sync(f, in)
		for _, saved := range copies {
			for _, first := range []string{"", "flush ruleset\n"} {
				l.nft(first + saved)
				l.sync(f, Input{}) // the daemon is unreachable
				if got := l.node.Ruleset(t); got != copies[i] {
					t.Fatalf("ruleset after a pass:\n%s\nwant:\n%s\nThe loaded copy was:\n%s",
						got, copies[i], first+saved)
				}
			}
		}
		before := l.node.Handles(t)
		l.sync(f, in)
		l.sync(NewTables(), in)
		if after := l.node.Handles(t); !slices.Equal(after, before) {
			t.Errorf("handles after passes over intact tables = %q, want %q", after, before)
		}
	}
}

// TestConfineARP checks the rules for ARP with names that nft cannot load.
func TestConfineARP(t *testing.T) {
	l := newPortLab(t, netip.MustParsePrefix("192.0.2.0/24"))
	l.node.SetSysctls(t, "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.default.rp_filter=0")
	links := map[string]bool{"plain": true, `a"b`: true, "c*": true, `d\*`: true, "c0": false}
	allowed := []string{"a-name-that-is-too-long", `missing"`}
	for name, isAllowed := range links {
		nstest.Connect(t, l.client, name, l.node, name)
		if isAllowed {
			allowed = append(allowed, name)
		}
	}
	l.sync(NewTables(), confinedInput(l.vip, 80, allowed...))
	nstest.New(t).NFT(t, l.node.Ruleset(t))
	for name, want := range links {
		wait := nstest.QuietPeriod
		if want {
			wait = nstest.LongTimeout
		}
		conn := l.client.ListenPacket(t, name)
		if _, got := nstest.ProbeAddr(t, conn, l.client.MAC(t, name), l.vip, wait); got != want {
			t.Errorf("the node replies to ARP for the VIP on %s = %t, want %t", name, got, want)
		}
	}
}
