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

// outside is a server beyond the firewalls.
const outside = "192.0.2.9:7"

func ip(t *testing.T, line string) {
	t.Helper()
	if out, err := exec.Command("ip", strings.Fields(line)...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v: %s", line, err, out)
	}
}

// addOutside makes the network that the firewalls lead to, with a server that repeats each line.
func (s *site) addOutside(t *testing.T) {
	t.Helper()
	wan := must.Get(s.AddHost("wan", 9))(t)
	s.wan = wan
	there := "-n " + wan.Namespace()
	ip(t, there+" link set eth0 down")
	ip(t, there+" link add lan type bridge stp_state 0 forward_delay 0")
	ip(t, there+" addr add 192.0.2.9/24 dev lan")
	ip(t, there+" link set lan up")
	for _, h := range s.hosts[:2] {
		here := "-n " + h.Namespace()
		ip(t, "link add "+h.Name+" netns "+wan.Namespace()+" type veth peer name eth1 netns "+h.Namespace())
		ip(t, there+" link set "+h.Name+" master lan up")
		ip(t, here+" addr add 192.0.2."+strings.TrimPrefix(h.Name, "n")+"/24 dev eth1")
		ip(t, here+" link set eth1 up")
	}
	ip(t, "-n "+s.client.Namespace()+" route add default via "+vip.String())
	var l net.Listener
	must.Do(t, wan.Do(func() (err error) {
		l, err = net.Listen("tcp", outside)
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

// connect has each host begin a connection from the same port, and returns clients that go on
// speaking in it. The firewall gives one of two such connections another port.
func (s *site) connect(t *testing.T, port uint16, hosts ...*lab.Host) (clients []*client) {
	t.Helper()
	for _, h := range hosts {
		d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(h.IPv4, port)), Timeout: eventually.Slack}
		var conn net.Conn
		must.Do(t, h.Do(func() (err error) {
			conn, err = d.Dial("tcp", outside)
			return err
		}))
		lines := bufio.NewReader(conn)
		c := ask(t, h, 20*time.Millisecond, func() (string, error) { // as whom the server knows the connection
			if _, err := fmt.Fprintln(conn, "?"); err != nil {
				return "", err
			}
			line, err := lines.ReadString('\n')
			return strings.TrimSpace(line), err
		})
		t.Cleanup(func() { _ = conn.Close() }) // which ends the question that waits for an answer
		c.servedBy(t, "")
		clients = append(clients, c)
	}
	return clients
}

// A gateway is the site with firewalls on the first two hosts, and connections that go through
// them.
type gateway struct {
	*site
	clients []*client
}

func newGateway(t *testing.T) *gateway {
	t.Helper()
	s := newSite(t, "firewalls.yaml", "conntrackd", "nft")
	s.useLongLease(t)
	s.addOutside(t)
	for _, h := range s.hosts[:2] {
		h.example(t, "firewalls-conntrackd.conf")
		h.example(t, "firewalls.nft")
		h.run(t, "sysctl -qw net.ipv4.ip_forward=1 && nft -f /etc/nftables.conf")
		h.start(t, "conntrackd", "conntrackd")
		h.runUntilOK(t, "conntrackd -s") // the hooks fail until it listens
	}
	s.startQuorate(t)
	second := must.Get(s.AddHost("second", 105))(t)
	ip(t, "-n "+second.Namespace()+" route add default via "+vip.String())
	s.answers(t)
	g := &gateway{s, s.connect(t, 40000, s.client, second)}
	until(t, "conntrackd has replicated the connections to the standby", func() bool {
		cache, _ := g.other(g.answers(t)).Run("conntrackd -e")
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
	g.whole(t)
	owner := g.answers(t)
	next := g.other(owner)
	from := lab.Now()
	owner.runWithRetries(t, fmt.Sprintf("quorate move gateway %s 2>&1 | grep -e '→ %[1]s' -e 'is on %[1]s already'",
		next.Name))
	if g.answers(t) != next {
		t.Errorf("%s still answers after the move to %s", owner.Name, next.Name)
	}
	g.waitForClients(t, what, from)
}

// fail injects a fault into the owner, and waits until the connections continue through the other
// firewall. It returns the host with the fault.
func (g *gateway) fail(t *testing.T, what string, inject func(owner *host)) *host {
	t.Helper()
	time.Sleep(time.Second) // lets conntrackd resynchronize after the previous step
	owner := g.answers(t)
	from := lab.Now()
	inject(owner)
	until(t, what+": the other firewall answers", func() bool { return g.answers(t) != owner })
	g.waitForClients(t, what, from)
	return owner
}

// waitForClients waits until all connections work, and logs what each has noticed since from.
func (g *gateway) waitForClients(t *testing.T, what string, from lab.Instant) {
	t.Helper()
	for _, c := range g.clients {
		c.servedBy(t, "")
		t.Logf("%s: %v", what, c.since(from))
	}
}

// stay injects a fault that must neither move the group nor break a connection, and then undoes it.
func (g *gateway) stay(t *testing.T, what string, do, undo func(*testing.T)) {
	t.Helper()
	g.whole(t)
	owner := g.answers(t)
	from := lab.Now()
	do(t)
	time.Sleep(lab.LongLease + 2*time.Second) // an owner that cannot renew its lease would lose it
	for _, c := range g.clients {
		n := c.since(from)
		t.Logf("%s: %v", what, n)
		n.nothingFailed(t)
	}
	if now := g.answers(t); now != owner {
		t.Errorf("%s: %s has taken over", what, now.Name)
	}
	undo(t)
	g.whole(t)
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
	g.whole(t)
	g.wantHealthy(t)
	cut := g.fail(t, "the firewall is cut off", func(h *host) { must.Do(t, h.Isolate()) })
	must.Do(t, cut.ClearLoss())
	cable := "-n " + g.wan.Namespace() + " link set "
	pulled := g.fail(t, "the outer cable is out", func(h *host) { ip(t, cable+h.Name+" down") })
	ip(t, cable+pulled.Name+" up")

	n1 := g.hosts[0]
	n2 := g.hosts[1]
	n3 := g.hosts[2]
	g.stay(t, "the firewalls do not hear each other",
		func(t *testing.T) { must.Do(t, errors.Join(g.Block(n1.Host, n2.Host), g.Block(n2.Host, n1.Host))) },
		func(t *testing.T) { must.Do(t, errors.Join(g.Unblock(n1.Host, n2.Host), g.Unblock(n2.Host, n1.Host))) })
	g.stay(t, "the third voter is dead", func(t *testing.T) { n3.signal(t, "quorate", "KILL") }, n3.startQuorate)

	// Without conntrackd, the next owner knows no connections once its own table is flushed. The old
	// owner still knows them, so it is stopped and cannot take the group back.
	owner := g.answers(t)
	from := lab.Now()
	next := g.other(owner)
	next.signal(t, "conntrackd", "KILL")
	must.Do(t, next.Do(func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) }))
	stop(owner)
	until(t, "the other firewall answers", func() bool { return g.answers(t) == next })
	moved := lab.Now()
	time.Sleep(time.Second)
	for _, c := range g.clients {
		t.Logf("the next owner has no conntrackd: %v", c.since(from))
		if c.since(moved).asked > 0 {
			t.Error("a connection continues although the firewall cannot know it, so the earlier steps prove nothing")
		}
	}
	g.connect(t, 40001, g.client)
}
