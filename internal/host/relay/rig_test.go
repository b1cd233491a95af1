package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/tests/testutil/virtionic"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
)

var rigVIPs = []netip.Addr{netip.MustParseAddr("192.0.2.200"), netip.MustParseAddr("2001:db8::200")}

// rigOptions selects how the two hosts of a rig are set up.
type rigOptions struct {
	virtio    bool // their NICs behave like virtio
	bridge    bool // the VIPs are on a bridge, with br_netfilter
	container bool // the service is behind a published port
}

// A rig has two hosts and a router on one LAN, and a client behind the router. The test plays
// the part of the daemons. The VIPs start on the host old.
type rig struct {
	t                   testing.TB
	lan, router, client *nstest.Host
	old, next           *rigHost
	stopPolling         func()
}

// A rigHost serves port 80. It sends its name, and then echoes. After it has received
// downloadRequest it sends an endless stream.
type rigHost struct {
	*nstest.Host
	link   string
	fence  *fence.Fence
	kernel *kernel.Kernel
	relay  *Relay
}

const downloadRequest = 'D'

func newRig(t testing.TB, opt rigOptions) *rig {
	r := &rig{t: t, lan: nstest.New(t), router: nstest.New(t), client: nstest.New(t)}
	nstest.Connect(t, r.router, "eth0", r.lan, "router")
	nstest.Connect(t, r.router, "far", r.client, "eth0")
	r.sh(r.lan, "ip link add br0 up type bridge mcast_snooping 0; ip link set router master br0")
	r.sh(r.router, enableForwarding+`
		ip addr add 192.0.2.9/24 dev eth0; ip addr add 2001:db8::9/64 dev eth0 nodad; ip addr add fe80::9/64 dev eth0 nodad
		ip addr add 198.51.100.1/24 dev far; ip addr add 2001:db8:1::1/64 dev far nodad; ip addr add fe80::9/64 dev far nodad`)
	r.sh(r.client, `ip addr add 198.51.100.2/24 dev eth0; ip addr add 2001:db8:1::2/64 dev eth0 nodad
		ip route add default via 198.51.100.1; ip route add default via 2001:db8:1::1`)
	r.router.WaitForIPv6(t)
	r.client.WaitForIPv6(t)
	r.old = r.addHost("a", 1, opt)
	r.next = r.addHost("b", 2, opt)
	if !r.next.fence.CanRelay() {
		t.Skip("relaying connections requires Linux 5.10")
	}
	r.old.relay.NodeMAC = func(string, fsm.InstanceID) net.HardwareAddr { return r.next.MAC(t, r.next.link) }
	r.serveVIPs(r.old)
	return r
}

const enableForwarding = "echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding"

// sh runs a shell script in a namespace.
func (r *rig) sh(h *nstest.Host, script string) {
	r.t.Helper()
	h.Run(r.t, func() error {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, out)
		}
		return nil
	})
}

func (r *rig) addHost(name string, number int, opt rigOptions) *rigHost {
	t := r.t
	h := &rigHost{Host: nstest.New(t), link: "eth0"}
	port := "port-" + name
	if opt.virtio {
		cable := must.Get(virtionic.Connect(h.Do, "eth0", r.lan.Do, port))(t)
		t.Cleanup(func() { cable.Close() })
	} else {
		nstest.Connect(t, h.Host, "eth0", r.lan, port)
	}
	r.sh(r.lan, "ip link set "+port+" master br0 up")
	r.sh(h.Host, "ip link set eth0 up")
	if opt.bridge {
		if _, err := os.Stat("/proc/sys/net/bridge"); err != nil {
			t.Skip("br_netfilter is not loaded")
		}
		h.link = "br0"
		r.sh(h.Host, fmt.Sprintf(`ip link add br0 up address 02:00:00:00:00:0%d type bridge mcast_snooping 0
			ip link set eth0 master br0
			cd /proc/sys/net/bridge; echo 1 >bridge-nf-call-iptables; echo 1 >bridge-nf-call-ip6tables`, number))
	}
	r.sh(h.Host, fmt.Sprintf(`ip addr add 192.0.2.%[1]d/24 dev %[2]s; ip addr add 2001:db8::%[1]d/64 dev %[2]s nodad
		ip addr add fe80::%[1]d/64 dev %[2]s nodad; ip route add default via 192.0.2.9; ip route add default via 2001:db8::9`,
		number, h.link))
	server := h.Host
	if opt.container {
		server = r.addContainer(h)
	}
	h.WaitForIPv6(t)
	r.startService(server, name)
	h.Run(t, func() (err error) {
		if h.kernel, err = kernel.Open(); err == nil {
			h.fence, err = fence.Open(fence.Options{Tag: "abc123"})
		}
		return err
	})
	h.relay = New(h.fence, h.kernel, "abc123")
	t.Cleanup(func() { must.Do(t, errors.Join(h.relay.Close(), h.fence.Close(), h.kernel.Close())) })
	must.Do(t, errors.Join(h.fence.Attach("eth0"), h.fence.Attach(h.link), h.fence.SetBlocklist(rigVIPs),
		h.relay.Prepare()))
	h.setUplinks(t, h.link)
	return h
}

