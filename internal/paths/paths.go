// Package paths connects a node to its peers over two networks.
//
// A [Transport] owns the sockets on the second network, and lets the other packages keep addressing
// peers by their node addresses. It carries out the decisions of package pathstate.
package paths

import (
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/syncx"
)

// Config configures a Transport. All fields are required, and the functions must not block.
type Config struct {
	Self    fsm.InstanceID
	Address netip.AddrPort // the node address
	Boot    election.BootID
	Lease   time.Duration
	Renew   time.Duration
	Now     func() election.Instant // reads the lease clock
	Sockets Sockets
	// SendReport sends an encoded pathstate.Report to a node on both networks.
	SendReport func(to netip.AddrPort, payload []byte)
	// OnFailure is called with this node's address on a path that has just gone down.
	OnFailure func(own netip.Addr)
	// OnReach receives news about the two networks, in order. It must not call the Transport.
	OnReach func([2]pathstate.Reach)
	// OnReset is called after the connections of a peer were reset.
	OnReset func()
	Log     *slog.Logger
}

// A Transport holds both paths to each peer that has a second address. It implements
// peerlink.Network, and is safe for concurrent use.
type Transport struct {
	cfg      Config
	first    peerlink.Network
	accepted chan attempt  // connections from the listeners of both networks
	bound    chan struct{} // closed by Bind
	closed   chan struct{} // closed by Close

	mu       sync.Mutex
	second   binding                  // zero until Bind succeeds
	peers    map[netip.AddrPort]*peer // by node address
	bySecond map[netip.AddrPort]*peer
	conns    map[*conn]bool
	networks *pathstate.Networks
	// renewalAt is when a renewal last arrived on each network.
	renewalAt [2]election.Instant
}

// A peer is a node that has a second address. Transport.mu guards state and running.
type peer struct {
	pathstate.Entry
	state   *pathstate.Peer
	running bool
}

// New returns a Transport that uses only the first network until Bind is called.
func New(cfg Config) *Transport {
	return &Transport{
		cfg:      cfg,
		first:    cfg.Sockets.TCP(cfg.Address.Addr()),
		accepted: make(chan attempt),
		closed:   make(chan struct{}),
		bound:    make(chan struct{}),
		conns:    map[*conn]bool{},
		networks: pathstate.NewNetworks(cfg.Self, cfg.Renew),
	}
}

// SetPeers replaces the list of peers. A peer that stops running must confirm its second address
// again, because it may return with another one.
func (t *Transport) SetPeers(entries []pathstate.Entry, running map[fsm.InstanceID]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.peers
	t.peers = map[netip.AddrPort]*peer{}
	t.bySecond = map[netip.AddrPort]*peer{}
	for _, e := range entries {
		p := old[e.Address]
		if p == nil || p.Entry != e || p.running && !running[e.Instance] {
			p = &peer{Entry: e, state: pathstate.NewPeer(t.cfg.Boot, t.cfg.Lease)}
		}
		p.running = running[e.Instance]
		t.peers[e.Address] = p
		t.bySecond[e.Second] = p
	}
}

// Peers returns the list that was passed to SetPeers.
func (t *Transport) Peers() (entries []pathstate.Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.peers {
		entries = append(entries, p.Entry)
	}
	slices.SortFunc(entries, func(a, b pathstate.Entry) int { return a.Instance.Compare(b.Instance) })
	return entries
}

// Lookup returns the addresses of the peer at a node address, and a copy of the state of its paths.
// ok is false unless both that peer and this node have a second address.
func (t *Transport) Lookup(node netip.AddrPort) (e pathstate.Entry, state pathstate.Peer, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peerLocked(node)
	if p == nil {
		return e, state, false
	}
	return p.Entry, *p.state, true
}

func (t *Transport) peerLocked(node netip.AddrPort) *peer {
	if !t.second.address.IsValid() || syncx.IsClosed(t.closed) {
		return nil
	}
	return t.peers[node]
}

