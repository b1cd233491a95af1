package relay

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// strictFirewall silently drops every packet of a connection whose SYN the host has not seen.
const strictFirewall = `nft 'table inet wall { chain pre { type filter hook prerouting priority 0;
	meta l4proto tcp ct state invalid drop; ct state new tcp flags != syn drop; }; }'`

// These scripts make the router drop, and then pass again, the last ACK of each handshake.
const (
	startDroppingACKs = `nft 'table inet lossy { chain f { type filter hook forward priority 0;
		tcp dport 80 tcp flags == ack drop; }; }'`
	stopDroppingACKs = "nft delete table inet lossy"
)

// TestKeptConnections checks on several kinds of host that connections continue after a move, that
// the old host notices when their clients end them, and that it resets the others in the end, even
// if their clients send nothing.
func TestKeptConnections(t *testing.T) {
	for name, tt := range map[string]struct {
		rigOptions
		firewall bool
	}{
		"plain":                {},
		"firewall":             {firewall: true},
		"container":            {rigOptions: rigOptions{container: true}},
		"bridge and container": {rigOptions{bridge: true, container: true}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, tt.rigOptions)
			if tt.firewall {
				r.sh(r.old.Host, strictFirewall)
				r.sh(r.next.Host, strictFirewall)
			}
			active := r.connect(r.client, "a")
			idle := r.connect(r.client, "a")
			halfClosed := r.connect(r.client, "a")
			closed := r.connect(r.client, "a")
			aborted := r.connect(r.client, "a")
			for _, c := range halfClosed {
				must.Do(t, c.SetReadBuffer(64<<10)) // most of the download must follow the move
			}
			r.send(halfClosed, string(downloadRequest))
			for _, c := range halfClosed {
				closeWrite(t, c)
			}
			r.move()
			r.echo(active, "hello")
			r.download(halfClosed, 1<<20)
			fresh := r.connect(r.client, "b")
			r.awaitCount(10)
			for i := range rigVIPs {
				nstest.Abort(t, aborted[i])
				must.Do(t, closed[i].Close())
			}
			r.awaitCount(6)
			r.stopPolling()
			if n, err := r.old.relay.StopRelay(t.Context(), r.old.vips()); n != 6 || err != nil {
				t.Errorf("StopRelay = %d, %v; want 6 connections reset and no error", n, err)
			}
			r.expectReset(slices.Concat(active, idle, halfClosed))
			r.echo(fresh, "hello")
		})
	}
}

// closeWrite closes the sending side of a connection and waits until the FIN is acknowledged.
func closeWrite(t *testing.T, c *net.TCPConn) {
	must.Do(t, c.CloseWrite())
	nstest.Eventually(t, "the server acknowledges the client's FIN", func() bool {
		var info *unix.TCPInfo
		withSocket(t, c, func(fd int) (err error) {
			info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			return err
		})
		return info.State == unix.BPF_TCP_FIN_WAIT2
	})
}

// TestKeptDownloadOnVirtio checks that a kept download uses segmentation offload, which a
// hypervisor performs only for IP packets.
func TestKeptDownloadOnVirtio(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{virtio: true})
	conns := r.connect(r.client, "a")
	r.move()
	r.send(conns, string(downloadRequest))
	for i, vip := range rigVIPs {
		atClient := r.client.ListenPacket(t, "eth0")
		isOffloaded := func(frame []byte) bool {
			const maxFrameLen, headersLen = 1514, 54
			return len(frame) > maxFrameLen && bytes.Contains(frame[:headersLen], vip.AsSlice())
		}
		nstest.Eventually(t, "an unsegmented packet from "+vip.String()+" reaches the client", func() bool {
			r.download(conns[i:i+1], 1<<20)
			return nstest.WaitForFrame(t, atClient, 0, isOffloaded)
		})
	}
}

// TestConnectionsAreKeptLate checks that the owner withholds its resets while the old host sends no
// keepalives, and that the old host finds the owner although it has missed the announcement.
func TestConnectionsAreKeptLate(t *testing.T) {
	t.Parallel()
	t.Run("host", func(t *testing.T) { testKeptLate(t, rigOptions{}) })
	t.Run("container", func(t *testing.T) { testKeptLate(t, rigOptions{container: true}) })
}

