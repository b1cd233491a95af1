// Package vrrpspeaker connects the agent to the VRRP sockets. It sends the adverts of this node's
// groups, validates incoming adverts, and forwards the relevant ones to the agent at a limited
// rate. It also detects the checksum variant of external routers, and keeps a table of neighbours
// for the status API. Election decisions are left to the agent.
package vrrpspeaker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/metrics"
	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
	"github.com/quorate/quorate/vrrpcompat/wire"
)

// A Speaker sends and receives the VRRP adverts of this node's groups. It records all senders for
// diagnostics (see vrrpcompat.NeighbourTable), and posts adverts for local virtual routers to the
// agent. Its methods are safe for concurrent use.
type Speaker struct {
	cfg       Config
	log       *slog.Logger
	transport *wire.Transport
	logLimit  loglimit.Limiter
	adverts   metrics.Adverts

	mu      sync.Mutex // guards the fields below; never held during I/O
	routers map[routerKey]*virtualRouter
	// When ListenEarly was called, for the virtual routers for which no packet has arrived since.
	silentSince map[routerKey]election.Instant
	// Source addresses of local adverts; absent if unavailable or not yet known.
	sources        map[route]netip.Addr
	clusterSources map[netip.Addr]bool // advert sources of the cluster's other nodes
	neighbours     *vrrpcompat.NeighbourTable
	results        map[string]*resultCounter // keyed by resultAccepted or the reason for refusal
	// Reusable buffer for the addresses of the advert being decoded.
	scratch []netip.Addr
}

// Config configures a Speaker. All fields except OnAdvert and ServeTime are required.
type Config struct {
	IsVirtual func(netip.Addr) bool
	// Via returns the interface that sends the adverts of a virtual router with a virtual MAC
	// address, or false if that interface does not currently exist.
	Via func(link string, family vrrpcompat.Family, vrid vrrpcompat.VRID) (device string, ok bool)
	// Post delivers events to the agent: valid adverts, rate-limited by advertLimiter, and changes
	// to the source addresses of local adverts. It must not block.
	Post func(core.Event)
	// OnAdvert, if not nil, is called for each decoded advert for a local virtual router, even a
	// refused one. It must not retain a.Addresses.
	OnAdvert func(group string, from netip.Addr, a vrrpcompat.Advert)
	// Now reads the clock that leases use.
	Now func() election.Instant
	// ServeTime is the node's config.ServeTime. It is zero if there is no cluster.
	ServeTime time.Duration
	Log       *slog.Logger
}

// A port is an interface and an address family.
type port struct {
	link   string
	family vrrpcompat.Family
}

// A route identifies a destination of adverts: a unicast peer, or the multicast group if peer is
// the zero address.
type route struct {
	port
	peer netip.Addr
}

// A routerKey identifies a virtual router on this host.
type routerKey struct {
	port
	vrid vrrpcompat.VRID
}

// A virtualRouter holds the configuration and state of one of a group's virtual routers.
type virtualRouter struct {
	group   string
	virtual vrrpcompat.VirtualRouter
	vrrp    fsm.VRRP
	vmac    bool
	// Unicast peers in the router's family; empty for multicast.
	peers []wire.Peer
	// Keyed by peer; the zero Addr denotes the multicast group.
	detectors map[netip.Addr]*vrrpcompat.ChecksumDetector
	// The checksum variant in the latest multicast advert of another node of the cluster, or zero.
	ownerChecksum vrrpcompat.Checksum
	limiter       advertLimiter
}

// New returns a Speaker, which receives nothing until WatchAdverts and Run are called. The caller
// must call Close.
func New(cfg Config) (*Speaker, error) {
	s := &Speaker{
		cfg:         cfg,
		log:         cfg.Log,
		adverts:     metrics.NewAdverts(),
		routers:     map[routerKey]*virtualRouter{},
		silentSince: map[routerKey]election.Instant{},
		sources:     map[route]netip.Addr{},
		neighbours:  vrrpcompat.NewNeighbourTable(),
		results:     map[string]*resultCounter{},
		scratch:     make([]netip.Addr, 0, vrrpcompat.MaxAddresses),
	}
	var err error
	s.transport, err = wire.New(wire.Options{
		Receive: func(p *wire.Packet) {
			p.Arrival = cfg.Now() // the transport uses a different clock
			s.handlePacket(p)
		},
		IsVirtual:     cfg.IsVirtual,
		SourceChanged: s.sourceChanged,
	})
	return s, err
}

// expireInterval is how often idle routers are removed from the neighbour table.
const expireInterval = time.Minute

