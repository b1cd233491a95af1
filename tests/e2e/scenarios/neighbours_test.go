package scenarios

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl"
)

// dropAnnouncements is an nftables script that drops incoming broadcast ARP and multicast neighbour
// advertisements.
const dropAnnouncements = `table netdev announcements {
chain in { type filter hook ingress device "eth0" priority 0; policy accept;
	ether type arp ether daddr ff:ff:ff:ff:ff:ff drop
	ether daddr & ff:ff:00:00:00:00 == 33:33:00:00:00:00 icmpv6 type nd-neighbor-advert drop
}
}`

// keepNeighbourEntries stops a host from verifying its neighbour entries for an hour. The host can
// then learn of a new owner only if it is notified.
func keepNeighbourEntries(t *testing.T, h *lab.Host) {
	t.Helper()
	for _, family := range []string{"ipv4", "ipv6"} {
		path := "/proc/sys/net/" + family + "/neigh/eth0/delay_first_probe_time"
		must.Do(t, h.Do(func() error { return os.WriteFile(path, []byte("3600"), 0) }))
	}
}

// TestEdgeNeighbours checks that a client that receives no broadcast announcements reaches a new
// owner without asking again, because the owner notifies it. It also runs a host that has the
// VIPs of another group, which no node may hold until that host removes them. When the host claims
// the owner's VIPs, it must be identified.
func TestEdgeNeighbours(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{
		IPv6:        true,
		ExtraGroups: "taken: {addresses: [10.0.0.201/24, \"2001:db8::201/64\"], interface: eth0}\n",
	})
	loadNFTables(t, c.Client.Host(), dropAnnouncements)
	clients := []*lab.Client{c.Client, must.Get(c.Client.Host().StartClient(lab.VIP6.Addr(), lab.DefaultPeriod))(t)}
	printer := addHost(t, c.Lab, "printer", 20)
	addresses := func(verb string) {
		for _, a := range []string{"10.0.0.201/24", "2001:db8::201/64"} {
			runIP(t, printer, "addr", verb, a, "dev", "eth0", "nodad")
		}
	}
	addresses("add")
	for _, n := range c.Nodes {
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	taken := func(ok func(lab.StatusVIP) bool) func() bool {
		return func() bool {
			return slices.ContainsFunc(c.Nodes, func(n *lab.Node) bool {
				s, err := n.APIStatus(t.Context())
				v, _ := s.GroupByName("taken")
				return err == nil && ok(v)
			})
		}
	}
	desc := "a node reports the MAC address of the host that has the VIPs"
	waitUntil(t, desc, 20*time.Second, taken(func(v lab.StatusVIP) bool {
		return v.State == "fault" && containsAll(v.Problem, "::201", printer.MAC.String()) ||
			containsAll(v.Problem, "10.0.0.201", printer.MAC.String())
	}))

	next := c.OtherNode(ownerOf(t, c))
	waitUntil(t, "the next owner knows the neighbours", 15*time.Second, func() bool {
		return status(t, next).Neighbours >= 4 // two entries each for the probe and the client
	})
	keepNeighbourEntries(t, c.Client.Host())
	must.Do(t, c.Move(t.Context(), next, next))
	for _, client := range clients {
		waitUntil(t, "the new owner serves the client at "+client.Target().String(), time.Second, func() bool {
			replies := client.Trace().Replies
			return len(replies) > 0 && replies[len(replies)-1].Host == next.Name
		})
	}
	waitHealthy(t, c)

	// The claims are repeated, because each owner counts only those that it has seen itself.
	send := newFrameSender(t, printer)
	claim := func() {
		must.Do(t, send(must.Get(vipctl.GratuitousARP(lab.VIP4.Addr(), printer.MAC[:], vipctl.ARPRequest))(t)))
		must.Do(t, send(must.Get(vipctl.UnsolicitedNA(lab.VIP6.Addr(), printer.MAC[:], false, vipctl.AllNodes))(t)))
	}
	waitUntil(t, "the owner identifies the host that claims its VIPs", 15*time.Second, func() bool {
		claim()
		g := groupOf(t, ownerOf(t, c))
		return len(g.Claims) == 2 && g.Claims[0].MAC == printer.MAC.String() && g.Claims[1].MAC == printer.MAC.String()
	})
	waitUntil(t, "every node reports the conflict", eventually.Slack, func() bool {
		claim()
		return !slices.ContainsFunc(c.Nodes, func(n *lab.Node) bool {
			return diagnose.Verdict(diagnose.Findings(fullStatus(t, n))) != finding.Unsafe
		})
	})
	for _, n := range c.Nodes {
		addrs := runIP(t, n.Host, "addr", "show", "dev", "eth0")
		if strings.Contains(addrs, "10.0.0.201/") || strings.Contains(addrs, "::201/") {
			t.Errorf("%s has a VIP that another host is using, want it on no node:\n%s", n.Name, addrs)
		}
	}
	addresses("del")
	waitUntil(t, "the group becomes active once the other host has removed its VIPs", eventually.Slack,
		taken(func(v lab.StatusVIP) bool { return v.State == "active" }))
}
