package bgp

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// inNamespace runs f in a new network namespace, and passes it a function that runs a shell script
// there.
func inNamespace(t *testing.T, f func(do func(script string))) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	done := make(chan bool)
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked: the thread ends with its namespace
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			t.Errorf("create a network namespace: %v", err)
			return
		}
		f(func(script string) {
			if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
				t.Errorf("setup script failed: %v: %s", err, out)
			}
		})
	}()
	<-done
}

// TestSource checks that the kernel chooses a session's source address, so that each uplink uses
// its own, except where it would choose a VIP: on an interface with no address, or only a
// link-local IPv6 one.
func TestSource(t *testing.T) {
	inNamespace(t, func(do func(string)) {
		do(`ip link set lo up; ip addr add 10.99.0.1/32 dev lo; ip addr add 2001:db8:99::1/128 dev lo nodad
for i in 1 2 3; do ip link add up$i type veth peer name leaf$i; ip link set up$i up; ip link set leaf$i up; done
ip addr add 10.0.1.1/24 dev up1; ip addr add 10.0.2.1/24 dev up2; ip route add 10.0.3.0/24 dev up3
ip addr add fe80::3/64 dev up3 nodad; ip route add 2001:db8:3::/64 dev up3`)
		s := New(Config{Address: netip.MustParseAddr("10.0.1.1"), Port: 179, IsVirtual: isVirtual})
		for _, tt := range []struct{ before, to, want string }{
			{"", "10.0.1.254", ""},
			{"", "10.0.2.254", ""},
			{"", "127.0.0.1", ""},
			{"", "10.0.3.254", "10.0.1.1"},
			{"", "2001:db8:3::254", "only VIPs"},
			{"ip addr add 2001:db9::7/128 dev lo nodad", "2001:db8:3::254", "2001:db9::7"},
			{"ip addr add 2001:db8:3::1/64 dev up3 nodad", "2001:db8:3::254", ""},
		} {
			do(tt.before)
			sess := &session{speaker: s, neighbor: netip.MustParseAddr(tt.to)}
			from, err := sess.sourceAddr(net.JoinHostPort(tt.to, "179"))
			got := ""
			if from.IsValid() {
				got = from.String()
			}
			if err != nil {
				got = err.Error()
			}
			if got != tt.want && (err == nil || !strings.Contains(got, tt.want)) {
				t.Errorf("sourceAddr(%s) after the setup %q = %q, want %q", tt.to, tt.before, got, tt.want)
			}
		}
	})
}

// TestConfiguredSource checks that a configured source address is used unless it is a VIP. This is
// checked at run time, because the node's file may not list all of the cluster's groups.
func TestConfiguredSource(t *testing.T) {
	s := New(Config{
		IsVirtual: isVirtual,
		Source:    []netip.Addr{netip.MustParseAddr("127.0.0.9"), netip.MustParseAddr("2001:db8:99::1")},
	})
	v4 := &session{speaker: s, neighbor: netip.MustParseAddr("127.0.0.1")}
	if a, err := v4.sourceAddr("127.0.0.1:179"); err != nil || a.String() != "127.0.0.9" {
		t.Errorf("sourceAddr(IPv4 neighbor) = %v, %v; want the configured source 127.0.0.9", a, err)
	}
	v6 := &session{speaker: s, neighbor: netip.MustParseAddr("::1")}
	if a, err := v6.sourceAddr("[::1]:179"); err == nil {
		t.Errorf("sourceAddr(IPv6 neighbor) with a VIP as the configured source = %v, want an error", a)
	}
}

// TestEcho checks that an echo returns only from a neighbor that forwards traffic to this host, and
// that a neighbor on this host does not count.
func TestEcho(t *testing.T) {
	inNamespace(t, func(do func(string)) {
		leaf := exec.Command("unshare", "--net", "sleep", "600")
		if err := leaf.Start(); err != nil {
			t.Errorf("start the neighbor's namespace: %v", err)
			return
		}
		defer func() { _ = leaf.Process.Kill(); _ = leaf.Wait() }()
		onLeaf := func(script string) { do(fmt.Sprintf("nsenter -t %d -n sh -ec '%s'", leaf.Process.Pid, script)) }
		do(fmt.Sprintf(`until [ "$(readlink /proc/%[1]d/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.01; done
ip link set lo up; ip link add eth0 type veth peer name leaf address 02:00:00:00:00:fe
ip link set leaf netns %[1]d; ip link set eth0 up
ip addr add 10.0.1.1/24 dev eth0; ip addr add 2001:db8:1::1/64 dev eth0 nodad
ip addr add 10.99.0.1/32 dev lo; ip addr add 2001:db8:99::1/128 dev lo nodad`,
			leaf.Process.Pid))
		onLeaf(`ip link set leaf up; ip addr add 10.0.1.254/24 dev leaf; ip addr add 2001:db8:1::254/64 dev leaf nodad
ip route add 10.99.0.1 via 10.0.1.1; ip route add 2001:db8:99::1 via 2001:db8:1::1`)
		// A real session would have created these neighbor entries.
		do("for a in 10.0.1.254 2001:db8:1::254; do ip neigh replace $a lladdr 02:00:00:00:00:fe dev eth0; done")
		s := New(Config{})
		s.Announce("web", Route{
			[]netip.Addr{netip.MustParseAddr("10.99.0.1"), netip.MustParseAddr("2001:db8:99::1")},
			4,
		})
		const forwarding = "/proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding"
		for _, tt := range []struct {
			what, before string
			wantEcho     bool
		}{
			{"neighbor does not forward", "echo 0 | tee " + forwarding, false},
			{"neighbor forwards", "echo 1 | tee " + forwarding, true},
			{
				"neighbor drops the VIPs",
				"ip route replace blackhole 10.99.0.1; ip route add blackhole 2001:db8:99::1 metric 1",
				false,
			},
		} {
			onLeaf(tt.before)
			for neighbor, local := range map[string]string{
				"10.0.1.254":      "10.0.1.1",
				"2001:db8:1::254": "2001:db8:1::1",
				"127.0.0.1":       "192.0.2.1",
				"10.0.1.1":        "10.0.1.1",
			} {
				n := &session{speaker: s, neighbor: netip.MustParseAddr(neighbor), local: netip.MustParseAddr(local)}
				if tt.wantEcho && strings.HasSuffix(neighbor, "254") {
					// An echo times out after a second, and the neighbor may need longer until its
					// IPv6 addresses are usable.
					eventually.True(t, "an echo returns from "+neighbor, 0, func() bool {
						return n.echo(t.Context()) == nil
					})
				} else if n.echo(t.Context()) == nil {
					t.Errorf("%s: echo(%s) = nil, want an error because the packet cannot return", tt.what, neighbor)
				}
			}
		}
	})
}
