package scenarios

import (
	"errors"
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

// The group edge is on a device that the nodes do not need for each other, so that
// anything can be done to it.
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

// edgeCluster has a second device on each host, with a network of its own.
func edgeCluster(t *testing.T, opt lab.ClusterOptions) *lab.Cluster {
	t.Helper()
	opt.ExtraGroups = edgeGroup
	c := newCluster(t, opt)
	for _, n := range c.Nodes {
		plugEdge(t, n.Host)
		must.Do(t, n.Start())
	}
	healthy(t, c)
	edgeOwner(t, c)
	return c
}

func plugEdge(t *testing.T, h *lab.Host) {
	t.Helper()
	br := h.Lab().SwitchNamespace()
	port := "e" + h.Name
	must.Do(t, run("ip", "link", "add", port, "netns", br, "type", "veth", "peer", "name", "eth1", "netns", h.Namespace()))
	must.Do(t, run("ip", "-n", br, "link", "set", port, "up")) // to nobody
	ip(t, h, "addr", "add", "10.9.0."+h.IPv4.String()[len("10.0.0."):]+"/24", "dev", "eth1")
	ip(t, h, "link", "set", "eth1", "up")
}

// edgeOwner waits until somebody holds the group edge.
func edgeOwner(t *testing.T, c *lab.Cluster) (owner *lab.Node) {
	t.Helper()
	until(t, "somebody holds "+edge, 10*time.Second, func() bool {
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
	until(t, "the move is accepted", 10*time.Second, func() bool { // its device may just have come
		_, err := lab.RunCLI(t.Context(), c.Options().Binary, "move", edge, to.Name, "--socket", to.Socket)
		return err == nil || strings.Contains(err.Error(), "is on "+to.Name+" already")
	})
	held(t, to, edge, to, 5*time.Second)
}

// edgeThings is what a host has of the group edge.
func edgeThings(t *testing.T, h *lab.Host) (have []string) {
	t.Helper()
	addrs := ip(t, h, "addr", "show")
	routes := ip(t, h, "-4", "route", "show", "table", "all")
	rules := ip(t, h, "rule", "show")
	for _, thing := range []struct {
		name    string
		words   []string // all in one line
		listing string
	}{
		{"address", []string{" 10.9.0.200/24 "}, addrs},
		{"second", []string{" 10.9.0.201/32 scope link ", " eth1:edge"}, addrs},
		{"route", []string{"192.0.2.0/24 via 10.9.0.254 dev eth1 proto ", " src 10.9.0.200"}, routes},
		{"default", []string{"default via 10.9.0.254 dev eth1 table 100 "}, routes},
		{"rule", []string{"100:", "from 10.9.0.200 lookup 100"}, rules},
	} {
		for line := range strings.Lines(thing.listing) {
			if hasAll(line, thing.words...) {
				have = append(have, thing.name)
			}
		}
	}
	return have
}

const allThings = "address second route default rule"

// onlyHas waits until a node, or with nil whoever holds the group edge, has all that
// belongs to it, and no other has any.
func onlyHas(t *testing.T, c *lab.Cluster, owner *lab.Node, limit time.Duration) {
	t.Helper()
	var wrong string
	t.Cleanup(func() {
		if wrong != "" {
			t.Log(wrong)
		}
	})
	until(t, "the owner alone has what belongs to "+edge, limit, func() bool {
		wrong = ""
		holder := owner
		if holder == nil {
			holder = edgeOwner(t, c)
		}
		for _, n := range c.Nodes {
			have := strings.Join(edgeThings(t, n.Host), " ")
			if n == holder && have != allThings || n != holder && have != "" {
				wrong += n.Name + " has " + have + "; "
			}
		}
		return wrong == ""
	})
}

// absence has somebody take an address off, and returns for how long it was gone by the
// kernel's own news.
func absence(t *testing.T, h *lab.Host, addr netip.Addr, takeOff func()) time.Duration {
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
	takeOff()
	select {
	case was := <-back:
		return was
	case <-time.After(eventually.Slack):
		t.Fatalf("%s is not back on %s", addr, h.Name)
		return 0
	}
}

// TestEdgeAddress checks that a group's resources on the owner are restored when something removes
// them, move with the group, are installed completely or not at all, and exist on no other host.
func TestEdgeAddress(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := edgeCluster(t, lab.ClusterOptions{IPv6: true})

	t.Run("taken off by hand", func(t *testing.T) {
		owner := ownerOf(t, c)
		time.Sleep(300 * time.Millisecond) // news of an address within a moment of the takeover may be old
		var quickest time.Duration
		for _, vip := range []netip.Prefix{lab.VIP4, lab.VIP6, lab.VIP4, lab.VIP6, lab.VIP4} {
			was := absence(t, owner.Host, vip.Addr(), func() {
				ip(t, owner.Host, "addr", "del", vip.String(), "dev", "eth0")
			})
			t.Logf("%s was gone for %v", vip, was.Round(10*time.Microsecond))
			if quickest == 0 || was < quickest {
				quickest = was
			}
		}
		if quickest > 200*time.Millisecond {
			t.Errorf("the fastest of five repairs took %v; want a repair at once, and not by the periodic check",
				quickest)
		}
	})
	t.Run("connections", func(t *testing.T) {
		const tries = 10 // a reset gets 5 ms, which a busy machine may let pass
		for n := 1; ; n++ {
			owner := ownerOf(t, c)
			conn := talk(t, c, owner)
			must.Do(t, c.Move(t.Context(), owner, c.OtherNode(owner)))
			must.Do(t, conn.SetReadDeadline(time.Now().Add(time.Second)))
			_, err := conn.Read(make([]byte, 1))
			t.Logf("after move %d the client's connection says: %v", n, err)
			if errors.Is(err, unix.ECONNRESET) {
				break
			}
			if n == tries {
				t.Fatal("no client of a group that moved away was sent a reset")
			}
			eventually.RecordRetry(t, "the client got %v after a move, want a reset", err)
			healthy(t, c)
		}
	})
	t.Run("routes and rules", func(t *testing.T) {
		owner := edgeOwner(t, c)
		onlyHas(t, c, owner, 5*time.Second)
		ip(t, owner.Host, "route", "del", "192.0.2.0/24")
		ip(t, owner.Host, "rule", "del", "from", "10.9.0.200", "table", "100")
		onlyHas(t, c, owner, 3*time.Second)
		call(t, owner.Host, "ip", "addr", "flush", "dev", "eth1", "scope", "link") // it gives up when addresses come back as fast as they go
		onlyHas(t, c, owner, 3*time.Second)
		next := c.OtherNode(owner)
		moveEdge(t, c, next)
		onlyHas(t, c, next, 3*time.Second)
	})
	t.Run("all or nothing", func(t *testing.T) {
		owner := edgeOwner(t, c)
		broken := c.OtherNode(owner)
		ip(t, broken.Host, "route", "add", "192.0.2.0/24", "via", "10.0.0.250") // the same, of somebody else
		if _, err := lab.RunCLI(t.Context(), c.Options().Binary, "move", edge, broken.Name, "--socket",
			owner.Socket); err != nil {
			t.Logf("the move: %v", err)
		}
		logged(t, broken, 5*time.Second, "group=edge", "192.0.2.0/24")
		next := edgeOwner(t, c)
		until(t, "another node has "+edge, 10*time.Second, func() bool {
			next = edgeOwner(t, c)
			return next != broken
		})
		if have := edgeThings(t, broken.Host); len(have) > 0 {
			t.Errorf("%s failed to install a route, but has %v of the group", broken.Name, have)
		}
		ip(t, broken.Host, "route", "del", "192.0.2.0/24")
		onlyHas(t, c, nil, 3*time.Second)
	})
	t.Run("where it is not held", func(t *testing.T) {
		other := c.OtherNode(edgeOwner(t, c))
		must.Do(t, other.Host.Do(func() error {
			k, err := kernel.Open()
			if err != nil {
				return err
			}
			defer k.Close()
			return k.AddAddresses([]vipctl.Address{{Link: "eth1", Prefix: edgeVIP}}, time.Minute)
		}))
		onlyHas(t, c, edgeOwner(t, c), 5*time.Second)
		logged(t, other, time.Second, "that this node does not hold", edgeVIP.String())
	})
	t.Run("left by a dead daemon", func(t *testing.T) {
		must.Do(t, repeatOnStall(t, c, func(w *stallWatch) error {
			owner := edgeOwner(t, c)
			w.expectLoss(owner)
			killed := lab.Now()
			must.Do(t, owner.Process().Kill())
			edgeOwner(t, c.Without(owner))
			return restartAfterKill(t, w, owner, killed, edgeVIP)
		}))
		onlyHas(t, c, nil, 5*time.Second)
	})
}

// talk connects the lab's client to a service on the owner of the group.
func talk(t *testing.T, c *lab.Cluster, owner *lab.Node) (conn net.Conn) {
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
