package scenarios

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// edge is a group on an interface that the nodes do not use to reach each other, so tests can break
// that interface freely.
const edge = "edge"

var edgeVIP = netip.MustParsePrefix("10.9.0.200/24")

const edgeGroup = `edge:
  addresses: [10.9.0.200/24, {address: 10.9.0.201/32, scope: link, label: "eth1:edge"}]
  interface: eth1
  routes:
    - {to: 192.0.2.0/24, via: 10.9.0.254, source: 10.9.0.200}
    - {to: 0.0.0.0/0, via: 10.9.0.254, interface: eth1, table: 100}
  rules: [{from: 10.9.0.200/32, table: 100, priority: 100}]
`

// edgeCluster starts a cluster that serves the edge group on a second interface of each host.
func edgeCluster(t *testing.T, opt lab.ClusterOptions) *lab.Cluster {
	t.Helper()
	opt.ExtraGroups = edgeGroup
	c := newCluster(t, opt)
	for _, n := range c.Nodes {
		plugEdge(t, n.Host)
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	waitForEdgeOwner(t, c)
	return c
}

// plugEdge gives the host an eth1 in 10.9.0.0/24, whose switch port is not attached to any bridge.
func plugEdge(t *testing.T, h *lab.Host) {
	t.Helper()
	br := h.Lab().SwitchNamespace()
	port := "e" + h.Name
	must.Do(t, run("ip", "link", "add", port, "netns", br,
		"type", "veth", "peer", "name", "eth1", "netns", h.Namespace()))
	must.Do(t, run("ip", "-n", br, "link", "set", port, "up"))
	runIP(t, h, "addr", "add", hostPrefix(h, "10.9.0."), "dev", "eth1")
	runIP(t, h, "link", "set", "eth1", "up")
}

// waitForEdgeOwner waits until a node holds the edge group, and returns that node.
func waitForEdgeOwner(t *testing.T, c *lab.Cluster) (owner *lab.Node) {
	t.Helper()
	waitUntil(t, "a node holds the group "+edge, 10*time.Second, func() bool {
		owner = nil
		for _, n := range c.Nodes {
			s, err := n.APIStatus(t.Context())
			if v, ok := s.GroupByName(edge); err == nil && ok && v.State == "active" {
				owner = n
			}
		}
		return owner != nil
	})
	return owner
}

func moveEdge(t *testing.T, c *lab.Cluster, to *lab.Node) {
	t.Helper()
	// The move is rejected at first if the target's interface has only just appeared.
	waitUntil(t, "the move of "+edge+" to "+to.Name+" is accepted", 10*time.Second, func() bool {
		_, err := lab.RunCLI(t.Context(), c.Options().Binary, "move", edge, to.Name, "--socket", to.Socket)
		return err == nil || strings.Contains(err.Error(), "is on "+to.Name+" already")
	})
	waitForOwner(t, to, edge, to, 5*time.Second)
}

// edgeResources returns the names of the edge group's addresses, routes and rules that a host has.
func edgeResources(t *testing.T, h *lab.Host) (have []string) {
	t.Helper()
	addrs := runIP(t, h, "addr", "show")
	routes := runIP(t, h, "-4", "route", "show", "table", "all")
	rules := runIP(t, h, "rule", "show")
	for _, resource := range []struct {
		name    string
		words   []string // must all be in one line of listing
		listing string
	}{
		{"address", []string{" 10.9.0.200/24 "}, addrs},
		{"second", []string{" 10.9.0.201/32 scope link ", " eth1:edge"}, addrs},
		{"route", []string{"192.0.2.0/24 via 10.9.0.254 dev eth1 proto ", " src 10.9.0.200"}, routes},
		{"default", []string{"default via 10.9.0.254 dev eth1 table 100 "}, routes},
		{"rule", []string{"100:", "from 10.9.0.200 lookup 100"}, rules},
	} {
		for line := range strings.Lines(resource.listing) {
			if containsAll(line, resource.words...) {
				have = append(have, resource.name)
			}
		}
	}
	return have
}

const allEdgeResources = "address second route default rule"

// waitForEdgeResources waits until owner has all resources of the edge group and no other node has
// any. If owner is nil, it stands for the current owner.
func waitForEdgeResources(t *testing.T, c *lab.Cluster, owner *lab.Node, limit time.Duration) {
	t.Helper()
	var wrong string
	t.Cleanup(func() {
		if wrong != "" {
			t.Log(wrong)
		}
	})
	waitUntil(t, "the owner has all resources of "+edge+" and no other node has any", limit, func() bool {
		wrong = ""
		holder := owner
		if holder == nil {
			holder = waitForEdgeOwner(t, c)
		}
		for _, n := range c.Nodes {
			have := strings.Join(edgeResources(t, n.Host), " ")
			if n == holder && have != allEdgeResources || n != holder && have != "" {
				wrong += fmt.Sprintf("%s has the resources [%s] while %s is the owner; ", n.Name, have, holder.Name)
			}
		}
		return wrong == ""
	})
}

// measureAbsence calls remove, which deletes addr from the host. It returns how long the address
// was missing according to netlink notifications.
func measureAbsence(t *testing.T, h *lab.Host, addr netip.Addr, remove func()) time.Duration {
	t.Helper()
	updates := make(chan netlink.AddrUpdate)
	done := make(chan struct{})
	defer close(done)
	must.Do(t, h.Do(func() error { return netlink.AddrSubscribe(updates, done) }))
	back := make(chan time.Duration, 100)
	go func() {
		var gone lab.Instant
		for u := range updates {
			a, _ := netip.AddrFromSlice(u.LinkAddress.IP)
			switch {
			case a.Unmap() != addr:
			case !u.NewAddr:
				gone = lab.Now()
			case gone != 0:
				back <- lab.Now().Sub(gone)
				gone = 0
			}
		}
	}()
	remove()
	select {
	case was := <-back:
		return was
	case <-time.After(eventually.Slack):
		t.Fatalf("%s is still missing on %s %v after it was deleted, want the daemon to restore it",
			addr, h.Name, eventually.Slack)
		return 0
	}
}

// TestEdgeAddress checks that a group's resources on the owner are restored when something removes
// them, move with the group, are installed completely or not at all, and exist on no other host.
func TestEdgeAddress(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := edgeCluster(t, lab.ClusterOptions{IPv6: true})

	t.Run("removed manually", func(t *testing.T) {
		owner := ownerOf(t, c)
		time.Sleep(300 * time.Millisecond) // right after a takeover, address notifications may be stale
		var quickest time.Duration
		for _, vip := range []netip.Prefix{lab.VIP4, lab.VIP6, lab.VIP4, lab.VIP6, lab.VIP4} {
			was := measureAbsence(t, owner.Host, vip.Addr(), func() {
				runIP(t, owner.Host, "addr", "del", vip.String(), "dev", "eth0")
			})
			t.Logf("%s was gone for %v", vip, was.Round(10*time.Microsecond))
			if quickest == 0 || was < quickest {
				quickest = was
			}
		}
		if quickest > 200*time.Millisecond {
			t.Errorf("the fastest of five repairs of a deleted VIP took %v, want at most 200ms (no wait for the periodic check)",
				quickest)
		}
	})
	t.Run("connections", func(t *testing.T) {
		const tries = 10 // the daemon allows 5 ms for a reset, which a busy machine can miss
		for n := 1; ; n++ {
			owner := ownerOf(t, c)
			conn := connectToVIP(t, c, owner)
			must.Do(t, c.Move(t.Context(), owner, c.OtherNode(owner)))
			must.Do(t, conn.SetReadDeadline(time.Now().Add(time.Second)))
			_, err := conn.Read(make([]byte, 1))
			t.Logf("after move %d, a read on the client's connection returned %v", n, err)
			if errors.Is(err, unix.ECONNRESET) {
				break
			}
			if n == tries {
				t.Fatalf("in %d moves the client's connection was never reset; the last read returned %v, want ECONNRESET",
					tries, err)
			}
			eventually.RecordRetry(t, "the client got %v after a move, want a reset", err)
			waitHealthy(t, c)
		}
	})
	t.Run("routes and rules", func(t *testing.T) {
		owner := waitForEdgeOwner(t, c)
		waitForEdgeResources(t, c, owner, 5*time.Second)
		runIP(t, owner.Host, "route", "del", "192.0.2.0/24")
		runIP(t, owner.Host, "rule", "del", "from", "10.9.0.200", "table", "100")
		waitForEdgeResources(t, c, owner, 3*time.Second)
		// Ignore the exit code: ip gives up if addresses return as fast as it deletes them.
		runOn(t, owner.Host, "ip", "addr", "flush", "dev", "eth1", "scope", "link")
		waitForEdgeResources(t, c, owner, 3*time.Second)
		next := c.OtherNode(owner)
		moveEdge(t, c, next)
		waitForEdgeResources(t, c, next, 3*time.Second)
	})
	t.Run("all or nothing", func(t *testing.T) {
		owner := waitForEdgeOwner(t, c)
		broken := c.OtherNode(owner)
		runIP(t, broken.Host, "route", "add", "192.0.2.0/24", "via", "10.0.0.250") // conflicts with the group's route
		_, err := lab.RunCLI(t.Context(), c.Options().Binary, "move", edge, broken.Name, "--socket", owner.Socket)
		if err != nil {
			t.Logf("the move to the node with a conflicting route returned %v", err)
		}
		waitForLog(t, broken, 5*time.Second, "group=edge", "192.0.2.0/24")
		next := waitForEdgeOwner(t, c)
		waitUntil(t, "a node without the conflicting route holds "+edge, 10*time.Second, func() bool {
			next = waitForEdgeOwner(t, c)
			return next != broken
		})
		if have := edgeResources(t, broken.Host); len(have) > 0 {
			t.Errorf("%s failed to install a route but has the group's resources %v, want none", broken.Name, have)
		}
		runIP(t, broken.Host, "route", "del", "192.0.2.0/24")
		waitForEdgeResources(t, c, nil, 3*time.Second)
	})
	t.Run("added on a standby", func(t *testing.T) {
		other := c.OtherNode(waitForEdgeOwner(t, c))
		must.Do(t, other.Host.Do(func() error {
			k, err := kernel.Open()
			if err != nil {
				return err
			}
			defer k.Close()
			return k.AddAddresses([]vipctl.Address{{Link: "eth1", Prefix: edgeVIP}}, time.Minute)
		}))
		waitForEdgeResources(t, c, waitForEdgeOwner(t, c), 5*time.Second)
		waitForLog(t, other, time.Second, "that this node does not hold", edgeVIP.String())
	})
	t.Run("left by a dead daemon", func(t *testing.T) {
		must.Do(t, repeatOnStall(t, c, func(w *stallWatch) error {
			owner := waitForEdgeOwner(t, c)
			w.expectLoss(owner)
			killed := lab.Now()
			must.Do(t, owner.Process().Kill())
			waitForEdgeOwner(t, c.Without(owner))
			return restartAfterKill(t, w, owner, killed, edgeVIP)
		}))
		waitForEdgeResources(t, c, nil, 5*time.Second)
	})
}

// connectToVIP opens a TCP connection from the client's host to a listener on the owner.
func connectToVIP(t *testing.T, c *lab.Cluster, owner *lab.Node) (conn net.Conn) {
	t.Helper()
	var l net.Listener
	must.Do(t, owner.Host.Do(func() (err error) {
		l, err = net.Listen("tcp4", "0.0.0.0:9999")
		return err
	}))
	defer l.Close()
	served := make(chan net.Conn, 1)
	go func() {
		if s, err := l.Accept(); err == nil {
			served <- s
		}
	}()
	must.Do(t, c.Client.Host().Do(func() (err error) {
		conn, err = net.DialTimeout("tcp4", netip.AddrPortFrom(lab.VIP4.Addr(), 9999).String(), eventually.Slack)
		return err
	}))
	t.Cleanup(func() { conn.Close() })
	s := <-served
	t.Cleanup(func() { s.Close() })
	return conn
}
