package services

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"regexp"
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

// wanServer is the address of a server on the far side of the firewalls.
const wanServer = "192.0.2.9:7"

func ip(t *testing.T, line string) {
	t.Helper()
	if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v: %s", line, err, out)
	}
}

// addWAN creates the network on the far side of the firewalls, with a server that replies to each
// line with the client's address.
func (s *site) addWAN(t *testing.T) {
	t.Helper()
	wan := must.Get(s.AddHost("wan", 9))(t)
	s.wan = wan
	inWAN := "-n " + wan.Namespace()
	ip(t, inWAN+" link set eth0 down")
	ip(t, inWAN+" link add lan type bridge stp_state 0 forward_delay 0")
	ip(t, inWAN+" addr add 192.0.2.9/24 dev lan")
	ip(t, inWAN+" link set lan up")
	for _, h := range s.hosts[:2] {
		inHost := "-n " + h.Namespace()
		ip(t, "link add "+h.Name+" netns "+wan.Namespace()+" type veth peer name eth1 netns "+h.Namespace())
		ip(t, inWAN+" link set "+h.Name+" master lan up")
		ip(t, inHost+" addr add 192.0.2."+strings.TrimPrefix(h.Name, "n")+"/24 dev eth1")
		ip(t, inHost+" link set eth1 up")
	}
	ip(t, "-n "+s.client.Namespace()+" route add default via "+vip.String())
	var l net.Listener
	must.Do(t, wan.Do(func() (err error) {
		l, err = net.Listen("tcp", wanServer)
		return err
	}))
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer func() { _ = conn.Close() }()
				for r := bufio.NewScanner(conn); r.Scan(); {
					if _, err := fmt.Fprintln(conn, conn.RemoteAddr()); err != nil {
						return
					}
				}
			}()
		}
	}()
}

// connect opens a connection from the same source port on each host, and returns clients that keep
// using it. The firewall's NAT must assign a different port to one of two such connections.
func (s *site) connect(t *testing.T, port uint16, hosts ...*lab.Host) (clients []*client) {
	t.Helper()
	for _, h := range hosts {
		d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(h.IPv4, port)), Timeout: eventually.Slack}
		var conn net.Conn
		must.Do(t, h.Do(func() (err error) {
			conn, err = d.Dial("tcp", wanServer)
			return err
		}))
		lines := bufio.NewReader(conn)
		// Each reply is the source address that the server sees.
		c := startClient(t, h, 20*time.Millisecond, func() (string, error) {
			if _, err := fmt.Fprintln(conn, "?"); err != nil {
				return "", err
			}
			line, err := lines.ReadString('\n')
			return strings.TrimSpace(line), err
		})
		t.Cleanup(func() { _ = conn.Close() }) // unblocks a pending request
		c.awaitServer(t, "")
		clients = append(clients, c)
	}
	return clients
}

// A gateway is a site with firewalls on the first two hosts, and connections through them.
type gateway struct {
	*site
	clients []*client
}

func newGateway(t *testing.T) *gateway {
	t.Helper()
	s := newSite(t, "firewalls.yaml", "conntrackd", "nft")
	s.useLongLease(t)
	s.addWAN(t)
	for _, h := range s.hosts[:2] {
		h.installExample(t, "firewalls-conntrackd.conf")
		h.installExample(t, "firewalls.nft")
		h.run(t, "sysctl -qw net.ipv4.ip_forward=1 && nft -f /etc/nftables.conf")
		h.start(t, "conntrackd", "conntrackd")
		h.runUntilOK(t, "conntrackd -s") // the hooks fail until it listens
	}
	s.startQuorate(t)
	second := must.Get(s.AddHost("second", 105))(t)
	ip(t, "-n "+second.Namespace()+" route add default via "+vip.String())
	s.awaitOwner(t)
	g := &gateway{s, s.connect(t, 40000, s.client, second)}
	until(t, "conntrackd has replicated the connections to the standby", func() bool {
		cache, _ := g.other(g.awaitOwner(t)).Run("conntrackd -e")
		return len(replicatedPattern.FindAllString(cache, -1)) == len(g.clients)
	})
	return g
}

// replicatedPattern matches a client's connection in the output of `conntrackd -e`.
var replicatedPattern = regexp.MustCompile(`ESTABLISHED .* sport=40000 dport=7 `)

// other returns the firewall that is not h.
func (g *gateway) other(h *host) *host { return g.hosts[1-slices.Index(g.hosts, h)] }

