package services

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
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
		d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(h.IPv4, port)), Timeout: 10 * time.Second}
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
	owner   *host
	clients []*client
}

func newGateway(t *testing.T) *gateway {
	t.Helper()
	s := newSite(t, "firewalls.yaml", "conntrackd", "nft")
	s.addOutside(t)
	for _, h := range s.hosts[:2] {
		h.example(t, "firewalls-conntrackd.conf")
		h.example(t, "firewalls.nft")
		h.run(t, "sysctl -qw net.ipv4.ip_forward=1 && nft -f /etc/nftables.conf")
		h.start(t, "conntrackd", "conntrackd")
	}
	s.startQuorate(t)
	second := must.Get(s.AddHost("second", 105))(t)
	ip(t, "-n "+second.Namespace()+" route add default via "+vip.String())
	owner := s.answers(t)
	return &gateway{s, owner, s.connect(t, 40000, s.client, second)}
}

func (g *gateway) other() *host { return g.hosts[1-slices.Index(g.hosts, g.owner)] }

// move moves the group to the other firewall. It repeats the command, because on a busy machine the
// new owner may not activate the group in time, or may lose it again.
func (g *gateway) move(t *testing.T) {
	t.Helper()
	next := g.other()
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
		_, err := g.owner.Run("quorate move gateway " + next.Name)
		if now := g.answers(t); now != next {
			retry("%s still answers after the move to %s (error: %v)", now.Name, next.Name, err)
		}
	})
}

// fail does something after which the other firewall takes over, and the connections go on. It
// returns the earlier owner.
func (g *gateway) fail(t *testing.T, what string, do func()) *host {
	t.Helper()
	time.Sleep(time.Second)
	g.owner = g.answers(t) // one that stood still has lost the group
	from, last, next := lab.Now(), g.owner, g.other()
	do()
	until(t, what+": the other firewall answers", func() bool { return g.answers(t) == next })
	g.owner = next
	for _, c := range g.clients {
		c.servedBy(t, "")
		t.Logf("%s: %v", what, c.since(from))
	}
	return last
}

// stay injects a fault that must neither move the group nor break a connection, and then undoes it.
// It retries after a failover, which a busy machine can cause at any time.
func (g *gateway) stay(t *testing.T, what string, do, undo func(*testing.T)) {
	t.Helper()
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
		g.whole(t)
		owner, from := g.answers(t), lab.Now()
		do(t)
		time.Sleep(2 * time.Second)
		for _, c := range g.clients {
			n := c.since(from)
			t.Logf("%s: %v", what, n)
			n.nothingFailed(t)
		}
		if now := g.answers(t); now != owner {
			retry("%s: %s has taken over", what, now.Name)
		}
		undo(t)
	})
	g.whole(t)
	g.owner = g.answers(t)
}

func TestFirewalls(t *testing.T) {
	t.Parallel()
	g := newGateway(t)
	g.fail(t, "a planned move", func() { g.move(t) })
	g.fail(t, "a planned move back", func() { g.move(t) })
	stopped := g.fail(t, "quorate is stopped", func() { g.owner.signal(t, "quorate", "TERM") })
	stopped.startQuorate(t)
	g.whole(t)
	g.wantHealthy(t)
	cut := g.fail(t, "the firewall is cut off", func() { must.Do(t, g.owner.Isolate()) })
	must.Do(t, cut.ClearLoss())
	cable := "-n " + g.wan.Namespace() + " link set "
	pulled := g.fail(t, "the outer cable is out", func() { ip(t, cable+g.owner.Name+" down") })
	ip(t, cable+pulled.Name+" up")

	n1, n2, n3 := g.hosts[0], g.hosts[1], g.hosts[2]
	g.stay(t, "the firewalls do not hear each other",
		func(t *testing.T) { must.Do(t, errors.Join(g.Block(n1.Host, n2.Host), g.Block(n2.Host, n1.Host))) },
		func(t *testing.T) { must.Do(t, errors.Join(g.Unblock(n1.Host, n2.Host), g.Unblock(n2.Host, n1.Host))) })
	g.stay(t, "the third voter is dead", func(t *testing.T) { n3.signal(t, "quorate", "KILL") }, n3.startQuorate)

	// Without conntrackd the next owner knows no connection, once it has forgotten those of its own
	// time.
	next, from := g.other(), lab.Now()
	next.run(t, "conntrackd -F")
	next.signal(t, "conntrackd", "KILL")
	g.move(t)
	until(t, "the other firewall answers", func() bool { return g.answers(t) == next })
	time.Sleep(time.Second)
	for _, c := range g.clients {
		t.Logf("the next owner has no conntrackd: %v", c.since(from))
		if c.since(lab.Now().Add(-500*time.Millisecond)).asked > 0 {
			t.Error("a connection goes on that the firewall cannot know: the steps before prove nothing")
		}
	}
	g.connect(t, 40001, g.client)
}
