package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/hello"
)

// maxChangeOutage is the longest outage that a network change may cause.
const maxChangeOutage = 5 * time.Second

// A networkChange modifies the network configuration of a host.
type networkChange struct {
	name   string
	do     func(h *lab.Host)
	device string // the interface for the VIP afterwards; empty if the host can no longer be the owner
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
		ExtraGroups: `edge: {addresses: [10.9.0.200/24, {address: 10.9.0.201/24, interface: lan}, ` +
			`{address: "2001:db8::200/64", interface: lan}]}` + "\n",
	})
	addBridge(t, c.Lab, "clients")
	addBridge(t, c.Lab, "elsewhere")
	for _, n := range c.Nodes {
		plugClients(t, n.Host)
		must.Do(t, n.Start())
	}
	client := must.Get(c.Lab.AddHost("user", 110))(t)
	plugInto(t, client, "p", "clients")
	runIP(t, client, "addr", "add", "10.9.0.110/24", "dev", "eth0")
	waitHealthy(t, c)
	waitForEdgeOwner(t, c)
	probe := must.Get(client.StartProbe(edgeVIP.Addr(), lab.DefaultPeriod, 0))(t)

	n := waitForEdgeOwner(t, c)
	for _, ch := range bridgeChanges(t) {
		if ch.device == "" {
			// If n is still the owner, only missing hellos reveal this change. The bound on the
			// outage applies once n has monitored its new interface for hello.LostAfter.
			time.Sleep(hello.LostAfter)
		}
		applyNetworkChange(t, c, probe, n, ch)
	}
	for _, ch := range interfaceChanges(t) {
		applyNetworkChange(t, c, probe, waitForEdgeOwner(t, c), ch)
	}
	if both := lab.Overlaps([]lab.Trace{probe.Trace()}); len(both) > 0 {
		t.Errorf("during the network changes, the VIP had two owners for %v, want never", lab.TotalLength(both))
	}
	must.Do(t, probe.Err())

	// A node that loses its node address must report that, and not a network failure.
	lost := c.Nodes[0]
	runIP(t, lost.Host, "addr", "del", lost.Host.IPv4.String()+"/24", "dev", "eth0")
	waitUntil(t, "quorate status reports the missing node address in its first line", 10*time.Second, func() bool {
		_, out := runOn(t, lost.Host, lost.Binary, "status", "--socket", lost.Socket)
		return strings.Contains(strings.SplitN(out, "\n", 2)[0], "address is no longer configured")
	})
	runIP(t, lost.Host, "addr", "add", lost.Host.IPv4.String()+"/24", "dev", "eth0")
	waitHealthy(t, c)
}

// applyNetworkChange applies a change to n's host, and waits until the group is served correctly.
func applyNetworkChange(t *testing.T, c *lab.Cluster, probe *lab.Probe, n *lab.Node, change networkChange) {
	from := lab.Now()
	change.do(n.Host)
	problem := func(of *lab.Node) string {
		s, err := of.APIStatus(t.Context())
		if err != nil {
			return err.Error()
		}
		v, _ := s.GroupByName(edge)
		return v.Problem
	}
	desc := "the VIPs are served and the status is accurate after the change: " + change.name
	waitUntil(t, desc, 15*time.Second, func() bool {
		owner := waitForEdgeOwner(t, c)
		there := runIP(t, owner.Host, "-br", "addr", "show", "to", "10.9.0.200/31")
		complete := strings.Count(there, "\n") == 1 && strings.Contains(there, " 10.9.0.200/24 10.9.0.201/24 ")
		answered := len(probe.TraceBetween(lab.Now().Add(-10*lab.DefaultPeriod), lab.Now()).Replies) > 0
		placedCorrectly := owner != n || strings.HasPrefix(there, change.device)
		if change.device == "" {
			placedCorrectly = owner != n && strings.Contains(problem(n), "no interface's subnet contains 10.9.0.200")
		}
		return answered && complete && placedCorrectly &&
			problem(owner) == "" && (change.device == "" || problem(n) == "")
	})
	t.Logf("%s: recovered after %v", change.name, lab.Now().Sub(from).Round(time.Millisecond))
	outage := lab.Outage(probe.TraceBetween(from, lab.Now()).Replies, from, lab.Now()).Length()
	if outage > maxChangeOutage {
		t.Errorf("the change %q caused an outage of %v, want at most %v", change.name, outage, maxChangeOutage)
	}
}

