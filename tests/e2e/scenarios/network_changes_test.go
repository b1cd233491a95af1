package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// served is how soon somebody has to answer again after each change.
const served = 5 * time.Second

// A change is one of the owner's networks.
type change struct {
	name   string
	do     func(h *lab.Host)
	device string // on which the host would have the address then; empty if another host must be the owner
}

// TestHostsRebuilt reconfigures the hosts' networks while their daemons run. One VIP has no
// configured interface, so it must follow its subnet. The others name an interface whose name
// passes to another interface. Clients and nodes use separate LANs, so the nodes stay connected
// throughout.
func TestHostsRebuilt(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{
		ProbeInterval: slowProbes,
		ExtraGroups:   "edge: {addresses: [10.9.0.200/24, {address: 10.9.0.201/24, interface: lan}, {address: \"2001:db8::200/64\", interface: lan}]}\n",
	})
	br := c.Lab.SwitchNamespace()
	for _, lan := range []string{"clients", "elsewhere"} {
		must.Do(t, run("ip", "-n", br, "link", "add", lan, "type", "bridge", "stp_state", "0", "forward_delay", "0",
			"mcast_snooping", "0"))
		must.Do(t, run("ip", "-n", br, "link", "set", lan, "up"))
	}
	for _, n := range c.Nodes {
		plugClients(t, n.Host)
		must.Do(t, n.Start())
	}
	client := must.Get(c.Lab.AddHost("user", 110))(t)
	plugInto(t, client, "p", "clients")
	ip(t, client, "addr", "add", "10.9.0.110/24", "dev", "eth0")
	healthy(t, c)
	edgeOwner(t, c)
	probe := must.Get(client.StartProbe(edgeVIP.Addr(), lab.DefaultPeriod, 0))(t)

	n := edgeOwner(t, c)
	for _, one := range bridged(t) {
		rebuilt(t, c, probe, n, one)
	}
	for _, one := range reset(t) {
		rebuilt(t, c, probe, edgeOwner(t, c), one)
	}
	if both := lab.Overlaps([]lab.Trace{probe.Trace()}); len(both) > 0 {
		t.Errorf("two owners for %v", lab.TotalLength(both))
	}
	must.Do(t, probe.Err())

	// The network of the nodes themselves: the one that has lost its address says so, and not that
	// its cable is bad.
	lost := c.Nodes[0]
	ip(t, lost.Host, "addr", "del", lost.Host.IPv4.String()+"/24", "dev", "eth0")
	until(t, "the node misses its own address", 10*time.Second, func() bool {
		_, out := call(t, lost.Host, lost.Binary, "status", "--socket", lost.Socket)
		return strings.Contains(strings.SplitN(out, "\n", 2)[0], "address is no longer configured")
	})
	ip(t, lost.Host, "addr", "add", lost.Host.IPv4.String()+"/24", "dev", "eth0")
	healthy(t, c)
	judgeWhole(t, c)
}

// rebuilt changes the networks of a node's host, and waits until the group is served as it should
// be.
func rebuilt(t *testing.T, c *lab.Cluster, probe *lab.Probe, n *lab.Node, to change) {
	from := lab.Now()
	to.do(n.Host)
	problem := func(of *lab.Node) string {
		s, err := of.APIStatus(t.Context())
		if err != nil {
			return err.Error()
		}
		v, _ := s.GroupByName(edge)
		return v.Problem
	}
	until(t, to.name+": somebody answers, and the status is true", 15*time.Second, func() bool {
		owner := edgeOwner(t, c)
		there := ip(t, owner.Host, "-br", "addr", "show", "to", "10.9.0.200/31")
		whole := strings.Count(there, "\n") == 1 && strings.Contains(there, " 10.9.0.200/24 10.9.0.201/24 ")
		answered := len(probe.TraceBetween(lab.Now().Add(-10*lab.DefaultPeriod), lab.Now()).Replies) > 0
		able := owner != n || strings.HasPrefix(there, to.device)
		if to.device == "" {
			able = owner != n && strings.Contains(problem(n), "no interface's subnet contains 10.9.0.200")
		}
		return answered && whole && able && problem(owner) == "" && (to.device == "" || problem(n) == "")
	})
	t.Logf("%s: all was well after %v", to.name, lab.Now().Sub(from).Round(time.Millisecond))
	if away := lab.Outage(probe.TraceBetween(from, lab.Now()).Replies, from, lab.Now()).Length(); away > served {
		t.Errorf("%s: nobody answered for %v, want %v at most", to.name, away, served)
	}
}