// move moves the group to the other firewall, and waits until the connections continue.
func (g *gateway) move(t *testing.T, what string) {
	t.Helper()
	g.awaitAllNodes(t)
	owner := g.awaitOwner(t)
	next := g.other(owner)
	from := lab.Now()
	owner.runWithRetries(t, fmt.Sprintf("quorate move gateway %s 2>&1 | grep -e '→ %[1]s' -e 'is on %[1]s already'",
		next.Name))
	if g.awaitOwner(t) != next {
		t.Errorf("%s serves the VIP after the move, want %s", owner.Name, next.Name)
	}
	g.waitForClients(t, what, from)
}

// fail injects a fault into the owner, and waits until the connections continue through the other
// firewall. It returns the host with the fault.
func (g *gateway) fail(t *testing.T, what string, inject func(owner *host)) *host {
	t.Helper()
	time.Sleep(time.Second) // lets conntrackd resynchronize after the previous step
	owner := g.awaitOwner(t)
	from := lab.Now()
	inject(owner)
	until(t, what+": the other firewall serves the VIP", func() bool { return g.awaitOwner(t) != owner })
	g.waitForClients(t, what, from)
	return owner
}

// waitForClients waits until all connections work, and logs each client's statistics since from.
func (g *gateway) waitForClients(t *testing.T, what string, from lab.Instant) {
	t.Helper()
	for _, c := range g.clients {
		c.awaitServer(t, "")
		t.Logf("%s: %v", what, c.since(from))
	}
}

// checkUnaffected injects a fault that must neither move the group nor break a connection, and then
// undoes it.
func (g *gateway) checkUnaffected(t *testing.T, what string, do, undo func(*testing.T)) {
	t.Helper()
	g.awaitAllNodes(t)
	owner := g.awaitOwner(t)
	from := lab.Now()
	do(t)
	time.Sleep(lab.LongLease + 2*time.Second) // an owner that cannot renew its lease would lose it
	for _, c := range g.clients {
		n := c.since(from)
		t.Logf("%s: %v", what, n)
		n.checkNoFailures(t)
	}
	if now := g.awaitOwner(t); now != owner {
		t.Errorf("%s: the VIP moved to %s, want it to stay on %s", what, now.Name, owner.Name)
	}
	undo(t)
	g.awaitAllNodes(t)
}

func TestFirewalls(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	g := newGateway(t)
	g.move(t, "a planned move")
	g.move(t, "a planned move back")
	stop := func(h *host) { h.signal(t, "quorate", "TERM") }
	stopped := g.fail(t, "quorate is stopped", stop)
	stopped.startQuorate(t)
	g.awaitAllNodes(t)
	g.wantHealthy(t)
	isolated := g.fail(t, "the firewall is isolated", func(h *host) { must.Do(t, h.Isolate()) })
	must.Do(t, isolated.ClearLoss())
	cable := "-n " + g.wan.Namespace() + " link set "
	pulled := g.fail(t, "the WAN link is down", func(h *host) { ip(t, cable+h.Name+" down") })
	ip(t, cable+pulled.Name+" up")

	n1 := g.hosts[0]
	n2 := g.hosts[1]
	n3 := g.hosts[2]
	g.checkUnaffected(t, "the firewalls cannot reach each other",
		func(t *testing.T) { must.Do(t, errors.Join(g.Block(n1.Host, n2.Host), g.Block(n2.Host, n1.Host))) },
		func(t *testing.T) { must.Do(t, errors.Join(g.Unblock(n1.Host, n2.Host), g.Unblock(n2.Host, n1.Host))) })
	g.checkUnaffected(t, "the third voter is killed", func(t *testing.T) { n3.signal(t, "quorate", "KILL") },
		n3.startQuorate)

	// Without conntrackd, the next owner knows no connections once its own table is flushed. The
	// old owner still knows them, so it is stopped and cannot take the group back.
	owner := g.awaitOwner(t)
	from := lab.Now()
	next := g.other(owner)
	next.signal(t, "conntrackd", "KILL")
	must.Do(t, next.Do(func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) }))
	stop(owner)
	until(t, "the other firewall serves the VIP", func() bool { return g.awaitOwner(t) == next })
	moved := lab.Now()
	time.Sleep(time.Second)
	for _, c := range g.clients {
		t.Logf("the next owner has no conntrackd: %v", c.since(from))
		if c.since(moved).requests > 0 {
			t.Error("a connection survived a failover without conntrackd; want it to stall, or the earlier steps prove nothing")
		}
	}
	g.connect(t, 40001, g.client)
}