// setUplinks registers the host's uplinks, which include the named interfaces, with its fence.
func (h *rigHost) setUplinks(t testing.TB, names ...string) {
	t.Helper()
	var uplinks []fence.Uplink
	for _, l := range must.Get(h.kernel.Uplinks(rigVIPs, names))(t) {
		uplinks = append(uplinks, fence.Uplink{Index: l.Index, MAC: l.MAC, Proxies: l.Proxies, Private: l.Private})
	}
	must.Do(t, h.fence.SetUplinks(uplinks))
}

func (r *rig) addContainer(h *rigHost) *nstest.Host {
	container := nstest.New(r.t)
	nstest.Connect(r.t, h.Host, "dock", container, "eth0")
	r.sh(h.Host, enableForwarding+`
		ip addr add 172.17.0.1/24 dev dock; ip addr add fd17::1/64 dev dock nodad; ip addr add fe80::1/64 dev dock nodad
		nft 'table inet published { chain pre { type nat hook prerouting priority -100;
			fib daddr type local tcp dport 80 dnat ip to 172.17.0.2;
			fib daddr type local tcp dport 80 dnat ip6 to fd17::2; }; }'`)
	r.sh(container, `ip addr add 172.17.0.2/24 dev eth0; ip addr add fd17::2/64 dev eth0 nodad
		ip route add default via 172.17.0.1; ip route add default via fd17::1`)
	container.WaitForIPv6(r.t)
	return container
}

func (r *rig) startService(h *nstest.Host, name string) {
	var l net.Listener
	h.Run(r.t, func() (err error) {
		// No TCP keepalives: an idle connection must be silent.
		config := net.ListenConfig{KeepAlive: -1}
		config.SetMultipathTCP(false)
		l, err = config.Listen(context.Background(), "tcp", ":80")
		return err
	})
	r.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(r.t.Context(), func() { c.Close() })
			go serveClient(c, name)
		}
	}()
}

func serveClient(c net.Conn, name string) {
	defer c.Close()
	buf := make([]byte, 1<<18)
	_, err := io.WriteString(c, name)
	for err == nil {
		var n int
		n, err = c.Read(buf)
		for n == 1 && buf[0] == downloadRequest && err == nil {
			_, err = c.Write(buf)
		}
		_, _ = c.Write(buf[:n]) // the next read reports any error
	}
}

func (h *rigHost) vips() []vipctl.Address {
	return []vipctl.Address{
		{Link: h.link, Prefix: netip.PrefixFrom(rigVIPs[0], 24)},
		{Link: h.link, Prefix: netip.PrefixFrom(rigVIPs[1], 64)},
	}
}

func (r *rig) serveVIPs(h *rigHost) {
	must.Do(r.t, h.fence.SetUntil(rigVIPs, clock.Read().Boot+vipctl.Boottime(time.Hour)))
	must.Do(r.t, h.kernel.AddAddresses(h.vips(), time.Hour))
	h.WaitForIPv6(r.t)
	must.Do(r.t, lan.Of(h.kernel).Announce(h.link, rigVIPs))
}

// move moves the VIPs from old to next in the order that the daemons use, and calls startPolling.
func (r *rig) move() {
	t := r.t
	old := r.old
	must.Do(t, old.fence.SetUntil(rigVIPs, 0))
	must.Do(t, old.relay.RetainConns(old.vips(), time.Hour))
	r.takeOver()
	r.startPolling()
}

// takeOver removes the VIPs from old, whose fence must be closed, and serves them on next.
func (r *rig) takeOver() {
	t := r.t
	old := r.old
	r.sh(old.Host, fmt.Sprintf("ip addr del %s dev %[3]s; ip addr del %[2]s dev %[3]s",
		old.vips()[0].Prefix, old.vips()[1].Prefix, old.link))
	must.Do(t, old.fence.Delete(rigVIPs))
	must.Do(t, r.next.relay.RelayToPrevious(r.next.vips(), fsm.InstanceID{}, time.Hour))
	r.serveVIPs(r.next)
}

