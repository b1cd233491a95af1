package scenarios

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestHostsStayOff powers off two of five hosts and leaves them off until the owner's kernel has
// dropped their MAC addresses and failed to resolve them several times. Datagrams that wait for ARP
// must never fill the owner's UDP socket. The ARP timers are shortened so that seconds stand for
// minutes, and long group names make up for the longer lease.
func TestHostsStayOff(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const groups, lease = 100, time.Second
	longNames := strings.ReplaceAll(idleGroups(groups), ":\n  addresses", strings.Repeat("-x", 29)+":\n  addresses")
	c := newCluster(t, lab.ClusterOptions{
		ProbeInterval:  slowProbes,
		Nodes:          5,
		ExtraGroups:    longNames,
		Lease:          lease,
		AdvertInterval: 2 * lease,
	})
	// Without the client, the echo services send nothing, and sendBufferErrors covers only the daemon.
	c.Client.Close()
	must.Do(t, c.Form(t.Context()))
	owner := ownerOf(t, c)
	served := func() bool {
		s, err := owner.APIStatus(t.Context())
		return err == nil && len(s.VIPs) == groups+1 &&
			!slices.ContainsFunc(s.VIPs, func(v lab.StatusVIP) bool { return !v.Open })
	}
	waitUntil(t, "every group is served", eventually.Slack, served)
	for name, value := range map[string]string{
		"base_reachable_time_ms": "1000",
		"delay_first_probe_time": "1",
		"ucast_solicit":          "1",
	} {
		must.Do(t, owner.Host.Do(func() error {
			return os.WriteFile("/proc/sys/net/ipv4/neigh/eth0/"+name, []byte(value), 0)
		}))
	}

	off := c.Without(owner).Nodes[:2]
	for _, n := range off {
		must.Do(t, n.Host.Isolate())
		must.Do(t, n.Process().Kill())
	}
	for _, n := range off {
		waitUntil(t, "the owner resolves the MAC address of "+n.Name+" again", eventually.Slack, func() bool {
			return isResolving(t, owner.Host, n.Host)
		})
	}
	time.Sleep(10 * time.Second) // three attempts to resolve the addresses
	if full := sendBufferErrors(t, owner.Host); full != "0" {
		t.Errorf("with two hosts powered off, the owner's UDP send buffer was full %s times, want 0", full)
	}
	waitUntil(t, "every group is still served", eventually.Slack, served)
}

// isResolving reports whether h has no MAC address for peer and is sending ARP requests for it.
func isResolving(t *testing.T, h, peer *lab.Host) bool {
	t.Helper()
	var entries []netlink.Neigh
	must.Do(t, h.Do(func() (err error) {
		entries, err = netlink.NeighList(0, netlink.FAMILY_V4)
		return err
	}))
	return slices.ContainsFunc(entries, func(n netlink.Neigh) bool {
		return n.IP.String() == peer.IPv4.String() && n.State == netlink.NUD_INCOMPLETE
	})
}

// sendBufferErrors returns the host's counter of UDP sends that found the send buffer full. The
// counter covers all sockets of the host. It also includes datagrams that the fence dropped, such as
// a reply from a VIP whose lease has just expired.
func sendBufferErrors(t *testing.T, h *lab.Host) string {
	t.Helper()
	var snmp []byte
	must.Do(t, h.Do(func() (err error) {
		snmp, err = os.ReadFile("/proc/thread-self/net/snmp")
		return err
	}))
	var rows [][]string // the names, then the values
	for line := range strings.Lines(string(snmp)) {
		if strings.HasPrefix(line, "Udp:") {
			rows = append(rows, strings.Fields(line))
		}
	}
	return rows[1][slices.Index(rows[0], "SndbufErrors")]
}
