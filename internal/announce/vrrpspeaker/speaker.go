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
	seldom    loglimit.Log
	adverts   metrics.Adverts

	mu        sync.Mutex // guards what follows; held for computing only
	routers   map[routerKey]*served
	sources   map[route]netip.Addr // the source addresses of our adverts; absent if there is none, or if it is not known yet
	insiders  map[netip.Addr]bool  // sources of the cluster's other nodes
	listening *vrrpcompat.Listening
	heard     map[string]*tally // by result: accepted, or the reason of a refusal
	scratch   []netip.Addr      // has the addresses of the advert that is being read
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
	Overheard func(group string, from netip.Addr, a vrrpcompat.Advert)
	// Now reads the clock of the leases.
	Now func() election.Instant
	// Worst is the longest time that a failover in the cluster takes. It is zero if there is no cluster.
	Worst time.Duration
	Log   *slog.Logger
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
type served struct {
	group   string
	virtual vrrpcompat.Virtual
	vrrp    fsm.VRRP
	vmac    bool
	peers   []wire.Peer                       // those of its family; empty for multicast
	mirrors map[netip.Addr]*vrrpcompat.Mirror // by peer; the zero Addr stands for the multicast group
	relay   relay
}

// New opens the sockets. Nothing is heard before Serve and Run are called.
func New(cfg Config) (*Speaker, error) {
	s := &Speaker{
		cfg: cfg, log: cfg.Log, adverts: metrics.NewAdverts(), routers: map[routerKey]*served{}, sources: map[route]netip.Addr{},
		listening: vrrpcompat.NewListening(), heard: map[string]*tally{}, scratch: make([]netip.Addr, 0, vrrpcompat.MaxAddresses),
	}
	var err error
	s.transport, err = wire.New(wire.Options{Receive: func(p *wire.Packet) {
		p.Arrival = cfg.Now() // wire has another clock
		s.hear(p)
	}, IsVirtual: cfg.IsVirtual, SourceChanged: s.sourceChanged})
	return s, err
}

// forgetEvery is how often the Speaker forgets routers that have been silent for long.
const forgetEvery = time.Minute