func plugInto(t *testing.T, h *lab.Host, port, lan string) {
	must.Do(t, run("ip", "-n", h.Lab().SwitchNamespace(), "link", "set", port+h.Name, "master", lan))
}

// plugClients gives the host a card on the clients' LAN.
func plugClients(t *testing.T, h *lab.Host) {
	plugEdge(t, h)
	plugInto(t, h, "e", "clients")
	ip(t, h, "link", "property", "add", "dev", "eth1", "altname", "lan")
}

// bridged has changes that follow each other on one host.
func bridged(t *testing.T) []change {
	return []change{
		{"the card becomes a port of a bridge", func(h *lab.Host) {
			mac := strings.Fields(ip(t, h, "-br", "link", "show", "eth1"))[2]
			ip(t, h, "link", "add", "br-ex", "address", mac, "type", "bridge", "forward_delay", "0", "mcast_snooping",
				"0")
			ip(t, h, "link", "set", "br-ex", "up")
			ip(t, h, "addr", "del", own(h, "10.9.0."), "dev", "eth1")
			ip(t, h, "link", "set", "eth1", "master", "br-ex")
			ip(t, h, "link", "property", "del", "dev", "eth1", "altname", "lan")
			ip(t, h, "link", "property", "add", "dev", "br-ex", "altname", "lan")
			ip(t, h, "addr", "add", own(h, "10.9.0."), "dev", "br-ex")
		}, "br-ex"},
		{"the bridge goes into another network", func(h *lab.Host) {
			plugInto(t, h, "e", "elsewhere")
			ip(t, h, "addr", "del", own(h, "10.9.0."), "dev", "br-ex")
			ip(t, h, "addr", "add", own(h, "10.99.0."), "dev", "br-ex")
		}, ""},
		{"all is as it was", func(h *lab.Host) {
			plugInto(t, h, "e", "clients")
			ip(t, h, "link", "del", "br-ex")
			ip(t, h, "link", "property", "add", "dev", "eth1", "altname", "lan")
			ip(t, h, "addr", "add", own(h, "10.9.0."), "dev", "eth1")
		}, "eth1"},
	}
}

// reset has changes that distributions, hypervisors and people make to the card of any host. Each
// happens to the owner.
func reset(t *testing.T) []change {
	return []change{
		{"the network service is started anew", func(h *lab.Host) {
			ip(t, h, "link", "set", "eth1", "down")
			ip(t, h, "addr", "flush", "dev", "eth1")
			time.Sleep(300 * time.Millisecond)
			ip(t, h, "link", "set", "eth1", "up")
			ip(t, h, "addr", "add", own(h, "10.9.0."), "dev", "eth1")
		}, "eth1"},
		{"the host gets another address of the network", func(h *lab.Host) {
			ip(t, h, "addr", "del", own(h, "10.9.0."), "dev", "eth1")
			ip(t, h, "addr", "add", own(h, "10.9.0.1"), "dev", "eth1")
		}, "eth1"},
		{"the card gets another hardware address, and a smaller MTU", func(h *lab.Host) {
			ip(t, h, "link", "set", "eth1", "address", "02:00:00:00:09:01", "mtu", "1400")
		}, "eth1"},
		{"the card is made anew", func(h *lab.Host) {
			ip(t, h, "link", "del", "eth1")
			plugClients(t, h)
		}, "eth1"},
		{"IPv6 is off for a moment", func(h *lab.Host) {
			for _, off := range []string{"1", "0"} {
				must.Do(t, h.Do(func() error {
					return os.WriteFile("/proc/sys/net/ipv6/conf/eth1/disable_ipv6", []byte(off), 0)
				}))
				time.Sleep(300 * time.Millisecond)
			}
		}, "eth1"},
		{"the card gets another name", func(h *lab.Host) {
			ip(t, h, "link", "set", "eth1", "down")
			ip(t, h, "link", "set", "eth1", "name", "ens5")
			ip(t, h, "link", "set", "ens5", "up")
		}, "ens5"},
	}
}
