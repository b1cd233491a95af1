package gossip

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// patience bounds every wait for real sockets. It is long: the machine may be busy.
const patience = eventually.Slack

// A node is a Gossip with what it received.
type node struct {
	*Gossip
	id   fsm.InstanceID
	addr netip.AddrPort
	stop func() // ends Run and waits for it

	mu      sync.Mutex
	got     []received
	changes []Change
	arrived chan struct{}
	logs    *syncbuf.Buffer
	answer  bool // send each datagram back
}

type received struct {
	from    netip.AddrPort
	payload string
}

func (n *node) Datagram(from netip.AddrPort, payload []byte) {
	if n.answer {
		_ = n.Send(from, payload)
		return
	}
	n.mu.Lock()
	n.got = append(n.got, received{from, string(payload)})
	n.mu.Unlock()
	n.wake()
}

func (n *node) MembersChanged(changes []Change) {
	n.mu.Lock()
	n.changes = append(n.changes, changes...)
	n.mu.Unlock()
	n.wake()
}

func (n *node) wake() {
	select {
	case n.arrived <- struct{}{}:
	default:
	}
}

// until waits for cond, which is tried whenever something arrives and now and then.
func (n *node) until(t testing.TB, what string, cond func() bool) {
	t.Helper()
	deadline := time.After(patience)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-n.arrived:
		case <-tick.C:
		case <-deadline:
			t.Fatalf("node %s: not seen within %s: %s\nmembers %v\nlog:\n%s",
				n.id.Short(), patience, what, n.Members(), n.logs)
		}
	}
}

func (n *node) change(kind ChangeKind, of fsm.InstanceID) func() bool {
	return func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return slices.ContainsFunc(n.changes, func(c Change) bool { return c.Kind == kind && c.Member.Instance == of })
	}
}

func (n *node) received(count int) func() bool {
	return func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return len(n.got) >= count
	}
}

func (n *node) all() []received {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.got)
}

func (n *node) knows(count int) func() bool { return func() bool { return len(n.Members()) == count } }

func instance(n byte) fsm.InstanceID { return fsm.InstanceID{15: n} }

