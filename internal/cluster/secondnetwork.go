package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths"
	"github.com/quorate/quorate/internal/paths/addressfile"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/syncx"
)

// tcpProbeInterval is how often a node tests TCP on both paths to its peers.
const tcpProbeInterval = 10 * time.Second

// A secondNetwork connects a Member to the transport for second_network. A problem with that network
// never keeps the node from running on the first.
type secondNetwork struct {
	member        *Member
	transport     *paths.Transport
	now           func() election.Instant
	hostAddresses func() (host, vips []netip.Addr, err error)

	peersMu      sync.Mutex // serialises updatePeers
	peersUpdated syncx.Signal
	connsReset   syncx.Signal
	saved        addressfile.Contents // after openSecondNetwork, only maintain uses it

	bindErr, saveErr atomic.Pointer[error] // the latest results, for the status
}

// openSecondNetwork sets m.second, replaces the transports in cfg, and returns the settings for gossip.
func (m *Member) openSecondNetwork(cfg *Config) (_ *gossip.SecondNetwork, err error) {
	if cfg.Packets, err = cfg.Sockets.ListenUDP(m.cfg.Address); err != nil {
		return nil, err
	}
	s := &secondNetwork{
		member:        m,
		now:           cfg.Agent.Now,
		hostAddresses: cfg.HostAddresses,
		peersUpdated:  syncx.NewSignal(),
		connsReset:    syncx.NewSignal(),
	}
	onFailure := cfg.OnPathFailure
	if onFailure == nil {
		onFailure = func(netip.Addr) {}
	}
	s.transport = paths.New(paths.Config{
		Self:    m.self.ID,
		Address: m.cfg.Address,
		Boot:    cfg.Agent.Core.Boot,
		Lease:   m.cfg.Lease,
		Renew:   m.cfg.Renew,
		Now:     s.now,
		Sockets: cfg.Sockets,
		// A report that cannot be sent is repeated on the next tick.
		SendReport: func(to netip.AddrPort, payload []byte) { _ = m.gossip.SendPathReport(to, payload) },
		OnFailure:  onFailure,
		OnReach:    func(r [2]pathstate.Reach) { m.agent.Post(core.NetworksChanged{Reach: r}) },
		OnReset:    s.connsReset.Notify,
		Log:        m.log,
	})
	if s.saved, err = addressfile.Read(m.dir.Path()); err != nil {
		m.log.Warn("cannot read the saved second addresses; learning them again over the first network", "error", err)
	}
	s.bind()
	s.transport.SetPeers(pathstate.Merge(s.self(), nil, s.saved.Peers, func(fsm.InstanceID) bool { return true }), nil)
	m.second = s
	cfg.Network = s.transport
	return &gossip.SecondNetwork{
		Packets:    s.transport.SecondPackets(),
		Datagram:   func(from netip.AddrPort, payload []byte) { m.onDatagram(from, pathstate.Second, payload) },
		PathReport: s.onReport,
	}, nil
}

func (s *secondNetwork) tasks() []Task {
	return []Task{
		{"second addresses", s.maintain},
		{"path reports", Periodic(pathstate.TickInterval, s.tick)},
		{"path probes", Periodic(tcpProbeInterval, s.probeTCP)},
		{"redial", s.redialVoters},
	}
}

func (s *secondNetwork) self() pathstate.Entry {
	self := s.member.self
	return pathstate.Entry{Instance: self.ID, Address: self.Address, Second: s.transport.Addr(pathstate.Second)}
}

// bind listens on this host's address in the second network, and reports whether it has succeeded.
// The choice lasts until the daemon exits. Otherwise a floating address of another program would be
// chosen whenever the host's own is missing for a moment.
func (s *secondNetwork) bind() bool {
	addr, err := s.selectAddress()
	if err == nil {
		err = s.transport.Bind(addr)
	}
	s.bindErr.Store(&err)
	switch m := s.member; {
	case err == nil:
		m.log.Info("listening on the second network", "address", s.self().Second)
	case m.logLimit.Allow("second network"):
		m.log.Warn("cannot use the second network; retrying", "error", err)
	}
	return err == nil
}

func (s *secondNetwork) selectAddress() (netip.Addr, error) {
	host, vips, err := s.hostAddresses()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("list the addresses of this host: %w", err)
	}
	return pathstate.SelectAddress(s.member.cfg.SecondNetwork, host, vips, s.saved.Self.Second.Addr())
}

// maintain keeps the second addresses of all nodes current and saved, until ctx is done.
func (s *secondNetwork) maintain(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.peersUpdated:
			s.save()
		case <-time.After(syncx.AlignedDelay(maintenanceInterval)):
			if !s.self().Second.IsValid() && s.bind() {
				s.member.publishMeta("this node's second address")
			}
			s.updatePeers()
		}
	}
}