// plugInto attaches the host's switch port with the given name prefix to a LAN.
func plugInto(t *testing.T, h *lab.Host, port, lan string) {
	must.Do(t, run("ip", "-n", h.Lab().SwitchNamespace(), "link", "set", port+h.Name, "master", lan))
}

// plugClients gives the host an interface on the client LAN.
func plugClients(t *testing.T, h *lab.Host) {
	plugEdge(t, h)
	plugInto(t, h, "e", "clients")
	runIP(t, h, "link", "property", "add", "dev", "eth1", "altname", "lan")
}

// bridgeChanges returns a sequence of changes that must be applied to the same host in order.
func bridgeChanges(t *testing.T) []networkChange {
	return []networkChange{
		{"the NIC becomes a bridge port", func(h *lab.Host) {
			mac := strings.Fields(runIP(t, h, "-br", "link", "show", "eth1"))[2]
			runIP(t, h, "link", "add", "br-ex", "address", mac, "type", "bridge",
				"forward_delay", "0", "mcast_snooping", "0")
			runIP(t, h, "link", "set", "br-ex", "up")
			runIP(t, h, "addr", "del", hostPrefix(h, "10.9.0."), "dev", "eth1")
			runIP(t, h, "link", "set", "eth1", "master", "br-ex")
			runIP(t, h, "link", "property", "del", "dev", "eth1", "altname", "lan")
			runIP(t, h, "link", "property", "add", "dev", "br-ex", "altname", "lan")
			runIP(t, h, "addr", "add", hostPrefix(h, "10.9.0."), "dev", "br-ex")
		}, "br-ex"},
		{"the bridge moves to another subnet", func(h *lab.Host) {
			plugInto(t, h, "e", "elsewhere")
			runIP(t, h, "addr", "del", hostPrefix(h, "10.9.0."), "dev", "br-ex")
			runIP(t, h, "addr", "add", hostPrefix(h, "10.99.0."), "dev", "br-ex")
		}, ""},
		{"the original configuration is restored", func(h *lab.Host) {
			plugInto(t, h, "e", "clients")
			runIP(t, h, "link", "del", "br-ex")
			runIP(t, h, "link", "property", "add", "dev", "eth1", "altname", "lan")
			runIP(t, h, "addr", "add", hostPrefix(h, "10.9.0."), "dev", "eth1")
		}, "eth1"},
	}
}

// interfaceChanges returns changes that distributions, hypervisors and operators make to a NIC.
// Each is applied to the current owner.
func interfaceChanges(t *testing.T) []networkChange {
	return []networkChange{
		{"the network service restarts", func(h *lab.Host) {
			runIP(t, h, "link", "set", "eth1", "down")
			runIP(t, h, "addr", "flush", "dev", "eth1")
			time.Sleep(300 * time.Millisecond)
			runIP(t, h, "link", "set", "eth1", "up")
			runIP(t, h, "addr", "add", hostPrefix(h, "10.9.0."), "dev", "eth1")
		}, "eth1"},
		{"the host gets another address in the subnet", func(h *lab.Host) {
			runIP(t, h, "addr", "del", hostPrefix(h, "10.9.0."), "dev", "eth1")
			runIP(t, h, "addr", "add", hostPrefix(h, "10.9.0.1"), "dev", "eth1")
		}, "eth1"},
		{"the NIC gets another MAC address and a smaller MTU", func(h *lab.Host) {
			runIP(t, h, "link", "set", "eth1", "address", "02:00:00:00:09:01", "mtu", "1400")
		}, "eth1"},
		{"the NIC is recreated", func(h *lab.Host) {
			runIP(t, h, "link", "del", "eth1")
			plugClients(t, h)
		}, "eth1"},
		{"IPv6 is briefly disabled", func(h *lab.Host) {
			for _, off := range []string{"1", "0"} {
				must.Do(t, h.Do(func() error {
					return os.WriteFile("/proc/sys/net/ipv6/conf/eth1/disable_ipv6", []byte(off), 0)
				}))
				time.Sleep(300 * time.Millisecond)
			}
		}, "eth1"},
		{"the NIC is renamed", func(h *lab.Host) {
			runIP(t, h, "link", "set", "eth1", "down")
			runIP(t, h, "link", "set", "eth1", "name", "ens5")
			runIP(t, h, "link", "set", "ens5", "up")
		}, "ens5"},
	}
}
