package scenarios

import (
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// asRealServer puts the virtual address on the loopback device of a host, with the settings of LVS
// direct routing.
func asRealServer(t *testing.T, h *lab.Host) {
	t.Helper()
	must.Do(t, h.Do(func() error {
		for name, value := range map[string]string{"arp_ignore": "1", "arp_announce": "2"} {
			if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/"+name, []byte(value), 0); err != nil {
				return err
			}
		}
		return nil
	}))
	onLoopback(t, h, "forever")
}

// onLoopback puts the virtual address on the loopback device of a host, or changes its lifetime
// there, in seconds.
func onLoopback(t *testing.T, h *lab.Host, lifetime string) {
	t.Helper()
	must.Do(t, run("ip", "-n", h.Namespace(), "addr", "replace", lab.VIP4.Addr().String()+"/32", "dev", "lo", "valid_lft",
		lifetime, "preferred_lft", lifetime))
}

// balance has a balancer send what is for the virtual address to one node.
func balance(t *testing.T, balancer *lab.Host, n *lab.Node) {
	t.Helper()
	must.Do(t, run("ip", "-n", balancer.Namespace(), "neigh", "replace", lab.VIP4.Addr().String(), "lladdr",
		n.Host.MAC.String(), "dev", "eth0", "nud", "permanent"))
}

// TestHostsRealServer also configures the VIP on every host's loopback interface, as on a real
// server for LVS direct routing. The configuration check must report the required settings. Exactly
// one host must reply to ARP for the VIP, before and after a move, and every host must serve the
// traffic that a load balancer sends to its MAC address.
func TestHostsRealServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{})
	for _, n := range c.Nodes {
		must.Do(t, run("ip", "-n", n.Host.Namespace(), "addr", "add", lab.VIP4.Addr().String()+"/32", "dev", "lo"))
		if code, out := call(t, n.Host, n.Binary, "check", n.Config); code != 1 ||
			!hasAll(out, "add "+lab.Group+" to speaks_for", "arp_ignore=1") {
			t.Errorf("check with everything as it is by default: exit code %d\n%s", code, out)
		}
		edit(t, n, "vips:", "speaks_for: ["+lab.Group+"]\nvips:")
		asRealServer(t, n.Host)
		if code, out := call(t, n.Host, n.Binary, "check", n.Config); code != 0 {
			t.Errorf("check: exit code %d\n%s", code, out)
		}
		must.Do(t, n.Start())
	}
	healthy(t, c)
	balancer := must.Get(c.Lab.AddHost("balancer", 120))(t)
	service := net.JoinHostPort(lab.VIP4.Addr().String(), strconv.Itoa(lab.EchoPort))
	serve := func() {
		t.Helper()
		for _, n := range c.Nodes {
			balance(t, balancer, n)
			until(t, n.Name+" serves as a real server", eventually.Slack, func() bool {
				return servedBy(t, balancer, service) == n.Host.Name
			})
		}
	}
	serve()
	owner := ownerOf(t, c)
	to := c.OtherNode(owner)
	must.Do(t, owner.Move(t.Context(), to))
	healthy(t, c)
	serve()

	// A crash leaves the address in the fence. That it is on loopback is no reason not to start.
	must.Do(t, to.Process().Kill())
	healthy(t, c.Without(to))
	must.Do(t, to.Start())
	healthy(t, c)
}

// TestHostsRealServerUpgrade upgrades real servers one at a time from the first release, which
// lacks the key speaks_for, and rolls one back. Throughout, non-owners must serve the load
// balancer's traffic, the VIP must have one owner, and the status must say what to configure. A
// host that would reply to ARP for the VIP must be kept silent.
func TestHostsRealServerUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	old := buildRelease(t, releases[0].commit)
	c := newCluster(t, lab.ClusterOptions{})
	present := c.Nodes[0].Binary
	for _, n := range c.Nodes {
		n.Binary = old
		must.Do(t, n.Start())
	}
	healthy(t, c)
	for _, n := range c.Nodes {
		asRealServer(t, n.Host)
	}
	balancer := must.Get(c.Lab.AddHost("balancer", 120))(t)
	replace := func(n *lab.Node, binary string) {
		t.Helper()
		if ownerOf(t, c) == n {
			must.Do(t, c.Move(t.Context(), n, c.OtherNode(n)))
			healthy(t, c)
		}
		balance(t, balancer, n)
		client := must.Get(balancer.StartClient(lab.VIP4.Addr(), 20*time.Millisecond))(t)
		defer client.Close()
		until(t, n.Name+" serves as a real server", eventually.Slack, func() bool {
			return len(client.Trace().Replies) > 0
		})
		must.Do(t, n.Process().Stop(20*time.Second))
		n.Binary = binary
		if binary == old { // which does not start beside an address without a lifetime
			onLoopback(t, n.Host, "3600")
		}
		must.Do(t, n.Start())
		healthy(t, c)
		onLoopback(t, n.Host, "forever")
		until(t, "its host is looked at", eventually.Slack, func() bool {
			return binary == old || hasAll(statusText(t, n), "serves web from its loopback interface",
				"speaks_for: [web]")
		})
		client.Close()
		answers := client.Trace().Replies
		for i, a := range answers[1:] {
			if gap := a.At.Sub(answers[i].At); a.Host != n.Host.Name || gap > 200*time.Millisecond+hiccup {
				t.Errorf("%s: an answer of %s after %v", n.Name, a.Host, gap)
			}
		}
	}
	replace(c.Nodes[0], present)
	replace(c.Nodes[0], old)
	for _, n := range c.Nodes {
		replace(n, present)
	}
	judgeWhole(t, c)

	n := c.OtherNode(ownerOf(t, c))
	must.Do(t, n.Host.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/conf/all/arp_ignore", []byte("0"), 0) }))
	until(t, "the host that answers ARP is silent, and says so", eventually.Slack, func() bool {
		if ownerOf(t, c) == n { // after a stall of the previous owner
			must.Do(t, c.Move(t.Context(), n, c.OtherNode(n)))
		}
		return strings.Contains(statusText(t, n), "arp_ignore=1") &&
			servedBy(t, balancer, net.JoinHostPort(lab.VIP4.Addr().String(), strconv.Itoa(lab.EchoPort))) != n.Host.Name
	})
	judgeWhole(t, c)
}

// statusText is what quorate status prints on a node, whatever its exit code.
func statusText(t *testing.T, n *lab.Node) string {
	t.Helper()
	_, out := call(t, n.Host, n.Binary, "status", "--socket", n.Socket)
	return out
}
