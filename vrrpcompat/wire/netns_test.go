package wire

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vrrpcompat"
)

// waitTimeout limits every wait for the kernel or keepalived. It is not a performance bound.
const waitTimeout = 3 * time.Minute

var netnsCount atomic.Int32

// newNetns creates an empty network namespace that is deleted when the test ends.
func newNetns(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("network namespaces and raw sockets need root")
	}
	name := fmt.Sprintf("qt-wire-%d-%d", os.Getpid(), netnsCount.Add(1))
	run(t, "ip", "netns", "add", name)
	t.Cleanup(func() { run(t, "ip", "netns", "del", name) })
	run(t, "ip", "-n", name, "link", "set", "lo", "up")
	return name
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("setup command %q failed: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// in calls f on a new thread in the namespace. Sockets that f opens stay in the namespace and can
// be used from any thread.
func in[T any](t *testing.T, netns string, f func() (T, error)) (T, error) {
	t.Helper()
	type result struct {
		v   T
		err error
	}
	done := make(chan result)
	go func() {
		runtime.LockOSThread() // never unlocked: the runtime discards the thread
		var r result
		if r.err = enter(netns); r.err == nil {
			r.v, r.err = f()
		}
		done <- r
	}()
	r := <-done
	return r.v, r.err
}

// setSysctl sets a kernel parameter in the host's namespace. name is a path below /proc/sys.
func (h host) setSysctl(t *testing.T, name, value string) {
	t.Helper()
	_, err := in(t, h.netns, func() (any, error) { return nil, os.WriteFile("/proc/sys/"+name, []byte(value), 0) })
	if err != nil {
		t.Fatal(err)
	}
}

func enter(netns string) error {
	fd, err := unix.Open("/run/netns/"+netns, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Setns(fd, unix.CLONE_NEWNET), unix.Close(fd))
}

// A host is a namespace with one interface.
type host struct {
	netns, ifname string
}

// newHosts creates two hosts connected by a veth pair, with 192.0.2.1 on wa and 192.0.2.2 on wb.
// Duplicate address detection is disabled.
func newHosts(t *testing.T) (a, b host) {
	t.Helper()
	a, b = host{newNetns(t), "wa"}, host{newNetns(t), "wb"}
	connect(t, a, b)
	return a, b
}

// connect creates the veth pair between two hosts.
func connect(t *testing.T, a, b host) {
	t.Helper()
	connectAs(t, a, b, "192.0.2")
	for _, h := range []host{a, b} {
		h.source(t, vrrpcompat.IPv6)
	}
}

func connectAs(t *testing.T, a, b host, network string) {
	t.Helper()
	run(t, "ip", "-n", a.netns, "link", "add", a.ifname, "type", "veth", "peer", "name", b.ifname, "netns", b.netns)
	for _, h := range []host{a, b} {
		h.setSysctl(t, "net/ipv6/conf/"+h.ifname+"/accept_dad", "0")
	}
	run(t, "ip", "-n", a.netns, "addr", "add", network+".1/24", "dev", a.ifname)
	run(t, "ip", "-n", b.netns, "addr", "add", network+".2/24", "dev", b.ifname)
	for _, h := range []host{a, b} {
		run(t, "ip", "-n", h.netns, "link", "set", h.ifname, "up")
	}
}

// in returns an Options.In that runs its argument in the host's namespace.
func (h host) in(t *testing.T) func(func() error) error {
	return func(f func() error) error {
		_, err := in(t, h.netns, func() (struct{}, error) { return struct{}{}, f() })
		return err
	}
}

// source waits until the host has an address to send from, and returns it.
func (h host) source(t *testing.T, f vrrpcompat.Family) netip.Addr {
	t.Helper()
	tr := must.Get(New(Options{Receive: func(*Packet) {}, In: h.in(t)}))(t)
	defer tr.Close()
	var addr netip.Addr
	waitFor(t, "a source address on "+h.ifname, func() error {
		var err error
		addr, err = tr.Source(h.ifname, f, f.Group())
		return err
	})
	return addr
}

// mac returns the MAC address of the host's interface.
func (h host) mac(t *testing.T) net.HardwareAddr {
	t.Helper()
	ifi := must.Get(in(t, h.netns, func() (*net.Interface, error) { return net.InterfaceByName(h.ifname) }))(t)
	return ifi.HardwareAddr
}

// A station is a Transport that runs until the test ends, with channels for its callbacks.
type station struct {
	*Transport
	host
	received chan Packet
	sources  chan sourceChange
}

type sourceChange struct {
	device       string
	family       vrrpcompat.Family
	peer, source netip.Addr
}

// station listens on the host's interface for both families.
func (h host) station(t *testing.T, isVirtual func(netip.Addr) bool) *station {
	t.Helper()
	s := &station{host: h, received: make(chan Packet, 4096), sources: make(chan sourceChange, 64)}
	s.start(t, Options{
		Receive: func(p *Packet) {
			kept := *p
			kept.Payload = slices.Clone(p.Payload)
			kept.MAC = slices.Clone(p.MAC)
			s.received <- kept
		},
		IsVirtual: isVirtual,
		SourceChanged: func(device string, family vrrpcompat.Family, peer, source netip.Addr) {
			s.sources <- sourceChange{device, family, peer, source}
		},
	})
	for _, f := range families {
		must.Do(t, s.Listen(h.ifname, f))
	}
	return s
}

func (s *station) start(t *testing.T, opts Options) {
	t.Helper()
	opts.In = s.in(t)
	tr := must.Get(New(opts))(t)
	s.Transport = tr
	t.Cleanup(func() {
		if err := tr.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
	})
	background.Run(t, tr.Run)
}

// path is the multicast path of the host's interface.
func (h host) path(f vrrpcompat.Family) Path { return Path{Device: h.ifname, Family: f} }

// encoding returns an EncodeFunc function for the advert.
func encoding(a vrrpcompat.Advert, sum vrrpcompat.Checksum) EncodeFunc {
	return func(dst []byte, from, to netip.Addr) ([]byte, error) { return a.AppendTo(dst, from, to, sum) }
}

// sendAdvert sends an advert by multicast.
func (s *station) sendAdvert(a vrrpcompat.Advert) error {
	return s.Send(s.path(vrrpcompat.FamilyOf(a.Addresses[0])), encoding(a, vrrpcompat.ChecksumPseudoHeader))
}

// next waits for the next packet.
func (s *station) next(t *testing.T) Packet {
	t.Helper()
	select {
	case p := <-s.received:
		return p
	case <-time.After(waitTimeout):
		t.Fatalf("received no packet on %s within %s, want one", s.ifname, waitTimeout)
		return Packet{}
	}
}

// mustDecode decodes a packet that must be a valid advert.
func mustDecode(t *testing.T, p Packet, peers ...Peer) (vrrpcompat.Advert, vrrpcompat.Checksum) {
	t.Helper()
	meta, why := p.Admit(peers)
	if why != 0 {
		t.Fatalf("Admit(%+v) rejected the packet with reason %v, want it accepted", p, why)
	}
	a, sum, err := vrrpcompat.Decode(p.Payload, meta, nil)
	must.Do(t, err)
	return a, sum
}

// waitFor polls until try returns nil.
func waitFor(t *testing.T, what string, try func() error) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %s waiting for %s: %v", waitTimeout, what, err)
		}
	}
}
