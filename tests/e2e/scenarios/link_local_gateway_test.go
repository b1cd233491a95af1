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

// plugLAN gives the hosts a card on a LAN of its own.
func plugLAN(t *testing.T, lan string, hosts ...*lab.Host) {
	t.Helper()
	br := hosts[0].Lab().SwitchNamespace()
	must.Do(t, run("ip", "-n", br, "link", "add", lan, "type", "bridge", "stp_state", "0", "forward_delay", "0",
		"mcast_snooping", "0"))
	must.Do(t, run("ip", "-n", br, "link", "set", lan, "up"))
	for _, h := range hosts {
		port := lan + "-" + h.Name
		must.Do(t, run("ip", "link", "add", port, "netns", br, "type", "veth", "peer", "name", lan, "netns", h.Namespace()))
		must.Do(t, run("ip", "-n", br, "link", "set", port, "master", lan, "up"))
		ip(t, h, "link", "set", lan, "up")
	}
}

// gateway returns the hardware address by which a host reaches fe80::1 on a device, or an empty
// text.
func gateway(t *testing.T, h *lab.Host, device string) string {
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
	_, out := call(t, h, "ip", "-6", "neigh", "show", "fe80::1", "dev", device)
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
		groups += fmt.Sprintf("%s: {addresses: [\"fe80::1/64\"], interface: %[1]s, vmac: %v, vrrp: {id: %d, interval: %v}}\n",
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
		ip(t, n.Host, "link", "add", "docker0", "type", "bridge")
		ip(t, n.Host, "addr", "add", "fe80::1/64", "dev", "docker0", "nodad")
		ip(t, n.Host, "link", "set", "docker0", "up")
		must.Do(t, n.Start())
	}
	served := func(when string, by func(owner string) bool) (owner string) {
		t.Helper()
		until(t, "all LANs are served by one node "+when, eventually.Slack, func() bool {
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
				if !ok || !g.Open || owner != "" && g.Owner != owner || gateway(t, client, lan) == "" {
					return false
				}
				owner = g.Owner
			}
			return by(owner)
		})
		return owner
	}
	owner := served("at first", func(string) bool { return true })
	other := c.Nodes[0]
	if other.Name == owner {
		other = c.Nodes[1]
	}
	waitUntilFaultTolerant(t, c)
	command(t, c, other, "move", "green", other.Name)
	if owner = served("after one was moved", func(string) bool { return true }); owner != other.Name {
		t.Fatalf("%s serves the LANs after a move to %s", owner, other.Name)
	}
	ip(t, other.Host, "link", "set", "blue", "down")
	owner = served("after the owner has lost one of them", func(now string) bool { return now != owner })
	ip(t, other.Host, "link", "set", "blue", "up")
	must.Do(t, c.Node(owner).Process().Kill())
	served("after the owner was killed", func(now string) bool { return now != owner })
	for _, n := range c.Nodes {
		if _, out := call(t, n.Host, "ip", "-6", "addr", "show", "dev", "docker0"); !strings.Contains(out,
			"fe80::1/64") {
			t.Errorf("%s has lost the address that somebody else had put on docker0:\n%s", n.Name, out)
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
			text += fmt.Sprintf("%s: {addresses: [\"fe80::1/64\"], interface: %[1]s, vrrp: {id: 51, priority: %d, interval: 100ms}}, ",
				lan, 200-50*i)
		}
		must.Do(t, os.WriteFile(n.Config, []byte(text+"}}"), 0o644))
		must.Do(t, n.Start())
	}
	served := func(when string, by ...*lab.Node) {
		t.Helper()
		for i, lan := range lans {
			mac := strings.Fields(ip(t, by[i].Host, "-br", "link", "show", lan))[2]
			until(t, by[i].Name+" serves "+lan+" "+when, eventually.Slack, func() bool {
				return gateway(t, client, lan) == mac
			})
		}
	}
	best := c.Nodes[0]
	backup := c.Nodes[1]
	served("at first", best, best)
	ip(t, best.Host, "link", "set", "red", "down")
	served("after the best router has lost red", backup, best)
	must.Do(t, best.Process().Stop(10*time.Second))
	served("after it has ended", backup, backup)
}