// OnRenewal records that an authenticated lease renewal has arrived from a node.
func (t *Transport) OnRenewal(from netip.AddrPort, on pathstate.Path, r election.Renewal) {
	arrivedAt := t.cfg.Now()
	t.mu.Lock()
	hasTwoPaths := t.peerLocked(from) != nil
	if hasTwoPaths || on == pathstate.First {
		t.networks.OnRenewal(arrivedAt, r, hasTwoPaths)
	}
	t.mu.Unlock()
	t.handle(from, func(p *pathstate.Peer, now election.Instant) pathstate.Actions {
		t.renewalAt[on] = now // handle holds t.mu
		return p.OnRenewal(now, on, r.Stamp)
	})
}

// LastRenewalAt returns when a renewal last arrived at this node's address own, or zero.
func (t *Transport) LastRenewalAt(own netip.Addr) election.Instant {
	path := slices.IndexFunc(pathstate.Both[:], func(p pathstate.Path) bool { return t.Addr(p).Addr() == own })
	if path < 0 {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.renewalAt[path]
}

// OnReport records that an authenticated path report has arrived from a node.
func (t *Transport) OnReport(from netip.AddrPort, on pathstate.Path, r pathstate.Report) {
	t.handle(from, func(p *pathstate.Peer, now election.Instant) pathstate.Actions { return p.OnReport(now, on, r) })
}

// OnCarrierLost fails all paths on the network in which this node has the address own.
func (t *Transport) OnCarrierLost(own netip.Addr) {
	for _, path := range pathstate.Both {
		if t.Addr(path).Addr() != own {
			continue
		}
		for _, e := range t.Peers() {
			t.handle(e.Address, func(p *pathstate.Peer, now election.Instant) pathstate.Actions {
				return p.OnCarrierLost(now, path)
			})
		}
	}
}

// Tick must be called once per pathstate.TickInterval.
func (t *Transport) Tick(voters election.VoterSet) {
	tickAt := t.cfg.Now()
	t.mu.Lock()
	t.publishLocked(t.networks.Tick(tickAt, voters))
	t.mu.Unlock()
	for _, e := range t.Peers() {
		sparse := pathstate.IsSparse(t.cfg.Renew, voters, t.cfg.Self, e.Instance)
		t.handle(e.Address, func(p *pathstate.Peer, now election.Instant) pathstate.Actions {
			return p.Tick(now, sparse)
		})
	}
}

func (t *Transport) publishLocked(news *[2]pathstate.Reach) {
	if news != nil {
		t.cfg.OnReach(*news)
	}
}

// handle applies an event to the state of a peer, and carries out the resulting actions.
func (t *Transport) handle(node netip.AddrPort, event func(*pathstate.Peer, election.Instant) pathstate.Actions) {
	now := t.cfg.Now()
	t.mu.Lock()
	p := t.peerLocked(node)
	if p == nil {
		t.mu.Unlock()
		return
	}
	before := *p.state
	actions := event(p.state, now)
	t.publishLocked(t.networks.Observe(now, p.Instance, p.state, actions))
	t.mu.Unlock()

	if actions.Send != nil {
		t.cfg.SendReport(node, actions.Send.Encode())
	}
	if actions.ExpireAfter > 0 {
		// Add 1%, because the lease clock may run slower than the clock of timers.
		time.AfterFunc(actions.ExpireAfter*101/100, func() { t.handle(node, (*pathstate.Peer).Expire) })
	}
	for _, path := range pathstate.Both {
		if actions.Reset[path] {
			t.resetConns(path, p.Addr(path).Addr())
			t.cfg.OnReset()
		}
		if !actions.Failed[path] {
			continue
		}
		t.cfg.OnFailure(t.Addr(path).Addr())
		if before.State(now, path) != pathstate.Unstable { // log a flapping path only once
			t.cfg.Log.Warn("a network path has failed", "network", path.String(), "peer", p.Addr(path))
		}
	}
}
