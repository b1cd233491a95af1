package scenarios

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// keepFor is the value of keep_connections in TestHostsKept.
const keepFor = 8 * time.Second

// A keptMove is a planned move from old to owner, after which old keeps its connections.
type keptMove struct {
	t                 *testing.T
	stalls            *stallWatch
	old, owner, third *lab.Node
	client            *lab.Host
}

// A keptCase is an event that occurs while connections are kept.
type keptCase struct {
	name    string
	conns   int                          // per VIP; default 10
	inject  func(keptMove) (undo func()) // nil if nothing happens; undo may be nil too
	resets  bool                         // the connections must be reset, instead of continuing
	wantLog string                       // the reason for the reset that the old host must log, if any
}

var keptCases = []keptCase{
	{name: "moved", conns: 500},
	{name: "moved back", inject: func(m keptMove) func() { return m.moveTo(m.old) }},
	{name: "the owner's daemon is killed", inject: func(m keptMove) func() { return m.kill(m.owner) }},
	{name: "the owner is isolated", inject: func(m keptMove) func() { return m.isolate(m.owner) }},
	{name: "moved to a third node", resets: true, inject: func(m keptMove) func() { return m.moveTo(m.third) }},
	{name: "the old host's daemon is killed", resets: true, inject: func(m keptMove) func() { return m.kill(m.old) }},
	{name: "the old host is isolated", resets: true, inject: func(m keptMove) func() { return m.isolate(m.old) }},
	{name: "the old host's daemon is frozen", resets: true, inject: func(m keptMove) func() { return m.freeze(m.old) }},
	{name: "the old host has no route to a client", resets: true, inject: keptMove.removeRoute,
		wantLog: "are reset: this host does not route client"},
	{name: "keep_connections expires", resets: true},
}

func (m keptMove) moveTo(n *lab.Node) (undo func()) {
	must.Do(m.t, m.owner.Move(m.t.Context(), n))
	return nil
}

func (m keptMove) kill(n *lab.Node) (undo func()) {
	m.stalls.expectLoss(n)
	must.Do(m.t, n.Process().Kill())
	return func() { must.Do(m.t, n.Start()) }
}

func (m keptMove) isolate(n *lab.Node) (undo func()) {
	m.stalls.expectLoss(n)
	must.Do(m.t, n.Host.Isolate())
	return func() { must.Do(m.t, n.Host.ClearLoss()) }
}

func (m keptMove) freeze(n *lab.Node) (undo func()) {
	m.stalls.expectLoss(n)
	must.Do(m.t, n.Process().Freeze())
	return func() { must.Do(m.t, n.Process().Thaw()) }
}

func (m keptMove) removeRoute() (undo func()) {
	runIP(m.t, m.old.Host, "route", "add", "unreachable", m.client.IPv4.String())
	return func() { runIP(m.t, m.old.Host, "route", "del", "unreachable", m.client.IPv4.String()) }
}

// TestHostsKept moves a group with keep_connections under load. Open connections must continue on
// the previous owner through every daemon or host fault that they can survive, and must be reset
// promptly otherwise. There must never be two owners.
func TestHostsKept(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{
		IPv6:           true,
		Lease:          lab.DefaultLease,
		ExtraGroupKeys: "keep_connections: " + keepFor.String(),
	})
	for _, tt := range keptCases {
		t.Run(tt.name, func(t *testing.T) {
			must.Do(t, repeatOnStall(t, c, func(w *stallWatch) error { return tt.run(t, c, w) }))
		})
	}
}