// updatePeers gives the transport the second addresses that the nodes announce through gossip.
func (s *secondNetwork) updatePeers() {
	servers := s.member.raft.Stats().Members
	isMember := func(id fsm.InstanceID) bool {
		return slices.ContainsFunc(servers, func(server raftnode.Member) bool { return server.ID == id })
	}
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	var announced []pathstate.Entry
	running := map[fsm.InstanceID]bool{}
	for _, peer := range s.member.gossip.Members() {
		announced = append(announced, pathstate.Entry{Instance: peer.Instance, Address: peer.Address, Second: peer.Second})
		running[peer.Instance] = true
	}
	s.transport.SetPeers(pathstate.Merge(s.self(), announced, s.transport.Peers(), isMember), running)
	s.peersUpdated.Notify()
}

func (s *secondNetwork) save() {
	current := addressfile.Contents{Self: s.self(), Peers: s.transport.Peers()}
	var err error
	if !reflect.DeepEqual(current, s.saved) {
		err = addressfile.Write(s.member.dir.Path(), current)
	}
	if err == nil {
		s.saved = current
	}
	s.saveErr.Store(&err)
}

func (s *secondNetwork) onReport(from netip.AddrPort, payload []byte, onSecond bool) {
	r, err := pathstate.DecodeReport(payload)
	if err != nil {
		s.member.log.Debug("dropped a path report", "from", from, "error", err)
		return
	}
	on := pathstate.First
	if onSecond {
		on = pathstate.Second
	}
	s.transport.OnReport(from, on, r)
}

func (s *secondNetwork) tick(context.Context) { s.transport.Tick(s.member.raft.VoterLog().Last) }

// probeTCP tests the paths to the nodes that this node may have to dial: the voters, and all nodes if
// this node leads.
func (s *secondNetwork) probeTCP(ctx context.Context) {
	raft := s.member.raft
	var wg sync.WaitGroup
	for _, e := range s.transport.Peers() {
		if raft.Leader().Self || raft.VoterLog().Last.Has(e.Instance) {
			wg.Go(func() { s.transport.Probe(ctx, e.Address) })
		}
	}
	wg.Wait()
}

// redialVoters replaces the pre-dialed connections to the other voters after each reset, until ctx
// is done, so that an election does not wait for handshakes.
func (s *secondNetwork) redialVoters(ctx context.Context) error {
	m := s.member
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.connsReset:
		}
		voters := m.raft.VoterLog().Last
		var wg sync.WaitGroup
		for _, e := range s.transport.Peers() {
			if voters.Has(m.self.ID) && voters.Has(e.Instance) {
				wg.Go(func() { _ = m.dialPooled(ctx, e.Instance, e.Address) }) // probeVoters reports failures
			}
		}
		wg.Wait()
	}
}

// describe adds the state of both networks to a status.
func (s *secondNetwork) describe(status *nodestatus.Status) {
	status.SecondNetwork = s.member.cfg.SecondNetwork.String()
	if own := s.self().Second; own.IsValid() {
		status.SecondAddress = own.String()
	}
	if err := loadError(&s.bindErr); err != nil {
		status.AddProblem(nodestatus.CodeNoSecondAddress, "cannot use the second network: "+err.Error())
	}
	if err := loadError(&s.saveErr); err != nil {
		status.AddProblem(nodestatus.CodePathsNotSaved,
			"cannot save the second addresses in data_dir, so the next start needs the first network: "+err.Error())
	}
	now := s.now()
	for i := range status.Members {
		member := &status.Members[i]
		node, _ := netip.ParseAddrPort(member.Address) // an invalid address matches no peer
		e, state, ok := s.transport.Lookup(node)
		if !ok {
			continue
		}
		for _, path := range pathstate.Both {
			member.Paths = append(member.Paths, nodestatus.PathStatus{
				Network: path.String(),
				Address: e.Addr(path).String(),
				State:   state.State(now, path),
			})
		}
	}
}

func loadError(p *atomic.Pointer[error]) error {
	if err := p.Load(); err != nil {
		return *err
	}
	return nil
}

// SecondAddress returns this node's address on the second network, which is invalid if it has none.
// m may be nil.
func (m *Member) SecondAddress() netip.AddrPort {
	if m == nil || m.second == nil {
		return netip.AddrPort{}
	}
	return m.second.self().Second
}

// SecondAddresses returns the known second addresses of all nodes, including this one and those that
// are not running. m may be nil.
func (m *Member) SecondAddresses() (addrs []netip.Addr) {
	if !m.SecondAddress().IsValid() {
		return nil
	}
	for _, e := range append(m.second.transport.Peers(), m.second.self()) {
		addrs = append(addrs, e.Second.Addr())
	}
	return addrs
}

// CarrierLost reports that the interface with the address own has lost carrier. If that is one of this
// node's two networks, all connections move to the other at once. CarrierLost does not block.
// It returns when that network is last known to have worked, or zero.
func (m *Member) CarrierLost(own netip.Addr) election.Instant {
	if m.second == nil {
		return 0
	}
	m.second.transport.OnCarrierLost(own)
	return m.second.transport.LastRenewalAt(own)
}
