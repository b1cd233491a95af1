package oracle

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestFenceStopsAdvertsOnDedicatedLink sends adverts from both servers' hosts, as a daemon might that
// resumes after a pause. Only those of the owner may leave, and only until its lease ends. The link-local
// VIP is the hard case, because the fence takes fe80::200 on other links for an unrelated address.
func TestFenceStopsAdvertsOnDedicatedLink(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	vips := []netip.Prefix{lab.VIP4, netip.MustParsePrefix("fe80::200/64")}
	conf := ""
	for i, vip := range vips {
		conf += fmt.Sprintf("vrrp_instance v%d {\ninterface eth1\nvirtual_router_id 51\npriority <150|100>\n"+
			"virtual_ipaddress {\n%s dev eth0\n}\n}\n", i, vip)
	}
	s := newSite(t, pair{conf: conf})
	n1, n2 := s.servers[0], s.servers[1]
	s.startImported()
	wantOnlyAdvertiser := func(owner, other *server) {
		t.Helper()
		for _, vip := range vips {
			eventually.True(t, fmt.Sprintf("an advert of %s for %s passes", owner.Name, vip), 0, func() bool {
				return s.advertPasses(owner, vip.Addr())
			})
			if s.advertPasses(other, vip.Addr()) {
				t.Errorf("an advert of %s for %s passed while %s has the lease, want it dropped",
					other.Name, vip, owner.Name)
			}
		}
	}
	wantOnlyAdvertiser(n1, n2)
	must.Do(t, n1.daemon.Freeze())
	wantOnlyAdvertiser(n2, n1)
}

// advertPasses reports whether the client receives an advert for vip that the server sends on eth1. The
// advert has another VRID than the cluster, so that no daemon reacts to it.
func (s *site) advertPasses(from *server, vip netip.Addr) bool {
	s.t.Helper()
	network, to := "ip4:112", &net.IPAddr{IP: net.IPv4(10, 0, 79, 101)}
	if vip.Is6() {
		eth1 := must.Get(from.Netlink().LinkByName("eth1"))(s.t)
		network, to = "ip6:112", &net.IPAddr{IP: net.IPv6linklocalallnodes, Zone: strconv.Itoa(eth1.Attrs().Index)}
	}
	listen := func(h *lab.Host) (conn *net.IPConn) {
		must.Do(s.t, h.Do(func() (err error) {
			conn, err = net.ListenIP(network, nil)
			return err
		}))
		return conn
	}
	sender, receiver := listen(from.Host), listen(s.client)
	defer sender.Close()
	defer receiver.Close()
	const versionAndType, vrid, priority, count, centiseconds = 0x31, 99, 254, 1, 100
	advert := append([]byte{versionAndType, vrid, priority, count, 0, centiseconds, 0, 0}, vip.AsSlice()...)
	_, _ = sender.WriteToIP(advert, to) // may fail if the fence drops the packet
	must.Do(s.t, receiver.SetReadDeadline(time.Now().Add(500*time.Millisecond)))
	received := make([]byte, 1500)
	n, _, _ := receiver.ReadFromIP(received)
	return bytes.Equal(received[:n], advert)
}
