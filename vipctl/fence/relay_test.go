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

	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/tcpsegment"
)

// TestRelayedConnections moves both addresses from one host to another, and a connection to each
// continues, with either encapsulation. Only the new owner sends from the addresses, and only
// before its deadline.
func TestRelayedConnections(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		t.Run("parcels", func(t *testing.T) { testRelayedConnections(t, kind, relayCase{}) })
		t.Run("aliases", func(t *testing.T) { testRelayedConnections(t, kind, relayCase{probe: true}) })
	})
}

type relayCase struct {
	probe bool // the previous owner probes for support of aliases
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

// A relayTest is a bridged LAN with a client, and two hosts between which the VIPs move.
type relayTest struct {
	relayCase
	lan, previous, owner, client *nstest.Host
	previousFence, ownerFence    *Fence
	vips                         []netip.Addr
	until                        vipctl.Boottime // a deadline that outlasts the test
}

// The replies of the TCP servers on the two hosts.
const (
	previousReply = "a"
	ownerReply    = "b"
)

func newRelayTest(t *testing.T, kind AttachMode, tt relayCase) *relayTest {
	r := &relayTest{
		relayCase: tt,
		lan:       nstest.New(t),
		previous:  nstest.New(t),
		owner:     nstest.New(t),
		client:    nstest.New(t),
		vips:      []netip.Addr{vip4, vip6},
		until:     Now() + vipctl.Boottime(time.Hour),
	}
	runCommands(t, r.lan, "ip link add br0 type bridge", "ip link set br0 up")
	for i, h := range []*nstest.Host{r.previous, r.owner, r.client} {
		port := fmt.Sprint("p", i)
		nstest.Connect(t, h, "eth0", r.lan, port)
		runCommands(t, r.lan, "ip link set "+port+" master br0")
		h.AddAddr(t, "eth0", fmt.Sprintf("192.0.2.%d/24", i+1))
		h.AddAddr(t, "eth0", fmt.Sprintf("2001:db8::%d/64", i+1))
	}
	newFence := func(h *nstest.Host) *Fence {
		f := openFence(t, h, kind)
		attachAll(t, f)
		must.Do(t, f.Attach("eth0"))
		must.Do(t, f.SetUplinks([]Uplink{uplinkOf(t, h, "eth0")}))
		setBlocklist(t, f, vip4, vip6)
		return f
	}
	r.previousFence = newFence(r.previous)
	r.ownerFence = newFence(r.owner)
	startTCPServer(t, r.previous, previousReply)
	startTCPServer(t, r.owner, ownerReply)
	return r
}

// startTCPServer runs a server on port 80 that responds to every byte with reply.
func startTCPServer(t *testing.T, h *nstest.Host, reply string) {
	var l net.Listener
	h.Run(t, func() (err error) {
		l, err = net.Listen("tcp", ":80")
		return err
	})
	t.Cleanup(func() { l.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		b := make([]byte, 1)
		for {
			if _, err := io.ReadFull(c, b); err != nil {
				return
			}
			_, _ = c.Write([]byte(reply))
		}
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go serve(c)
		}
	}()
}

// dial connects the client to port 80 of a VIP.
func (r *relayTest) dial(t *testing.T, vip netip.Addr) (c net.Conn) {
	t.Helper()
	r.client.Run(t, func() (err error) {
		c, err = net.DialTimeout("tcp", netip.AddrPortFrom(vip, 80).String(), long)
		return err
	})
	t.Cleanup(func() { c.Close() })
	return c
}

// checkReply sends a request on c, and fails the test unless the reply is want.
func checkReply(t *testing.T, c net.Conn, want string) {
	t.Helper()
	_ = c.SetDeadline(time.Now().Add(long))
	if _, err := c.Write([]byte("?")); err != nil {
		t.Fatalf("writing a request to %s failed: %v", c.RemoteAddr(), err)
	}
	b := make([]byte, 1)
	if _, err := io.ReadFull(c, b); err != nil || string(b) != want {
		t.Fatalf("reply from %s = %q, %v; want %q (the previous owner sends %q, the new owner %q)",
			c.RemoteAddr(), b, err, want, previousReply, ownerReply)
	}
}

func addVIPs(t *testing.T, h *nstest.Host) {
	t.Helper()
	runCommands(t, h, "ip addr add "+vip4.String()+"/24 dev eth0", "ip addr add "+vip6.String()+"/64 dev eth0 nodad")
	h.WaitForIPv6(t)
}

// retainConns makes the previous owner remove the VIPs, but keep its open connections.
func (r *relayTest) retainConns(t *testing.T) {
	must.Do(t, r.previousFence.RetainConns("eth0", r.vips, r.until))
	runCommands(t, r.previous,
		"ip link add k0 type veth peer name k1",
		"ip link set k0 up",
		"ip addr add "+vip4.String()+"/32 dev k0 scope host",
		"ip route del table local local "+vip4.String()+" dev k0",
		"ip addr del "+vip4.String()+"/24 dev eth0",
		"ip addr del "+vip6.String()+"/64 dev eth0",
		"ip route add local "+vip4.String()+" dev k0 table 7950",
		"ip -6 route add local "+vip6.String()+" dev k0 table 7950",
		"ip rule add not iif lo lookup 7950 pref 1",
		"ip -6 rule add not iif lo lookup 7950 pref 1")
	must.Do(t, r.previousFence.Delete(r.vips))
}

// addStaleFlow gives the owner a flow entry for an old connection of its own with the ports of c.
func (r *relayTest) addStaleFlow(t *testing.T, c net.Conn) {
	flows := r.ownerFence.maps[flowsMap]
	from := c.LocalAddr().(*net.TCPAddr).AddrPort()
	to := c.RemoteAddr().(*net.TCPAddr).AddrPort()
	key := flowKey{Client: from.Addr().As16(), VIP: to.Addr().As16()}
	binary.BigEndian.PutUint16(key.ClientPort[:], from.Port())
	binary.BigEndian.PutUint16(key.VIPPort[:], to.Port())
	const flowNew = 1 // FLOW_NEW in relay.bpf.h
	must.Do(t, flows.Put(key, flowEntry{WrittenAt: 0, Flags: flowNew}))
}

// takeOver makes the owner hold the VIPs, and relay the previous owner's connections.
func (r *relayTest) takeOver(t *testing.T) {
	must.Do(t, r.ownerFence.RelayConns("eth0", r.vips, nil, KeepaliveTimeout))
	extendRelay(t, r.ownerFence, r.until)
	must.Do(t, r.ownerFence.SetUntil(r.vips, r.until))
	addVIPs(t, r.owner)
	for _, vip := range r.vips {
		announce(t, r.owner, "eth0", vip)
	}
	for _, vip := range r.vips {
		announce(t, r.previous, "eth0", vip) // the fence turns this into a keepalive
		extendRelay(t, r.ownerFence, r.until)
	}
}

// probeAliases sends the previous owner's probes if r.probe is set, and waits for the
// acknowledgements.
func (r *relayTest) probeAliases(t *testing.T) {
	if !r.probe {
		return
	}
	aliases := r.previousFence.maps[aliasesMap]
	for _, vip := range r.vips {
		frames := must.Get(r.previousFence.RelayKeepaliveFrames(vip, r.previous.MAC(t, "eth0")))(t)
		sendFrame(t, r.previous, "eth0", frames[1])
		var entry aliasEntry
		nstest.Eventually(t, "the owner acknowledges the alias probe for "+vip.String(), func() bool {
			return aliases.Lookup(vip.As16(), &entry) == nil && entry.AckedUntil != 0
		})
		entry.AckedUntil = uint64(r.until) // otherwise it expires like a keepalive
		must.Do(t, aliases.Put(vip.As16(), entry))
	}
}

func isFromVIP(frame []byte) bool { return hasSender(frame, vip4) || hasSender(frame, vip6) }

// checkRelayStops closes the owner's fence, and checks that nothing more is relayed to the client.
func (r *relayTest) checkRelayStops(t *testing.T, conns []net.Conn) {
	must.Do(t, r.ownerFence.SetUntil(r.vips, 0))
	capture := r.client.ListenPacket(t, "eth0")
	for _, c := range conns {
		_, _ = c.Write([]byte("?"))
	}
	for _, vip := range r.vips { // send a segment, which the previous owner's fence encapsulates
		to := addrPort("192.0.2.3", 1)
		etherType := etherTypeIPv4
		if vip.Is6() {
			to = addrPort("2001:db8::3", 1)
			etherType = etherTypeIPv6
		}
		segment := tcpsegment.Header{From: netip.AddrPortFrom(vip, 80), To: to, Flags: tcpsegment.ACK}
		macs := slices.Concat([]byte(r.client.MAC(t, "eth0")), r.previous.MAC(t, "eth0"))
		sendFrame(t, r.previous, "eth0", slices.Concat(macs, etherType, segment.Packet()))
	}
	if nstest.WaitForFrame(t, capture, short, isFromVIP) {
		t.Error("the client got a frame from a VIP after the owner's fence closed, want nothing relayed")
	}
}

func testRelayedConnections(t *testing.T, kind AttachMode, tt relayCase) {
	r := newRelayTest(t, kind, tt)
	must.Do(t, r.previousFence.SetUntil(r.vips, r.until))
	addVIPs(t, r.previous)
	conns := []net.Conn{r.dial(t, vip4), r.dial(t, vip6)}
	for _, c := range conns {
		checkReply(t, c, previousReply)
	}

	// Move the VIPs.
	must.Do(t, r.previousFence.SetUntil(r.vips, 0))
	sinceMove := r.lan.ListenPacket(t, "p0") // captures everything that the previous owner sends
	r.retainConns(t)
	for _, c := range conns {
		r.addStaleFlow(t, c)
	}
	r.takeOver(t)
	r.probeAliases(t)

	// Open connections stay with the previous owner.
	sinceProbe := r.lan.ListenPacket(t, "p0")
	for _, c := range conns {
		checkReply(t, c, previousReply)
	}
	aliased := nstest.WaitForFrame(t, sinceProbe, timeoutFor(tt.probe), sentFrom(protocol.RelayAlias(vip4)))
	if aliased != tt.probe {
		t.Errorf("the previous owner sends aliased packets = %t, want %t", aliased, tt.probe)
	}

	// New connections go to the owner. They survive a packet that goes to the previous owner, as a
	// late packet does after a group has moved away and back.
	newConn := r.dial(t, vip4)
	r.addStaleFlow(t, newConn)
	previousMAC := r.previous.MAC(t, "eth0")
	runCommands(t, r.client, fmt.Sprint("ip neigh replace ", vip4, " dev eth0 lladdr ", previousMAC))
	_, _ = newConn.Write([]byte("?"))
	runCommands(t, r.client, fmt.Sprint("ip neigh del ", vip4, " dev eth0"))
	checkReply(t, newConn, ownerReply)
	checkReply(t, r.dial(t, vip6), ownerReply)

	leaked := func(frame []byte) bool { return bytes.Equal(frame[6:12], previousMAC) && isFromVIP(frame) }
	if nstest.WaitForFrame(t, sinceMove, short, leaked) {
		t.Error("the previous owner sent a frame from a VIP after the move, want only encapsulated frames")
	}
	r.checkRelayStops(t, conns)

	// Delete must remove the owner's relay entries, or the map would eventually fill up.
	must.Do(t, r.ownerFence.Delete(r.vips))
	if got, err := readMap[relayEntry](r.previousFence.maps[relaysMap]); err != nil || len(got) != 2 {
		t.Errorf("after Delete on the owner, the previous owner's relay entries = %v, %v; want 2 entries", got, err)
	}
	if got, err := readMap[relayEntry](r.ownerFence.maps[relaysMap]); err != nil || len(got) != 0 {
		t.Errorf("after Delete, the owner's relay entries = %v, %v; want none", got, err)
	}
}