func testKeptLate(t *testing.T, opt rigOptions) {
	r := newRig(t, opt)
	conns := r.connect(r.client, "a")
	must.Do(t, r.old.fence.SetUntil(rigVIPs, 0))
	r.takeOver()
	r.connect(r.client, "b")
	r.send(conns, "hello")
	r.connect(r.client, "b") // by now the owner has handled the segments above
	must.Do(t, r.old.relay.RetainConns(r.old.vips(), time.Hour))
	r.startPolling()
	r.expect(conns, "hello")
}

// TestKeptHandshake delays the last ACK of a handshake until after the move. The service sends
// first, so the client sends nothing further. The old host must not accept new connections.
func TestKeptHandshake(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	r.sh(r.router, startDroppingACKs)
	conns := r.dial(r.client)
	r.move()
	r.awaitCount(len(conns))
	r.sh(r.router, stopDroppingACKs)
	r.expect(conns, "a")

	for _, vip := range rigVIPs {
		r.sh(r.router, fmt.Sprintf("ip neigh replace %s dev eth0 lladdr %s", vip, r.old.MAC(t, "eth0")))
		r.client.Run(t, func() error {
			c, err := net.DialTimeout("tcp", netip.AddrPortFrom(vip, 80).String(), nstest.QuietPeriod)
			if err != nil {
				return nil
			}
			t.Errorf("the previous owner accepted a new connection to %s after the move, want the dial to fail", vip)
			return c.Close()
		})
	}
}

func withSocket(t *testing.T, c *net.TCPConn, f func(fd int) error) {
	t.Helper()
	must.Do(t, must.Get(c.SyscallConn())(t).Control(func(fd uintptr) { must.Do(t, f(int(fd))) }))
}

// TestKeptConnectionsWithUnusualPackets covers IPv4 fragments, IPv6 extension headers, and the ICMP
// errors of path MTU discovery.
func TestKeptConnectionsWithUnusualPackets(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	conns := r.connect(r.client, "a")
	r.move()
	withSocket(t, conns[0], func(fd int) error {
		return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DONT)
	})
	for _, header := range []int{unix.IPV6_HOPOPTS, unix.IPV6_DSTOPTS} {
		const padding = "\x00\x00\x01\x04\x00\x00\x00\x00"
		withSocket(t, conns[1], func(fd int) error {
			return unix.SetsockoptString(fd, unix.IPPROTO_IPV6, header, padding)
		})
	}
	r.sh(r.router, `ip route add 192.0.2.200 dev eth0 mtu lock 600
		ip route add 198.51.100.2 dev far mtu lock 1280; ip route add 2001:db8:1::2 dev far mtu lock 1280`)
	r.echo(conns, strings.Repeat("x", 8000))
}

// TestLaterIPv6FragmentReachesOldHost checks that the owner forwards a fragment that has no ports.
func TestLaterIPv6FragmentReachesOldHost(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	r.move()
	fragment := slices.Concat[[]byte]([]byte{0x86, 0xdd, 0x60, 0, 0, 0, 0, 16, unix.IPPROTO_FRAGMENT, 64},
		netip.MustParseAddr("2001:db8::9").AsSlice(), rigVIPs[1].AsSlice(),
		[]byte{unix.IPPROTO_TCP, 0, 0, 64, 0, 0, 0, 1}, []byte("the tail"))
	atOld := r.old.ListenPacket(t, "eth0")
	nstest.Send(t, r.router.ListenPacket(t, "eth0"),
		slices.Concat[[]byte](r.next.MAC(t, "eth0"), r.router.MAC(t, "eth0"), fragment))
	toOld := slices.Concat[[]byte](r.old.MAC(t, "eth0"), r.next.MAC(t, "eth0"), fragment)
	isRelayed := func(frame []byte) bool { return bytes.Equal(frame, toOld) }
	if !nstest.WaitForFrame(t, atOld, nstest.LongTimeout, isRelayed) {
		t.Error("an IPv6 fragment sent to the new owner did not reach the previous owner, want it relayed")
	}
}