// startPolling polls the relay until the old host knows the new owner, and then sends keepalives
// until stopPolling is called. It does not count connections in the background, because on a busy
// machine that could delay a keepalive beyond its timeout.
func (r *rig) startPolling() {
	t := r.t
	old := r.old
	nstest.Eventually(t, "the previous owner's fence learns the new owner's MAC address", func() bool {
		_, _ = r.poll() // awaitCount checks the result
		return old.fence.OwnerMAC(rigVIPs[0]) != nil && old.fence.OwnerMAC(rigVIPs[1]) != nil
	})
	must.Do(t, old.relay.sendKeepalives(old.link, rigVIPs))
	ctx, cancel := context.WithCancel(t.Context())
	var poller sync.WaitGroup
	r.stopPolling = func() { cancel(); poller.Wait() }
	t.Cleanup(r.stopPolling)
	poller.Go(func() {
		for syncx.Sleep(ctx, 100*time.Millisecond) {
			_ = old.relay.sendKeepalives(old.link, rigVIPs) // a failure shows as a reset
		}
	})
}

// poll calls PollRelay on the old host, bypassing its cache. A count is cached for twenty times as
// long as it took, which on a busy machine can be minutes.
func (r *rig) poll() (int, error) {
	relay := r.old.relay
	relay.countMu.Lock()
	relay.nextCountAt = time.Time{}
	relay.countMu.Unlock()
	return relay.PollRelay(r.old.vips())
}

// awaitCount waits until the old host counts want connections.
func (r *rig) awaitCount(want int) {
	r.t.Helper()
	desc := fmt.Sprintf("PollRelay on the previous owner returns %d connections and no error", want)
	nstest.Eventually(r.t, desc, func() bool {
		n, err := r.poll()
		return n == want && err == nil
	})
}

// dial opens a connection from a host to each VIP.
func (r *rig) dial(from *nstest.Host) (conns []*net.TCPConn) {
	r.t.Helper()
	from.Run(r.t, func() error {
		for _, vip := range rigVIPs {
			dialer := net.Dialer{Timeout: eventually.Slack, KeepAlive: -1}
			c, err := dialer.Dial("tcp", netip.AddrPortFrom(vip, 80).String())
			if err != nil {
				return err
			}
			r.t.Cleanup(func() { c.Close() })
			conns = append(conns, c.(*net.TCPConn))
		}
		return nil
	})
	return conns
}

// connect is like dial, and also waits for the greeting of the named host.
func (r *rig) connect(from *nstest.Host, name string) []*net.TCPConn {
	r.t.Helper()
	conns := r.dial(from)
	r.expect(conns, name)
	return conns
}

func (r *rig) send(conns []*net.TCPConn, text string) {
	r.t.Helper()
	for _, c := range conns {
		must.Do(r.t, c.SetDeadline(time.Now().Add(eventually.Slack)))
		must.Get(io.WriteString(c, text))(r.t)
	}
}

func (r *rig) expect(conns []*net.TCPConn, want string) {
	r.t.Helper()
	for _, c := range conns {
		must.Do(r.t, c.SetDeadline(time.Now().Add(eventually.Slack)))
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
			r.t.Fatalf("reading the client's connection to %s = %.20q, %v; want %.20q and no error",
				c.RemoteAddr(), got, err, want)
		}
	}
}

func (r *rig) echo(conns []*net.TCPConn, text string) {
	r.t.Helper()
	r.send(conns, text)
	r.expect(conns, text)
}

// download reads n bytes from each connection.
func (r *rig) download(conns []*net.TCPConn, n int) {
	r.t.Helper()
	buf := make([]byte, 1<<18)
	for _, c := range conns {
		must.Do(r.t, c.SetDeadline(time.Now().Add(eventually.Slack)))
		for total := 0; total < n; {
			read, err := c.Read(buf)
			if total += read; err != nil {
				r.t.Fatalf("the download from %s failed after %d bytes: %v; want %d bytes",
					c.RemoteAddr(), total, err, n)
			}
		}
	}
}

// expectReset waits, without sending anything, until the connections are reset.
func (r *rig) expectReset(conns []*net.TCPConn) {
	r.t.Helper()
	for _, c := range conns {
		must.Do(r.t, c.SetDeadline(time.Now().Add(eventually.Slack)))
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, syscall.ECONNRESET) {
			r.t.Errorf("reading the client's connection to %s ended with error %v, want ECONNRESET",
				c.RemoteAddr(), err)
		}
	}
}
