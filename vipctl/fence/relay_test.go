package fence

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/vip/vipalias"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/tcpsegment"
)

// TestRelayedConnections moves both addresses from one host to another, and a connection to each
// continues, with either encapsulation. Only the new owner sends from the addresses, and only
// before its deadline.
func TestRelayedConnections(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		t.Run("parcels", func(t *testing.T) { testRelayedConnections(t, kind, relayCase{}) })
		t.Run("aliases", func(t *testing.T) { testRelayedConnections(t, kind, relayCase{probe: true}) })
	})
}

// TestRelayedConnectionsAcrossVersions runs the program of release 004fe3d9, which has no aliases,
// on either host. It is not parallel, because it replaces the package's program.
func TestRelayedConnectionsAcrossVersions(t *testing.T) {
	release := releasedObject(t, "004fe3d9")
	t.Run("older previous owner", func(t *testing.T) {
		testRelayedConnections(t, 0, relayCase{objects: [2][]byte{0: release}})
	})
	t.Run("older owner", func(t *testing.T) {
		testRelayedConnections(t, 0, relayCase{objects: [2][]byte{1: release}, probe: true})
	})
}

type relayCase struct {
	objects [2][]byte // the programs of the previous and the new owner; nil for the current one
	probe   bool      // the previous owner probes for support of aliases
}

// extendRelay makes the owner relay until the given time. A keepalive lasts only four seconds, and
// on a busy machine the test takes longer.
func extendRelay(t *testing.T, owner *Fence, until vipctl.Boottime) {
	t.Helper()
	for a, entry := range must.Get(readMap[relayEntry](owner.maps[relaysMap]))(t) {
		entry.Until = uint64(until)
		must.Do(t, owner.maps[relaysMap].Put(a.As16(), entry))
	}
}