// TestRelayStateIsRestored removes, one by one, the kernel objects that kept connections need.
func TestRelayStateIsRestored(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	conns := r.connect(r.client, "a")
	r.move()
	for _, damage := range []string{
		"ip rule del iif eth0; ip -6 rule del iif eth0",
		fmt.Sprintf("ip -6 route flush table %d", r.old.relay.table),
		"ip link del " + r.old.relay.name,
	} {
		r.sh(r.old.Host, damage)
		r.awaitCount(len(conns)) // counting also repairs the damage
		r.echo(conns, damage)
	}
}

// TestUnrelayableConnectionsAreReset checks that clients on the next owner, and clients that are
// routed through another interface, are reset before the move, and that the others continue.
func TestUnrelayableConnectionsAreReset(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	nstest.Connect(t, r.old.Host, "eth1", r.router, "eth1")
	r.sh(r.router, `ip addr add 203.0.113.9/24 dev eth1; ip addr add 2001:db8:2::9/64 dev eth1 nodad
		echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter`)
	r.sh(r.old.Host, `ip addr add 203.0.113.1/24 dev eth1; ip addr add 2001:db8:2::1/64 dev eth1 nodad
		echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter
		ip addr add fe80::1/64 dev eth1 nodad
		ip route replace default via 203.0.113.9; ip route replace default via 2001:db8:2::9`)
	r.router.WaitForIPv6(t)
	r.old.WaitForIPv6(t)
	r.old.setUplinks(t, "eth0", "eth1")
	far := r.connect(r.client, "a")
	onNext := r.connect(r.next.Host, "a")
	near := r.connect(r.router, "a")
	err := r.old.relay.ResetUnrelayable(r.old.vips(), fsm.InstanceID{}, time.Minute)
	if err == nil || !strings.Contains(err.Error(), "does not route client") {
		t.Errorf("ResetUnrelayable with a client behind another interface = %v, want a \"does not route client\" error",
			err)
	}
	r.move()
	r.expectReset(slices.Concat(far, onNext))
	r.echo(near, "hello")
	r.awaitCount(len(near))
}

// TestClientOnNextOwnerIsResetLate checks that a few connections are examined even if the time has
// run out.
func TestClientOnNextOwnerIsResetLate(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	others := r.connect(r.client, "a")
	onNext := r.connect(r.next.Host, "a")
	must.Do(t, r.old.relay.ResetUnrelayable(r.old.vips(), fsm.InstanceID{}, -1))
	r.move()
	r.awaitCount(len(others))
	r.expectReset(onNext)
	r.echo(others, "hello")
}

// TestPrepareRecovers checks that a veth interface that is not up is not reused.
func TestPrepareRecovers(t *testing.T) {
	t.Parallel()
	r := newRig(t, rigOptions{})
	r.sh(r.old.Host, "ip link set "+r.old.relay.name+" down")
	conns := r.connect(r.client, "a")
	r.move()
	r.echo(conns, "hello")
}

// BenchmarkKeptDownload compares a download through virtio NICs, with offloads on, before and after
// a move. It fails if the kept download is ten times slower. If the hypervisor dropped large
// frames, the factor would be several hundred.
func BenchmarkKeptDownload(b *testing.B) {
	const size = 256 << 20
	var direct, kept time.Duration
	for b.Loop() {
		r := newRig(b, rigOptions{virtio: true})
		conns := r.connect(r.client, "a")
		r.send(conns, string(downloadRequest))
		measure := func() time.Duration {
			r.download(conns, size/8) // empties the buffers, and recovers from the move
			start := time.Now()
			r.download(conns, size)
			return time.Since(start)
		}
		direct += measure()
		r.move()
		kept += measure()
	}
	b.ReportMetric(float64(b.N*len(rigVIPs)*size)/1e6/direct.Seconds(), "direct-MB/s")
	ratio := direct.Seconds() / kept.Seconds()
	b.ReportMetric(ratio, "kept/direct")
	if ratio < 0.1 {
		b.Errorf("a kept download has %.3f times the speed of a direct one, want at least 0.1", ratio)
	}
}
