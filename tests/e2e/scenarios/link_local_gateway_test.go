package scenarios

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// plugLAN creates a LAN, and connects each host to it through an interface with the LAN's name.
func plugLAN(t *testing.T, lan string, hosts ...*lab.Host) {
	t.Helper()
	br := hosts[0].Lab().SwitchNamespace()
	addBridge(t, hosts[0].Lab(), lan)
	for _, h := range hosts {
		port := lan + "-" + h.Name
		must.Do(t, run("ip", "link", "add", port, "netns", br,
			"type", "veth", "peer", "name", lan, "netns", h.Namespace()))
		must.Do(t, run("ip", "-n", br, "link", "set", port, "master", lan, "up"))
		runIP(t, h, "link", "set", lan, "up")
	}
}

// gatewayMAC returns the MAC address at which a host reaches fe80::1 on an interface, or "" if the
// address is unreachable.
func gatewayMAC(t *testing.T, h *lab.Host, device string) string {
	t.Helper()
	answered := false
	must.Do(t, h.Do(func() error {
		_ = run("ip", "-6", "neigh", "flush", "dev", device)
		d := net.Dialer{Timeout: time.Second}
		conn, err := d.Dial("tcp", "[fe80::1%"+device+"]:9")
		if answered = errors.Is(err, syscall.ECONNREFUSED); err == nil {
			return errors.Join(errors.New("port 9 is open: the test expects it closed"), conn.Close())
		}
		return nil
	}))
	if !answered {
		return ""
	}
	_, out := runOn(t, h, "ip", "-6", "neigh", "show", "fe80::1", "dev", device)
	_, mac, _ := strings.Cut(out, "lladdr ")
	return strings.Fields(mac + " ")[0]
}

// TestHostsGatewayOfManyLANs makes the cluster the gateway of several LANs, with the same
// link-local address and a separate virtual router on each. One node must serve all LANs, including
// after a move, a restart, and the loss of the owner or of one LAN. Each host also has that address
// on an unrelated link, where it must stay.
func TestHostsGatewayOfManyLANs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	lans := []string{"red", "green", "blue"}
	groups := ""
	for i, lan := range lans {
		groups += fmt.Sprintf("%s: {addresses: [\"fe80::1/64\"], interface: %[1]s, "+
			"vmac: %v, vrrp: {id: %d, interval: %v}}\n",
			lan, i > 0, 100+i, lab.LongAdvertInterval)
	}
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, ExtraGroups: groups})
	client := addHost(t, c.Lab, "guest", 110)
	hosts := []*lab.Host{client}
	for _, n := range c.Nodes {
		hosts = append(hosts, n.Host)
	}
	for _, lan := range lans {
		plugLAN(t, lan, hosts...)
	}
	for _, n := range c.Nodes {
		runIP(t, n.Host, "link", "add", "docker0", "type", "bridge")
		runIP(t, n.Host, "addr", "add", "fe80::1/64", "dev", "docker0", "nodad")
		runIP(t, n.Host, "link", "set", "docker0", "up")
		must.Do(t, n.Start())
	}
	waitServed := func(when string, by func(owner string) bool) (owner string) {
		t.Helper()
		waitUntil(t, "the expected node serves all LANs "+when, eventually.Slack, func() bool {
			first, err := c.Nodes[0].APIStatus(t.Context())
			if err != nil {
				first, err = c.Nodes[1].APIStatus(t.Context())
			}
			if err != nil {
				return false
			}
			owner = ""
			for _, lan := range lans {
				g, ok := first.GroupByName(lan)
				if !ok || !g.Open || owner != "" && g.Owner != owner || gatewayMAC(t, client, lan) == "" {
					return false
				}
				owner = g.Owner
			}
			return by(owner)
		})
		return owner
	}
	owner := waitServed("after startup", func(string) bool { return true })
	other := c.Nodes[0]
	if other.Name == owner {
		other = c.Nodes[1]
	}
	waitUntilFaultTolerant(t, c)
	mustCLI(t, c, other, "move", "green", other.Name)
	if owner = waitServed("after one group was moved", func(string) bool { return true }); owner != other.Name {
		t.Fatalf("after one group was moved, %s serves the LANs, want %s", owner, other.Name)
	}
	runIP(t, other.Host, "link", "set", "blue", "down")
	owner = waitServed("after the owner has lost one LAN", func(now string) bool { return now != owner })
	runIP(t, other.Host, "link", "set", "blue", "up")
	must.Do(t, c.Node(owner).Process().Kill())
	waitServed("after the owner was killed", func(now string) bool { return now != owner })
	for _, n := range c.Nodes {
		_, out := runOn(t, n.Host, "ip", "-6", "addr", "show", "dev", "docker0")
		if !strings.Contains(out, "fe80::1/64") {
			t.Errorf("%s no longer has fe80::1/64 on docker0, want the unmanaged address to stay:\n%s", n.Name, out)
		}
	}
}

// TestHostsGatewayByVRRP makes two standalone VRRP routers the gateway of two LANs in the same way.
// The backup receives the other router's adverts on each LAN. It must take over on a LAN that the
// other router loses, and on both LANs when the other router exits.
func TestHostsGatewayByVRRP(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, Nodes: 2})
	client := addHost(t, c.Lab, "guest", 110)
	lans := []string{"red", "green"}
	for _, lan := range lans {
		plugLAN(t, lan, client, c.Nodes[0].Host, c.Nodes[1].Host)
	}
	for i, n := range c.Nodes {
		text := fmt.Sprintf("{election: vrrp, node: %s, socket: %s, vips: {", n.Name, n.Socket)
		for _, lan := range lans {
			text += fmt.Sprintf("%s: {addresses: [\"fe80::1/64\"], interface: %[1]s, "+
				"vrrp: {id: 51, priority: %d, interval: 100ms}}, ",
				lan, 200-50*i)
		}
		must.Do(t, os.WriteFile(n.Config, []byte(text+"}}"), 0o644))
		must.Do(t, n.Start())
	}
	waitServed := func(when string, by ...*lab.Node) {
		t.Helper()
		for i, lan := range lans {
			mac := strings.Fields(runIP(t, by[i].Host, "-br", "link", "show", lan))[2]
			waitUntil(t, by[i].Name+" serves "+lan+" "+when, eventually.Slack, func() bool {
				return gatewayMAC(t, client, lan) == mac
			})
		}
	}
	best := c.Nodes[0]
	backup := c.Nodes[1]
	waitServed("after startup", best, best)
	runIP(t, best.Host, "link", "set", "red", "down")
	waitServed("after the preferred router has lost the LAN red", backup, best)
	must.Do(t, best.Process().Stop(10*time.Second))
	waitServed("after the preferred router has exited", backup, backup)
}