// Run receives adverts on all interfaces until ctx is cancelled.
func (s *Speaker) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.transport.Run(ctx) })
	g.Go(func() error {
		for syncx.Sleep(ctx, expireInterval) {
			s.mu.Lock()
			s.neighbours.Expire(s.cfg.Now())
			s.mu.Unlock()
		}
		return nil
	})
	return g.Wait()
}

// Adverts returns the cumulative counters of sent and received adverts.
func (s *Speaker) Adverts() metrics.Adverts { return s.adverts }

// Close closes the sockets.
func (s *Speaker) Close() error { return s.transport.Close() }

// WatchAdverts starts listening for the adverts of a group's virtual routers, replacing the group's
// previous ones. An empty address list removes the group. If the Speaker cannot listen on an
// interface at present, WatchAdverts returns an error and the Speaker retries in the background.
func (s *Speaker) WatchAdverts(g fsm.Group, addrs []vipctl.Address) error {
	routers, err := core.VirtualRouters(g.VRRP, core.AdvertisedAddrs(g, addrs))
	if err != nil {
		return err
	}
	text, advice := config.CheckAdvertInterval(g.VRRP, s.cfg.ServeTime)
	needsWarning := len(routers) > 0 && text != ""
	if needsWarning && s.logLimit.Allow("outrun "+g.Name) {
		s.log.Warn(text, "group", g.Name, "advice", advice)
	}
	listen, unlisten := s.replaceRouters(g, routers)
	for _, p := range unlisten {
		s.transport.Unlisten(p.link, p.family)
	}
	var errs []error
	for _, p := range listen {
		errs = append(errs, s.transport.Listen(p.link, p.family))
	}
	s.reportSilence(g.Name, routers)
	return errors.Join(errs...)
}

// replaceRouters replaces the group's virtual routers. It returns the ports that they need, and the
// ports that no virtual router uses any more.
func (s *Speaker) replaceRouters(g fsm.Group, routers []core.VirtualRouter) (listen, unlisten []port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := map[port]bool{}
	old := map[routerKey]*virtualRouter{}
	for key, r := range s.routers {
		before[key.port] = true
		if r.group == g.Name {
			old[key] = r
			delete(s.routers, key)
		}
	}
	for _, v := range routers {
		key := routerKey{port{v.Link, v.Family}, v.VRID}
		r := newVirtualRouter(g, v.VirtualRouter)
		if prev := old[key]; prev != nil && slices.Equal(prev.peers, r.peers) {
			r.detectors = prev.detectors
			r.ownerChecksum = prev.ownerChecksum
			r.limiter = prev.limiter
		}
		s.routers[key] = r
		if !slices.Contains(listen, key.port) {
			listen = append(listen, key.port)
		}
	}
	for key := range s.routers {
		delete(before, key.port)
	}
	maps.DeleteFunc(s.silentSince, func(key routerKey, _ election.Instant) bool { return before[key.port] })
	s.updateTrackedPeers()
	return listen, slices.Collect(maps.Keys(before))
}

// updateTrackedPeers asks the transport to report the source address for every unicast peer. The
// caller must hold s.mu.
func (s *Speaker) updateTrackedPeers() {
	peers := map[port][]netip.Addr{}
	for key, r := range s.routers {
		all := peers[key.port]
		for _, p := range r.peers {
			all = append(all, p.Addr)
		}
		peers[key.port] = all
	}
	for p, all := range peers {
		slices.SortFunc(all, netip.Addr.Compare)
		s.transport.SetPeers(p.link, p.family, slices.Compact(all))
	}
}

func newVirtualRouter(g fsm.Group, v vrrpcompat.VirtualRouter) *virtualRouter {
	r := &virtualRouter{
		group:     g.Name,
		virtual:   v,
		vrrp:      g.VRRP,
		vmac:      g.VMAC,
		detectors: map[netip.Addr]*vrrpcompat.ChecksumDetector{},
		peers:     unicastPeers(g.VRRP, v.Family),
	}
	for _, p := range r.peers {
		r.detectors[p.Addr] = &vrrpcompat.ChecksumDetector{}
	}
	if len(r.peers) == 0 {
		r.detectors[netip.Addr{}] = &vrrpcompat.ChecksumDetector{}
	}
	return r
}

// unicastPeers returns the configured unicast peers in the given family.
func unicastPeers(v fsm.VRRP, family vrrpcompat.Family) []wire.Peer {
	var out []wire.Peer
	for _, p := range v.Unicast {
		if vrrpcompat.FamilyOf(p.Addr) == family {
			out = append(out, wire.Peer{Addr: p.Addr, Hops: vrrpcompat.HopLimitRange{Min: p.MinTTL, Max: p.MaxTTL}})
		}
	}
	return out
}

