// Package vrrpspeaker sends the VRRP adverts of this node's groups, hears those of other routers, and remembers them.
package vrrpspeaker

import (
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

// A Speaker sends the adverts of this node's groups and hears those of others. It remembers what it hears for people
// (vrrpcompat.Listening), and tells the agent what concerns a virtual router of this node. Any goroutine may call its methods.
type Speaker struct {
	cfg       Config
	log       *slog.Logger
	transport *wire.Transport
	logLimit  loglimit.Limiter
	adverts   metrics.Adverts

	mu             sync.Mutex // guards what follows; held for computing only
	routers        map[routerKey]*virtualRouter
	sources        map[route]netip.Addr // the source addresses of our adverts; absent if there is none, or if it is not known yet
	clusterSources map[netip.Addr]bool  // sources of the cluster's other nodes
	listening      *vrrpcompat.Listening
	results        map[string]*resultCounter // by result: accepted, or the reason of a refusal
	scratch        []netip.Addr              // has the addresses of the advert that is being read
}

// A Config has what a Speaker needs. Only Overheard and Worst are optional.
type Config struct {
	IsVirtual func(netip.Addr) bool
	// Via names the device by which the adverts of a virtual router with a MAC address of its own leave. It returns false if
	// there is none at present.
	Via func(link string, family vrrpcompat.Family, vrid vrrpcompat.VRID) (device string, ok bool)
	// Post tells the agent about adverts that may be acted on, but not about every repetition (see relay), and about the source
	// addresses of our adverts. It must not block.
	Post func(core.Event)
	// Overheard gets each advert for a virtual router of this node, also if it is refused. It must not keep the addresses in it.
	// It may be nil.
	OnAdvert func(group string, from netip.Addr, a vrrpcompat.Advert)
	// Now reads the clock of the leases.
	Now func() election.Instant
	// Worst is the longest time that a failover in the cluster takes. It is zero if there is no cluster.
	MaxFailoverTime time.Duration
	Log             *slog.Logger
}

// A port is a device in one family.
type port struct {
	link   string
	family vrrpcompat.Family
}

// A route names where adverts go: to a unicast peer, or for the zero address to the multicast group.
type route struct {
	port
	peer netip.Addr
}

// A routerKey names a virtual router on this host.
type routerKey struct {
	port
	vrid vrrpcompat.VRID
}

// A served is one virtual router of a group on this host.
type virtualRouter struct {
	group   string
	virtual vrrpcompat.Virtual
	vrrp    fsm.VRRP
	vmac    bool
	peers   []wire.Peer                       // those of its family; empty for multicast
	mirrors map[netip.Addr]*vrrpcompat.Mirror // by peer; the zero Addr stands for the multicast group
	limiter advertLimiter
}

// New opens the sockets. Nothing is heard before Serve and Run are called.
func New(cfg Config) (*Speaker, error) {
	s := &Speaker{
		cfg: cfg, log: cfg.Log, adverts: metrics.NewAdverts(), routers: map[routerKey]*virtualRouter{}, sources: map[route]netip.Addr{},
		listening: vrrpcompat.NewListening(), results: map[string]*resultCounter{}, scratch: make([]netip.Addr, 0, vrrpcompat.MaxAddresses),
	}
	var err error
	s.transport, err = wire.New(wire.Options{Receive: func(p *wire.Packet) {
		p.Arrival = cfg.Now() // wire has another clock
		s.handlePacket(p)
	}, IsVirtual: cfg.IsVirtual, SourceChanged: s.sourceChanged})
	return s, err
}

// forgetEvery is how often the Speaker forgets routers that have been silent for long.
const expireInterval = time.Minute

// Run reads from all devices until ctx ends.
func (s *Speaker) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.transport.Run(ctx) })
	g.Go(func() error {
		for syncx.Sleep(ctx, expireInterval) {
			s.mu.Lock()
			s.listening.Forget(s.cfg.Now())
			s.mu.Unlock()
		}
		return nil
	})
	return g.Wait()
}

// Adverts counts all adverts since the start.
func (s *Speaker) Adverts() metrics.Adverts { return s.adverts }

// Close closes the sockets.
func (s *Speaker) Close() error { return s.transport.Close() }

// Serve makes the Speaker hear the virtual routers of a group, instead of those that the group had before. Without addresses the
// group is gone. An error says what cannot be heard at present. The Speaker tries that again by itself.
func (s *Speaker) WatchAdverts(g fsm.Group, addrs []vipctl.Address) error {
	routers, err := core.VirtualRouters(g.VRRP, core.AdvertisedAddrs(g, addrs))
	if err != nil {
		return err
	}
	if text, advice := config.CheckAdvertInterval(g.VRRP, s.cfg.MaxFailoverTime); len(routers) > 0 && s.cfg.MaxFailoverTime > 0 && text != "" && s.logLimit.Allow("outrun "+g.Name) {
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
	return errors.Join(errs...)
}

// serve returns on which devices to listen, and on which no longer.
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
		r := newVirtualRouter(g, v.Virtual)
		if prev := old[key]; prev != nil && slices.Equal(prev.peers, r.peers) {
			r.mirrors, r.limiter = prev.mirrors, prev.limiter
		}
		s.routers[key] = r
		if !slices.Contains(listen, key.port) {
			listen = append(listen, key.port)
		}
	}
	for key := range s.routers {
		delete(before, key.port)
	}
	s.updateFollowedPeers()
	return listen, slices.Collect(maps.Keys(before))
}