// prepare returns a configuration with a port of its own on ip.
func prepare(t testing.TB, ip string, n byte, peers ...netip.AddrPort) (Config, *node) {
	t.Helper()
	streams, err := net.Listen("tcp", net.JoinHostPort(ip, fmt.Sprint(ports.Reserve(t)))) // Open takes the same port for UDP
	if err != nil {
		t.Skipf("no address %s on this host: %v", ip, err)
	}
	t.Cleanup(func() { streams.Close() })
	nd := &node{id: instance(n), arrived: make(chan struct{}, 1), logs: &syncbuf.Buffer{}}
	nd.addr = streams.Addr().(*net.TCPAddr).AddrPort()
	return Config{
		Address: nd.addr,
		Cluster: "test",
		Keys:    [][]byte{bytes.Repeat([]byte{7}, 32)},
		Meta:    Meta{Instance: nd.id, Name: fmt.Sprintf("n%d", n), Role: fsm.Member, Version: "1.2.3"},
		Streams: streams,
		Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", to.String())
		},
		Peers: func() []netip.AddrPort { return peers },
		Sink:  nd,
		Log:   slog.New(slog.NewTextHandler(nd.logs, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}, nd
}

func run(t testing.TB, cfg Config, nd *node) *node {
	t.Helper()
	g := must.Get(Open(cfg))(t)
	nd.Gossip = g
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	nd.stop = sync.OnceFunc(func() {
		cancel()
		select {
		case err := <-ended:
			if err != nil {
				t.Errorf("node %s: Run: %v", nd.id.Short(), err)
			}
		case <-time.After(patience):
			t.Errorf("node %s: Run did not end", nd.id.Short())
		}
	})
	t.Cleanup(nd.stop)
	nd.until(t, "running", func() bool { return g.list.Load() != nil })
	return nd
}

func start(t testing.TB, ip string, n byte, peers ...netip.AddrPort) *node {
	t.Helper()
	cfg, nd := prepare(t, ip, n, peers...)
	return run(t, cfg, nd)
}

func TestThreeNodesFindEachOther(t *testing.T) {
	for _, ip := range []string{"127.0.0.1", "::1"} {
		t.Run(ip, func(t *testing.T) {
			a := start(t, ip, 1)
			b := start(t, ip, 2, a.addr)
			c := start(t, ip, 3, a.addr)
			all := []*node{a, b, c}
			for _, n := range all {
				n.until(t, "two members", n.knows(2))
			}
			if m := b.Members()[0]; m.Instance != a.id || m.Name != "n1" || m.Address != a.addr ||
				m.Version != "1.2.3" || m.Role != fsm.Member {
				t.Errorf("member = %+v", m)
			}
			for _, from := range all {
				for _, to := range all {
					must.Do(t, from.Send(to.addr, []byte("hello")))
				}
			}
			for _, to := range all {
				to.until(t, "a datagram of each", to.received(3))
				for _, from := range all {
					if !slices.Contains(to.all(), received{from.addr, "hello"}) {
						t.Errorf("%s has nothing from %s: %v", to.addr, from.addr, to.all())
					}
				}
			}
		})
	}
}

func TestUpdateLeaveAndRestart(t *testing.T) {
	a := start(t, "127.0.0.1", 1)
	cfg, nd := prepare(t, "127.0.0.1", 2, a.addr)
	b := run(t, cfg, nd)
	a.until(t, "b", a.change(Joined, b.id))

	formed := cfg.Meta
	formed.Cluster = fsm.ClusterID{1, 2, 3}
	formed.HasState = true
	must.Do(t, b.UpdateMeta(formed))
	a.until(t, "the update", a.change(Updated, b.id))
	if m := a.Members()[0]; m.Cluster != formed.Cluster || !m.HasState {
		t.Errorf("member after the update = %+v", m)
	}

	b.stop()
	a.until(t, "b gone", a.change(Gone, b.id))
	if len(a.Members()) != 0 {
		t.Errorf("members after b left = %v", a.Members())
	}
	if err := b.Send(a.addr, nil); !errors.Is(err, ErrNotRunning) {
		t.Errorf("send after Run = %v, want ErrNotRunning", err)
	}

	again, nd := prepare(t, "127.0.0.1", 2, a.addr)
	run(t, again, nd)
	a.until(t, "b restarted", a.change(Restarted, b.id))
}

// A node's metadata can change while gossip is starting. The update waits for the start, so that
// other nodes receive it.
func TestUpdateMetaDuringStartup(t *testing.T) {
	cfg, nd := prepare(t, "127.0.0.1", 1)
	g := must.Get(Open(cfg))(t)
	nd.Gossip = g
	g.table.mu.Lock() // memberlist waits for it when it has taken over what the node said at first
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	updated := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	for end := time.Now().Add(patience); g.metaMu.TryLock(); time.Sleep(time.Millisecond) {
		g.metaMu.Unlock()
		if time.Now().After(end) {
			g.table.mu.Unlock()
			t.Fatal("a change does not wait for the start")
		}
	}
	now := cfg.Meta
	now.HasState = true
	go func() { updated <- g.UpdateMeta(now) }()
	g.table.mu.Unlock()
	must.Do(t, <-updated)
	if said, err := parseMember(g.list.Load().LocalNode()); err != nil || !said.HasState {
		t.Errorf("the others hear %+v: %v", said, err)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A node still receives datagrams if memberlist considers it dead or does not know it.
func TestSendNeedsNoMembership(t *testing.T) {
	a, b := start(t, "127.0.0.1", 1), start(t, "127.0.0.1", 2)
	must.Do(t, a.Send(b.addr, []byte("x")))
	b.until(t, "the datagram", b.received(1))
	if len(a.Members()) != 0 || len(b.Members()) != 0 {
		t.Error("they know each other; the test shows nothing")
	}
}

// A burst of maximum-size datagrams arrives completely, while the receiver's membership gossip
// keeps working.
func TestBurst(t *testing.T) {
	a := start(t, "127.0.0.1", 1)
	b := start(t, "127.0.0.1", 2, a.addr)
	b.until(t, "a", b.knows(1))
	const rounds, burst = 20, 100
	for round := range rounds {
		for i := range burst {
			payload := make([]byte, MaxPayload)
			binary.BigEndian.PutUint32(payload, uint32(round*burst+i))
			must.Do(t, a.Send(b.addr, payload))
		}
		b.until(t, fmt.Sprintf("burst %d", round), b.received((round+1)*burst))
	}
	seen := map[uint32]bool{}
	for _, r := range b.all() {
		if len(r.payload) != MaxPayload {
			t.Fatalf("%d bytes arrived, want %d", len(r.payload), MaxPayload)
		}
		seen[binary.BigEndian.Uint32([]byte(r.payload))] = true
	}
	if len(seen) != rounds*burst {
		t.Errorf("%d different datagrams of %d arrived", len(seen), rounds*burst)
	}
	if err := a.Send(b.addr, make([]byte, hardMaxPayload+1)); err == nil {
		t.Error("a payload above the bound was sent")
	}
}

func TestForeignPacketsAreClassified(t *testing.T) {
	a := start(t, "127.0.0.1", 1)
	wrongKey, k := prepare(t, "127.0.0.1", 2)
	wrongKey.Keys = [][]byte{bytes.Repeat([]byte{8}, 32)}
	otherCluster, o := prepare(t, "127.0.0.1", 3)
	otherCluster.Cluster = "staging"
	run(t, wrongKey, k)
	run(t, otherCluster, o)
	const n = 5
	for range n {
		for _, from := range []*node{k, o} {
			must.Do(t, from.Send(a.addr, []byte("x")))
		}
	}
	udp := must.Get(net.Dial("udp", a.addr.String()))(t)
	defer udp.Close()
	for _, packet := range []string{"GET / HTTP/1.0", "", "\xf4", "\xf4\x04tes", "\xf4\x04test"} {
		must.Get(udp.Write([]byte(packet)))(t)
	}
	want := map[ForeignReason]uint64{ForeignCluster: n + 1, ForeignKey: n + 1, ForeignFormat: 3}
	for reason, count := range want {
		a.until(t, reason.String(), func() bool { return a.RejectedCounts()[reason] == count })
		if lines := strings.Count(a.logs.String(), "reason="+reason.String()); lines != 1 {
			t.Errorf("%s: %d log lines, want one for all", reason, lines)
		}
	}
	if !strings.Contains(a.logs.String(), "from="+k.addr.String()) {
		t.Errorf("the log does not name the sender with another key:\n%s", a.logs)
	}
	if len(a.all()) != 0 {
		t.Errorf("foreign datagrams reached the sink: %v", a.all())
	}
}

// Streams from a node with a different key or cluster name must not merge the memberships.
func TestForeignNodeDoesNotJoin(t *testing.T) {
	a := start(t, "127.0.0.1", 1)
	cfg, nd := prepare(t, "127.0.0.1", 2, a.addr)
	cfg.Cluster = "staging"
	b := run(t, cfg, nd)
	a.until(t, "the refusal", func() bool { return a.RejectedCounts()[ForeignCluster] > 0 })
	if len(a.Members()) != 0 || len(b.Members()) != 0 {
		t.Errorf("members: %v and %v", a.Members(), b.Members())
	}
}

func TestClashes(t *testing.T) {
	a := start(t, "127.0.0.1", 1)
	cfg, nd := prepare(t, "127.0.0.1", 2, a.addr)
	cfg.Meta.Name = "n1"
	run(t, cfg, nd)
	a.until(t, "the clash of names", a.change(NameClash, instance(2)))

	copied, nd := prepare(t, "127.0.0.1", 2, a.addr) // the same data_dir at another address
	run(t, copied, nd)
	a.until(t, "the clash of instances", a.change(InstanceClash, instance(2)))
}

func TestPortInUse(t *testing.T) {
	a := start(t, "127.0.0.1", 1)
	cfg, _ := prepare(t, "127.0.0.1", 2)
	cfg.Address = a.addr
	_, err := Open(cfg)
	if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), a.addr.String()) ||
		!strings.Contains(err.Error(), "peers:") {
		t.Errorf("Open on a port in use: %v", err)
	}
}

func TestOpenRefuses(t *testing.T) {
	for name, spoil := range map[string]func(*Config){
		"short key":    func(c *Config) { c.Keys = [][]byte{c.Keys[0][:15]} },
		"no key":       func(c *Config) { c.Keys = nil },
		"no cluster":   func(c *Config) { c.Cluster = "" },
		"long cluster": func(c *Config) { c.Cluster = strings.Repeat("x", MaxClusterName+1) },
		"wildcard":     func(c *Config) { c.Address = netip.MustParseAddrPort("0.0.0.0:7950") },
		"link-local":   func(c *Config) { c.Address = netip.MustParseAddrPort("[fe80::1%lo]:7950") },
		"long name":    func(c *Config) { c.Meta.Name = strings.Repeat("x", 500) },
		"no instance":  func(c *Config) { c.Meta.Instance = fsm.InstanceID{} },
	} {
		cfg, _ := prepare(t, "127.0.0.1", 1)
		spoil(&cfg)
		if g, err := Open(cfg); err == nil {
			g.Close()
			t.Errorf("%s: accepted", name)
		}
	}
	longest := Meta{
		Instance:  instance(1),
		Name:      strings.Repeat("x", 63),
		Version:   strings.Repeat("v", 32),
		processID: ^uint64(0),
	}
	if _, err := longest.encode(); err != nil {
		t.Errorf("the documented lengths do not fit: %v", err)
	}
}

func FuzzEnvelope(f *testing.F) {
	f.Add(appendEnvelope(nil, kindLease, netip.MustParseAddrPort("10.0.0.1:7950")))
	f.Add(append(appendEnvelope(nil, kindNeighbours, netip.MustParseAddrPort("[2001:db8::1]:1")), "payload"...))
	f.Add([]byte{1, 4, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		k, from, payload, ok := parseEnvelope(b)
		if ok && !bytes.Equal(append(appendEnvelope(nil, k, from), payload...), b) {
			t.Fatalf("%x reads as %v from %v with %x", b, k, from, payload)
		}
	})
}

// TestPayloadKinds: what is about neighbours goes where it belongs, and what only a later version
// knows is counted.
func TestPayloadKinds(t *testing.T) {
	heard := make(chan string, 10)
	cfg, n := prepare(t, "127.0.0.1", 1)
	cfg.Neighbours = func(from netip.AddrPort, payload []byte) { heard <- from.String() + " " + string(payload) }
	run(t, cfg, n)
	must.Do(t, n.SendNeighbours(n.addr, []byte("a list")))
	n.until(t, "the list", func() bool { return len(heard) > 0 })
	if got, want := <-heard, n.addr.String()+" a list"; got != want {
		t.Errorf("heard %q, want %q", got, want)
	}
	must.Do(t, n.send(appendEnvelope(nil, 77, n.addr), n.addr, []byte("of tomorrow")))
	n.until(t, "an unknown kind", func() bool { return n.RejectedCounts()[ForeignKind] == 1 })
	if n.received(1)() || len(heard) != 0 {
		t.Errorf("a lease came out of it: %v", n.all())
	}
}

// FuzzMember checks that another node's metadata is either rejected or can be encoded again.
func FuzzMember(f *testing.F) {
	for _, m := range []Meta{
		{Instance: fsm.InstanceID{1}, Name: "n1", Role: fsm.Member},
		{Instance: fsm.InstanceID{1}, Name: "n1", Version: "1.4.0", Level: 1, processID: 7},
	} {
		b := must.Get(m.encode())(f)
		f.Add(b)
	}
	f.Add([]byte(`{"i":"01000000000000000000000000000000","n":"n1","later":[1]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseMember(&memberlist.Node{
			Name: fsm.InstanceID{1}.String(),
			Addr: net.IP{10, 0, 0, 1},
			Port: 7950,
			Meta: b,
		})
		if err != nil {
			return
		}
		again, err := m.encode()
		if err != nil {
			return // it is longer than memberlist carries
		}
		if same, err := parseMember(&memberlist.Node{Name: fsm.InstanceID{1}.String(), Addr: net.IP{10, 0, 0, 1},
			Port: 7950, Meta: again}); err != nil || same != m {
			t.Fatalf("%s reads %+v, and said again %+v (%v)", b, m, same, err)
		}
	})
}