// SetClusterSources sets the source addresses from which the cluster's other nodes send adverts,
// replacing the previous list. The checksum variant of an external router takes precedence over that of
// adverts from these addresses.
func (s *Speaker) SetClusterSources(from []netip.Addr) {
	set := make(map[netip.Addr]bool, len(from))
	for _, a := range from {
		set[a.WithZone("")] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterSources = set
}

// sourceChanged records the source address of adverts to a peer on an interface, and notifies the
// agent.
func (s *Speaker) sourceChanged(device string, family vrrpcompat.Family, peer, source netip.Addr) {
	s.mu.Lock()
	if to := (route{port{device, family}, peer}); source.IsValid() {
		s.sources[to] = source
	} else {
		delete(s.sources, to)
	}
	s.neighbours.SetOwn(slices.Collect(maps.Values(s.sources)))
	s.mu.Unlock()
	s.cfg.Post(core.SourceChanged{Link: device, Family: family, Peer: peer, Addr: source})
}

// matchOwnSource returns a if it is a source address of the virtual router's adverts, and the zero
// address otherwise. The caller must hold s.mu.
func (s *Speaker) matchOwnSource(p port, r *virtualRouter, a netip.Addr) netip.Addr {
	for to := range r.detectors {
		if s.sources[route{p, to}] == a {
			return a
		}
	}
	return netip.Addr{}
}

// primarySource returns one representative source address for the virtual router: the multicast
// source, or with unicast, the source for the first peer that has one. The caller must hold s.mu.
func (s *Speaker) primarySource(key port, r *virtualRouter) netip.Addr {
	for _, p := range r.peers {
		if a, ok := s.sources[route{key, p.Addr}]; ok {
			return a
		}
	}
	if len(r.peers) > 0 {
		return netip.Addr{}
	}
	return s.sources[route{port: key}]
}

// Advertise sends one advert of r for each configured version. It sends v.Priority unchanged;
// priority 0 signals that the group has been released.
func (s *Speaker) Advertise(r core.VirtualRouter, v fsm.VRRP) error {
	path := wire.Path{Device: r.Link, Family: r.Family, Peers: unicastPeers(v, r.Family)}
	key := routerKey{port{r.Link, r.Family}, r.VRID}
	if s.hasVirtualMAC(key) {
		path.Via, _ = s.cfg.Via(key.link, key.family, key.vrid)
	}
	var messages []wire.EncodeFunc
	for _, a := range r.Adverts(vrrpcompat.Priority(v.Priority)) {
		messages = append(messages, func(dst []byte, from, to netip.Addr) ([]byte, error) {
			return a.AppendTo(dst, from, to, s.checksumFor(key, v, to))
		})
	}
	err := s.transport.Send(path, messages...)
	s.adverts.Sent(uint8(key.vrid), err)
	return err
}

func (s *Speaker) hasVirtualMAC(key routerKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.routers[key]
	return r != nil && r.vmac
}

// checksumFor returns the checksum variant for an advert to a peer or the multicast group. A
// learned variant is retained as long as the virtual router exists.
func (s *Speaker) checksumFor(key routerKey, v fsm.VRRP, to netip.Addr) vrrpcompat.Checksum {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := virtualRouter{vrrp: v}
	if cur := s.routers[key]; cur != nil {
		r.peers = cur.peers
		r.detectors = cur.detectors
		r.ownerChecksum = cur.ownerChecksum
	}
	return r.checksumFor(to)
}

// checksumFor returns the checksum variant for adverts to the given address: the configured one or,
// with checksum auto, the one learned from an external router, or else from the previous owner. Until a
// variant is learned, keepalived's default is used.
func (r *virtualRouter) checksumFor(to netip.Addr) vrrpcompat.Checksum {
	if r.vrrp.Checksum == fsm.ChecksumPlain {
		return vrrpcompat.ChecksumPlain
	}
	d := r.detector(to)
	if d == nil || r.vrrp.Checksum != fsm.ChecksumAuto {
		return vrrpcompat.ChecksumPseudoHeader
	}
	if _, hasLearned := d.Source(); hasLearned {
		return d.Variant()
	}
	return cmp.Or(r.ownerChecksum, vrrpcompat.ChecksumPseudoHeader)
}

// detector returns the checksum detector for an external router. With unicast, it returns nil if
// that router is not a peer.
func (r *virtualRouter) detector(peer netip.Addr) *vrrpcompat.ChecksumDetector {
	if len(r.peers) == 0 {
		peer = netip.Addr{}
	}
	return r.detectors[peer]
}