// follow asks for the source addresses of the adverts to every unicast peer. The caller holds s.mu.
func (s *Speaker) updateFollowedPeers() {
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
		s.transport.Follow(p.link, p.family, slices.Compact(all))
	}
}

func newVirtualRouter(g fsm.Group, v vrrpcompat.Virtual) *virtualRouter {
	r := &virtualRouter{group: g.Name, virtual: v, vrrp: g.VRRP, vmac: g.VMAC, mirrors: map[netip.Addr]*vrrpcompat.Mirror{}, peers: unicastPeers(g.VRRP, v.Family)}
	for _, p := range r.peers {
		r.mirrors[p.Addr] = &vrrpcompat.Mirror{}
	}
	if len(r.peers) == 0 {
		r.mirrors[netip.Addr{}] = &vrrpcompat.Mirror{}
	}
	return r
}

// peersOf returns the group's unicast peers of a family.
func unicastPeers(v fsm.VRRP, family vrrpcompat.Family) []wire.Peer {
	var out []wire.Peer
	for _, p := range v.Unicast {
		if vrrpcompat.FamilyOf(p.Addr) == family {
			out = append(out, wire.Peer{Addr: p.Addr, Hops: vrrpcompat.Hops{Min: p.MinTTL, Max: p.MaxTTL}})
		}
	}
	return out
}

// Insiders says from which addresses the cluster's other nodes send adverts. Nothing is learned from those. The list replaces the
// earlier one.
func (s *Speaker) SetClusterSources(from []netip.Addr) {
	set := make(map[netip.Addr]bool, len(from))
	for _, a := range from {
		set[a.WithZone("")] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterSources = set
}

// sourceChanged notes the source address of our adverts to a peer on a device.
func (s *Speaker) sourceChanged(device string, family vrrpcompat.Family, peer, source netip.Addr) {
	s.mu.Lock()
	if to := (route{port{device, family}, peer}); source.IsValid() {
		s.sources[to] = source
	} else {
		delete(s.sources, to)
	}
	s.listening.SetOwn(slices.Collect(maps.Values(s.sources)))
	s.mu.Unlock()
	s.cfg.Post(core.SourceChanged{Link: device, Family: family, Peer: peer, Addr: source})
}

// own returns the address if our adverts for the virtual router come from it, or else the zero address. The caller holds s.mu.
func (s *Speaker) matchOwnSource(p port, r *virtualRouter, a netip.Addr) netip.Addr {
	for to := range r.mirrors {
		if s.sources[route{p, to}] == a {
			return a
		}
	}
	return netip.Addr{}
}

// source returns the one source address that stands for all adverts of the virtual router: that of the adverts to the first peer
// that can be reached. The caller holds s.mu.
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

// Advertise sends one advert, or one of each version, for the addresses, which are of one family. It sends the priority as it is.
// 0 means that nobody holds the group any more.
func (s *Speaker) Advertise(link string, v fsm.VRRP, addrs []netip.Addr) error {
	vips := make([]vipctl.Address, 0, len(addrs))
	for _, a := range addrs {
		vips = append(vips, vipctl.Address{Link: link, Prefix: netip.PrefixFrom(a, a.BitLen())})
	}
	routers, err := core.VirtualRouters(v, vips)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range routers {
		path := wire.Path{Device: link, Family: r.Family, Peers: unicastPeers(v, r.Family)}
		key := routerKey{port{link, r.Family}, r.VRID}
		if s.hasVirtualMAC(key) {
			path.Via, _ = s.cfg.Via(key.link, key.family, key.vrid)
		}
		var messages []wire.Encode
		for _, a := range r.Adverts(vrrpcompat.Priority(v.Priority)) {
			messages = append(messages, func(dst []byte, from, to netip.Addr) ([]byte, error) {
				return a.AppendTo(dst, from, to, s.checksumFor(key, v, to))
			})
		}
		err := s.transport.Send(path, messages...)
		s.adverts.Sent(uint8(key.vrid), err)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *Speaker) hasVirtualMAC(key routerKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.routers[key]
	return r != nil && r.vmac
}

// form returns the form of checksum for an advert to a peer or the group. The virtual router remembers what was learned as long
// as it is served.
func (s *Speaker) checksumFor(key routerKey, v fsm.VRRP, to netip.Addr) vrrpcompat.Checksum {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := virtualRouter{vrrp: v}
	if cur := s.routers[key]; cur != nil {
		r.peers, r.mirrors = cur.peers, cur.mirrors
	}
	return r.checksumFor(to)
}

// sends returns the form of checksum for a router outside: the configured one, or with auto the one that was learned. Until
// another was heard, that is the one of keepalived.
func (r *virtualRouter) checksumFor(to netip.Addr) vrrpcompat.Checksum {
	if r.vrrp.Checksum == fsm.ChecksumPlain {
		return vrrpcompat.Plain
	}
	if m := r.mirror(to); m != nil && r.vrrp.Checksum == fsm.ChecksumAuto {
		return m.Form()
	}
	return vrrpcompat.PseudoHeader
}

// mirror returns the Mirror for a router outside, or nil if that is not a peer.
func (r *virtualRouter) mirror(peer netip.Addr) *vrrpcompat.Mirror {
	if len(r.peers) == 0 {
		peer = netip.Addr{}
	}
	return r.mirrors[peer]
}