func (tt keptCase) run(t *testing.T, c *lab.Cluster, w *stallWatch) error {
	m := keptMove{t: t, stalls: w, old: ownerOf(t, c), client: c.Client.Host()}
	m.owner = c.OtherNode(m.old)
	m.third = c.ThirdNode(m.old, m.owner)
	perVIP := max(tt.conns, 10)
	streams, err := c.StartStreams(perVIP, 100, 300*time.Millisecond)
	if err != nil {
		return err
	}
	defer func() { _ = streams.Close() }()
	movedAt := lab.Now()
	logOffset := len(readLog(t, m.old.Process()))
	oldLog := func() string { return readLog(t, m.old.Process())[logOffset:] }
	checkDeadline := func() {
		if lab.Now().Sub(movedAt) > keepFor {
			w.invalidate("the case took longer than connections are kept")
		}
	}
	if err := m.moveWithLocalClients(c, oldLog); err != nil {
		return err
	}
	if tt.inject != nil {
		time.Sleep(500 * time.Millisecond)
		if undo := tt.inject(m); undo != nil {
			defer undo()
		}
	}
	if tt.resets {
		allReset := func() bool { return streams.NumFailed() == 2*perVIP }
		if err := w.waitUntil("all kept connections are reset", allReset); err != nil {
			return err
		}
		return w.waitUntil("the old host logs why it reset the connections", func() bool {
			checkDeadline()
			return strings.Contains(oldLog(), tt.wantLog)
		})
	}
	time.Sleep(3 * time.Second)
	echoed := streams.BytesEchoed.Load()
	waitUntil(t, "the kept connections transfer more data or fail", eventually.Slack, func() bool {
		return streams.BytesEchoed.Load() > echoed || streams.NumFailed() > 0
	})
	if err := streams.Close(); err != nil {
		checkDeadline()
		return fmt.Errorf("%d of %d kept connections broke, want none: %.300v", len(streams.Errors), 2*perVIP, err)
	}
	return nil
}

// moveWithLocalClients makes the move while programs on the old host are connected to the VIPs.
// Their connections must be reset, and the old host must keep the others.
func (m keptMove) moveWithLocalClients(c *lab.Cluster, oldLog func() string) error {
	local, err := m.old.Host.StartStreams(c.VIPAddrs(), 1, 100, 100*time.Millisecond)
	if err != nil {
		return err
	}
	defer func() { _ = local.Close() }()
	must.Do(m.t, m.old.Move(m.t.Context(), m.owner))
	bothReset := func() bool { return local.NumFailed() == 2 }
	if err := m.stalls.waitUntil("the old host's own connections are reset", bothReset); err != nil {
		return err
	}
	// A node that has just started or resumed has not exchanged hello frames yet.
	if strings.Contains(oldLog(), "resetting open connections although") {
		m.stalls.invalidate("the nodes were not ready to keep connections")
		return fmt.Errorf("%s reset its connections during the move, want them kept:\n%s", m.old.Name, oldLog())
	}
	return nil
}

// TestHostsKeptOnVirtio moves a group between virtual machines. A transfer in large blocks must
// continue, and a client on the next owner, which cannot be relayed, must be reset although it only
// receives.
func TestHostsKeptOnVirtio(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{IPv6: true, Virtio: true, ExtraGroupKeys: "keep_connections: 10m"})
	waitForHellos()
	old := ownerOf(t, c)
	next := c.OtherNode(old)
	streams := must.Get(c.StartStreams(1, 1<<16, 0))(t)
	defer func() { _ = streams.Close() }()
	var onNext net.Conn
	must.Do(t, next.Host.Do(func() (err error) {
		service := netip.AddrPortFrom(lab.VIP4.Addr(), lab.EchoPort)
		onNext, err = net.DialTimeout("tcp", service.String(), eventually.Slack)
		return err
	}))
	defer onNext.Close()
	must.Do(t, old.Move(t.Context(), next))

	// At most 0.3 MB/s pass if the hypervisor drops large frames, so the wait then times out.
	// BenchmarkKeptDownload in internal/host/relay compares the speed with a direct transfer.
	goal := streams.BytesEchoed.Load() + 100<<20
	waitUntil(t, "100 MB have been transferred since the move", time.Second, func() bool {
		return streams.BytesEchoed.Load() > goal || streams.NumFailed() > 0
	})
	if err := streams.Close(); err != nil {
		t.Errorf("the transfer failed after the move: %v", err)
	}
	must.Do(t, awaitReset("the client on the next owner", []net.Conn{onNext}))
}