// Run reads from all devices until ctx ends.
func (s *Speaker) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.transport.Run(ctx) })
	g.Go(func() error {
		for syncx.After(ctx, forgetEvery) {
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
func (s *Speaker) Serve(g fsm.Group, at []vipctl.Address) error {
	routers, err := core.Virtuals(g.VRRP, core.Advertised(g, at))
	if err != nil {
		return err
	}
	if text, do := config.Outrun(g.VRRP, s.cfg.Worst); len(routers) > 0 && s.cfg.Worst > 0 && text != "" && s.seldom.Allow("outrun "+g.Name) {
		s.log.Warn(text, "group", g.Name, "advice", do)
	}
	begun, ended := s.serve(g, routers)
	for _, p := range ended {
		s.transport.Unlisten(p.link, p.family)
	}
	var errs []error
	for _, p := range begun {
		errs = append(errs, s.transport.Listen(p.link, p.family))
	}
	return errors.Join(errs...)
}

// serve returns on which devices to listen, and on which no longer.
func (s *Speaker) serve(g fsm.Group, routers []core.Virtual) (begun, ended []port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := map[port]bool{}
	old := map[routerKey]*served{}
	for key, r := range s.routers {
		before[key.port] = true
		if r.group == g.Name {
			old[key] = r
			delete(s.routers, key)
		}
	}
	for _, v := range routers {
		key := routerKey{port{v.Link, v.Family}, v.VRID}
		r := newServed(g, v.Virtual)
		if was := old[key]; was != nil && slices.Equal(was.peers, r.peers) {
			r.mirrors, r.relay = was.mirrors, was.relay
		}
		s.routers[key] = r
		if !slices.Contains(begun, key.port) {
			begun = append(begun, key.port)
		}
	}
	for key := range s.routers {
		delete(before, key.port)
	}
	s.follow()
	return begun, slices.Collect(maps.Keys(before))
}

// follow asks for the source addresses of the adverts to every unicast peer. The caller holds s.mu.
func (s *Speaker) follow() {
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

func newServed(g fsm.Group, v vrrpcompat.Virtual) *served {
	r := &served{group: g.Name, virtual: v, vrrp: g.VRRP, vmac: g.VMAC, mirrors: map[netip.Addr]*vrrpcompat.Mirror{}, peers: peersOf(g.VRRP, v.Family)}
	for _, p := range r.peers {
		r.mirrors[p.Addr] = &vrrpcompat.Mirror{}
	}
	if len(r.peers) == 0 {
		r.mirrors[netip.Addr{}] = &vrrpcompat.Mirror{}
	}
	return r
}

// peersOf returns the group's unicast peers of a family.
func peersOf(v fsm.VRRP, family vrrpcompat.Family) []wire.Peer {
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
func (s *Speaker) Insiders(from []netip.Addr) {
	insiders := make(map[netip.Addr]bool, len(from))
	for _, a := range from {
		insiders[a.WithZone("")] = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.insiders = insiders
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
func (s *Speaker) own(at port, r *served, a netip.Addr) netip.Addr {
	for to := range r.mirrors {
		if s.sources[route{at, to}] == a {
			return a
		}
	}
	return netip.Addr{}
}

// source returns the one source address that stands for all adverts of the virtual router: that of the adverts to the first peer
// that can be reached. The caller holds s.mu.
func (s *Speaker) source(at port, r *served) netip.Addr {
	for _, p := range r.peers {
		if a, ok := s.sources[route{at, p.Addr}]; ok {
			return a
		}
	}
	if len(r.peers) > 0 {
		return netip.Addr{}
	}
	return s.sources[route{port: at}]
}

// Advertise sends one advert, or one of each version, for the addresses, which are of one family. It sends the priority as it is.
// 0 means that nobody holds the group any more.
func (s *Speaker) Advertise(link string, v fsm.VRRP, addrs []netip.Addr) error {
	at := make([]vipctl.Address, 0, len(addrs))
	for _, a := range addrs {
		at = append(at, vipctl.Address{Link: link, Prefix: netip.PrefixFrom(a, a.BitLen())})
	}
	routers, err := core.Virtuals(v, at)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range routers {
		path := wire.Path{Device: link, Family: r.Family, Peers: peersOf(v, r.Family)}
		key := routerKey{port{link, r.Family}, r.VRID}
		if s.hasMAC(key) {
			path.Via, _ = s.cfg.Via(key.link, key.family, key.vrid)
		}
		var messages []wire.Encode
		for _, a := range r.Adverts(vrrpcompat.Priority(v.Priority)) {
			messages = append(messages, func(dst []byte, from, to netip.Addr) ([]byte, error) {
				return a.AppendTo(dst, from, to, s.form(key, v, to))
			})
		}
		err := s.transport.Send(path, messages...)
		s.adverts.Sent(uint8(key.vrid), err)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *Speaker) hasMAC(key routerKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.routers[key]
	return r != nil && r.vmac
}

// form returns the form of checksum for an advert to a peer or the group. The virtual router remembers what was learned as long
// as it is served.
func (s *Speaker) form(key routerKey, v fsm.VRRP, to netip.Addr) vrrpcompat.Checksum {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := served{vrrp: v}
	if now := s.routers[key]; now != nil {
		r.peers, r.mirrors = now.peers, now.mirrors
	}
	return r.sends(to)
}

// sends returns the form of checksum for a router outside: the configured one, or with auto the one that was learned. Until
// another was heard, that is the one of keepalived.
func (r *served) sends(to netip.Addr) vrrpcompat.Checksum {
	if r.vrrp.Checksum == fsm.ChecksumPlain {
		return vrrpcompat.Plain
	}
	if m := r.mirror(to); m != nil && r.vrrp.Checksum == fsm.ChecksumAuto {
		return m.Form()
	}
	return vrrpcompat.PseudoHeader
}

// mirror returns the Mirror for a router outside, or nil if that is not a peer.
func (r *served) mirror(of netip.Addr) *vrrpcompat.Mirror {
	if len(r.peers) == 0 {
		of = netip.Addr{}
	}
	return r.mirrors[of]
}
