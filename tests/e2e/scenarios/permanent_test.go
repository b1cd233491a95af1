package scenarios

import (
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/fence"
)

// TestHostsPermanentVIP makes the VIPs of an active group permanent, and kills the owner. Its host
// must not serve them, even to local programs or on a new interface, and its next daemon must
// remove them.
func TestHostsPermanentVIP(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{IPv6: true})
	for _, n := range c.Nodes {
		for _, vip := range []string{lab.VIP4.String(), lab.VIP6.String()} {
			editConfig(t, n, vip, `{address: "`+vip+`", permanent: true}`)
		}
	}
	mustCLI(t, c, c.Nodes[0], "apply", c.Nodes[0].Config)
	waitHealthy(t, c)
	dead := ownerOf(t, c)
	waitUntil(t, "the VIPs are permanent and preferred", 15*time.Second, func() bool {
		addrs := runIP(t, dead.Host, "address", "show", "dev", "eth0")
		return !strings.Contains(addrs, "dynamic") && !strings.Contains(addrs, "deprecated")
	})
	if code, out := runOn(t, dead.Host, dead.Binary, "check", dead.Config); code != 0 {
		t.Errorf("quorate check on the owner exited with %d, want 0:\n%s", code, out)
	}

	must.Do(t, dead.Process().Kill())
	waitHealthy(t, c.Without(dead))
	checkNewInterfaceBlocked(t, dead)
	time.Sleep(fence.InboundDropPeriod) // the fence now relaxes its block of other VIPs
	for _, vip := range c.VIPAddrs() {
		if !hasAddress(t, dead, vip) {
			t.Errorf("%s is gone from the host of the killed daemon, want it to remain", vip)
		}
		service := net.JoinHostPort(vip.String(), strconv.Itoa(lab.EchoPort))
		if got := servedBy(t, dead.Host, service); got != "" {
			t.Errorf("a program on the host of the killed daemon reached %s on %s, want no reply", vip, got)
		}
	}

	must.Do(t, dead.Start())
	waitHealthy(t, c)
	waitOnlyOwnerHasVIPs(t, c)
}

// checkNewInterfaceBlocked gives the host of a dead daemon another interface on the LAN, and checks
// that a local program cannot send from the IPv6 VIP through it.
func checkNewInterfaceBlocked(t *testing.T, dead *lab.Node) {
	t.Helper()
	runIP(t, dead.Host, "link", "add", "late0", "link", "eth0", "up", "type", "macvlan", "mode", "bridge")
	defer runIP(t, dead.Host, "link", "del", "late0")
	to := netip.MustParseAddrPort("[2001:db8:1::9]:9")
	runIP(t, dead.Host, "route", "add", to.Addr().String(), "dev", "late0")
	from := netip.AddrPortFrom(lab.VIP6.Addr(), 0)
	err := dead.Host.Do(func() error {
		conn, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(from), net.UDPAddrFromAddrPort(to))
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.Write([]byte("?"))
		return err
	})
	if !errors.Is(err, syscall.EPERM) {
		t.Errorf("sending from %s through a new interface returned %v, want EPERM from nftables", from.Addr(), err)
	}
}