func testRelayedConnections(t *testing.T, kind Kind, tt relayCase) {
	w := &town{}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	lan := nstest.New(t)
	last := nstest.New(t)
	next := nstest.New(t)
	client := nstest.New(t)
	w.run(t, lan, "ip link add br0 type bridge", "ip link set br0 up")
	for i, h := range []*nstest.Host{last, next, client} {
		port := fmt.Sprint("p", i)
		nstest.Connect(t, h, "eth0", lan, port)
		w.run(t, lan, "ip link set "+port+" master br0")
		h.AddAddr(t, "eth0", fmt.Sprintf("192.0.2.%d/24", i+1))
		h.AddAddr(t, "eth0", fmt.Sprintf("2001:db8::%d/64", i+1))
	}
	var fences []*Fence
	for i, h := range []*nstest.Host{last, next} {
		var f *Fence
		if tt.objects[i] == nil {
			f = open(t, h, kind)
		} else {
			withObject(t, tt.objects[i], func() { f = open(t, h, kind) })
		}
		cover(t, f)
		must(f.Attach("eth0"))
		if err := f.SetUplinks([]Uplink{{Index: indexOf(t, h, "eth0"), MAC: h.MAC(t, "eth0")}}); err != nil {
			t.Fatal(err)
		}
		guard(t, f, vip4, vip6)
		fences = append(fences, f)
	}
	old := fences[0]
	owner := fences[1]
	clientOf := map[netip.Addr]netip.Addr{
		vip4: netip.MustParseAddr("192.0.2.3"),
		vip6: netip.MustParseAddr("2001:db8::3"),
	}
	both := []netip.Addr{vip4, vip6}
	serve := func(h *nstest.Host, name string) {
		var l net.Listener
		h.Run(t, func() (err error) { l, err = net.Listen("tcp", ":80"); return err })
		t.Cleanup(func() { l.Close() })
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go func() {
					defer c.Close()
					b := make([]byte, 1)
					for {
						if _, err := io.ReadFull(c, b); err != nil {
							return
						}
						_, _ = c.Write([]byte(name))
					}
				}()
			}
		}()
	}
	serve(last, "a")
	serve(next, "b")
	dial := func(a netip.Addr) (c net.Conn) {
		t.Helper()
		client.Run(t, func() (err error) {
			c, err = net.DialTimeout("tcp", netip.AddrPortFrom(a, 80).String(), long)
			return err
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	says := func(c net.Conn, want string) {
		t.Helper()
		_ = c.SetDeadline(time.Now().Add(long))
		b := make([]byte, 1)
		if _, err := c.Write([]byte("?")); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, b); err != nil || string(b) != want {
			t.Fatalf("%s: %q, %v; want %q", c.RemoteAddr(), b, err, want)
		}
	}
	hour := Now() + vipctl.Boottime(time.Hour)
	must(old.SetUntil(both, hour))
	w.run(t, last, "ip addr add "+vip4.String()+"/24 dev eth0", "ip addr add "+vip6.String()+"/64 dev eth0 nodad")
	last.WaitForIPv6(t)
	conns := []net.Conn{dial(vip4), dial(vip6)}
	for _, c := range conns {
		says(c, "a")
	}
	must(old.SetUntil(both, 0))
	ear := lan.ListenPacket(t, "p0") // all that the last owner says
	must(old.RetainConns("eth0", both, hour))
	w.run(t, last, "ip link add k0 type veth peer name k1", "ip link set k0 up",
		"ip addr add "+vip4.String()+"/32 dev k0 scope host",
		"ip route del table local local "+vip4.String()+" dev k0", "ip addr del "+vip4.String()+"/24 dev eth0",
		"ip addr del "+vip6.String()+"/64 dev eth0",
		"ip route add local "+vip4.String()+" dev k0 table 7950",
		"ip -6 route add local "+vip6.String()+" dev k0 table 7950",
		"ip rule add not iif lo lookup 7950 pref 1", "ip -6 rule add not iif lo lookup 7950 pref 1")
	must(old.Delete(both))
	earlier := func(c net.Conn) { // the owner knows only of an earlier one of its own with the same ports
		from := c.LocalAddr().(*net.TCPAddr).AddrPort()
		to := c.RemoteAddr().(*net.TCPAddr).AddrPort()
		peer := from.Addr().As16()
		vip := to.Addr().As16()
		flow := binary.BigEndian.AppendUint16(append(peer[:], vip[:]...), from.Port())
		if notes := owner.maps[flowsMap]; notes != nil { // older programs have another map
			must(notes.Put(binary.BigEndian.AppendUint16(flow, to.Port()), [12]byte{10: 1})) // OPENED, long ago
		}
	}
	earlier(conns[0])
	earlier(conns[1])
	must(owner.RelayConns("eth0", both))
	extendRelay(t, owner, hour)
	must(owner.SetUntil(both, hour))
	w.run(t, next, "ip addr add "+vip4.String()+"/24 dev eth0", "ip addr add "+vip6.String()+"/64 dev eth0 nodad")
	next.WaitForIPv6(t)
	for _, a := range both {
		w.announce(t, next, "eth0", a)
	}
	for _, a := range both {
		w.announce(t, last, "eth0", a) // a keepalive
		extendRelay(t, owner, hour)
	}
	wantAliases := tt.probe && tt.objects[1] == nil
	for _, a := range both {
		frames, err := old.Keepalives(a, last.MAC(t, "eth0"))
		if must(err); tt.probe {
			packetFrom(t, last, "eth0", frames[1], nil)
		}
		var entry [32]byte // struct alias
		nstest.Eventually(t, "the probe is acknowledged", func() bool {
			return !wantAliases || old.maps[aliasesMap].Lookup(a.As16(), &entry) == nil &&
				[8]byte(entry[16:]) != [8]byte{}
		})
		if wantAliases { // the acknowledgement expires like a keepalive
			binary.NativeEndian.PutUint64(entry[16:], uint64(hour))
			must(old.maps[aliasesMap].Put(a.As16(), entry))
		}
	}
	aliasEar := lan.ListenPacket(t, "p0")
	for _, c := range conns {
		says(c, "a")
	}
	wait := short
	if wantAliases {
		wait = long
	}
	if got := nstest.WaitForFrame(t, aliasEar, wait,
		func(frame []byte) bool { return speaksAs(frame, vipalias.Of(vip4)) }); got != wantAliases {
		t.Errorf("the previous owner sends aliased packets: %v, want %v", got, wantAliases)
	}
	own := dial(vip4) // as if the group had come back to it, and a late packet went to the host that had it meanwhile
	earlier(own)
	w.run(t, client, fmt.Sprint("ip neigh replace ", vip4, " dev eth0 lladdr ", last.MAC(t, "eth0")))
	_, _ = own.Write([]byte("?"))
	w.run(t, client, fmt.Sprint("ip neigh del ", vip4, " dev eth0"))
	says(own, "b")
	says(dial(vip6), "b")
	speaks := func(from *nstest.Host) func([]byte) bool {
		mac := from.MAC(t, "eth0")
		return func(frame []byte) bool {
			return bytes.Equal(frame[6:12], mac) && (speaksAs(frame, vip4) || speaksAs(frame, vip6))
		}
	}
	if nstest.WaitForFrame(t, ear, short, speaks(last)) {
		t.Error("the last owner is heard as the address")
	}
	must(owner.SetUntil(both, 0))
	ear = client.ListenPacket(t, "eth0")
	for _, c := range conns {
		_, _ = c.Write([]byte("?"))
	}
	for _, a := range both { // a segment of the previous owner, which its fence encapsulates
		segment := tcpsegment.Header{
			From:  netip.AddrPortFrom(a, 80),
			To:    netip.AddrPortFrom(clientOf[a], 1),
			Flags: tcpsegment.ACK,
		}
		etherType := map[bool][]byte{true: etherTypeIPv4, false: etherTypeIPv6}[a.Is4()]
		packetFrom(t, last, "eth0",
			slices.Concat([]byte(client.MAC(t, "eth0")), last.MAC(t, "eth0"), etherType, segment.Packet()), nil)
	}
	if nstest.WaitForFrame(t, ear, short,
		func(frame []byte) bool { return speaksAs(frame, vip4) || speaksAs(frame, vip6) }) {
		t.Error("the owner passes on what the last owner says, and its deadline is over")
	}
	must(owner.Delete(both))
	for i, f := range fences { // else the map would be full one day
		if left, err := readMap[relayEntry](f.maps[relaysMap]); err != nil || len(left) != 2*(1-i) {
			t.Errorf("host %d still has a part in %v, %v", i, left, err)
		}
	}
}
