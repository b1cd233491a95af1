package sim

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/paths/pathstate"
)

// pathTransport is the simulator's counterpart of paths.Transport: it carries out the decisions of
// package pathstate for one process. Hosts learn of each other's second addresses at once.
type pathTransport struct {
	peers    [maxHosts]*pathstate.Peer // nil unless both hosts have the second network
	conns    [maxHosts]*connection     // the connections that this process has dialled
	networks *pathstate.Networks       // nil without the second network
	backlog  []func()                  // the events that wait for a frozen process
}

// A pathEvent is a call of one method of pathstate.Peer.
type pathEvent func(*pathstate.Peer, election.Instant) pathstate.Actions

func (h *host) hasSecondNetwork() bool {
	return h.w.env.Networks.Second.Has(h.i) && !h.isSharedWitness()
}

// pathsTo returns the networks that h has in common with another host.
func (h *host) pathsTo(o *host) []pathstate.Path {
	if h.hasSecondNetwork() && o.hasSecondNetwork() {
		return pathstate.Both[:]
	}
	return pathstate.Both[:1]
}

// startPaths creates the path state of a new process, and tells the other hosts whether the process
// has a second address.
func (p *process) startPaths() {
	for _, o := range p.w.hosts {
		if o != p.host {
			p.updatePeer(o)
			o.updatePeer(p.host)
		}
	}
	if !p.hasSecondNetwork() {
		return
	}
	p.paths.networks = pathstate.NewNetworks(p.node.ID, p.w.env.renewInterval(p.lease))
	var located core.NetworksLocated
	for _, path := range pathstate.Both {
		located.Links[path].Name = cmp.Or(p.w.env.Networks.linkOf(path), path.String())
	}
	p.afterIfAlive(p.w.jitter(0, pathstate.TickInterval), func() {
		p.postWhenStarted(located)
		p.tickPaths()
	})
}

// postWhenStarted posts an event as soon as the process has an agent. post would drop it until then.
func (p *process) postWhenStarted(ev core.Event) {
	if p.agent == nil {
		p.afterIfAlive(time.Millisecond, func() { p.postWhenStarted(ev) })
		return
	}
	p.post(ev)
}

// postReach passes news about the networks, which may be nil, to the agent.
func (p *process) postReach(news *[2]pathstate.Reach) {
	if news != nil {
		p.post(core.NetworksChanged{Reach: *news})
	}
}

func (p *process) updatePeer(o *host) {
	if len(p.pathsTo(o)) == 1 {
		p.paths.peers[o.i] = nil
	} else if p.paths.peers[o.i] == nil {
		p.paths.peers[o.i] = pathstate.NewPeer(p.bootID(), p.lease)
	}
}

func (p *process) tickPaths() {
	p.afterIfAlive(pathstate.TickInterval, p.tickPaths)
	if p.frozen {
		return
	}
	voters := p.raftState.voters.Last
	p.postReach(p.paths.networks.Tick(p.clock(), voters))
	for _, o := range p.w.hosts {
		sparse := pathstate.IsSparse(p.w.env.renewInterval(p.lease), voters, p.node.ID, o.node.ID)
		p.handlePathEvent(o, func(peer *pathstate.Peer, now election.Instant) pathstate.Actions {
			return peer.Tick(now, sparse)
		})
	}
}

// observePath passes a datagram that has arrived on a path to the path state, if it is a renewal.
func (p *process) observePath(from *host, on pathstate.Path, msg any) {
	if p.paths.networks == nil {
		return
	}
	r, ok := msg.(election.Renewal)
	if !ok || r.Part != 0 {
		return
	}
	p.whenThawed(func() { p.paths.networks.OnRenewal(p.clock(), r, p.paths.peers[from.i] != nil) })
	p.handlePathEvent(from, func(peer *pathstate.Peer, now election.Instant) pathstate.Actions {
		return peer.OnRenewal(now, on, r.Stamp)
	})
}

// isLateCopy reports whether the process drops a datagram. A frozen process keeps all of them, because
// its path state is not up to date.
func (p *process) isLateCopy(from *host, on pathstate.Path, msg any) bool {
	peer := p.paths.peers[from.i]
	return peer != nil && !p.frozen && peer.IsLateCopy(on, msg)
}

// notifyCarrierLost tells the process that its interface on one network has lost carrier.
func (p *process) notifyCarrierLost(path pathstate.Path) {
	for _, o := range p.w.hosts {
		p.handlePathEvent(o, func(peer *pathstate.Peer, now election.Instant) pathstate.Actions {
			return peer.OnCarrierLost(now, path)
		})
	}
}

// handlePathEvent applies an event to the state of the paths to o, and performs the actions.
func (p *process) handlePathEvent(o *host, event pathEvent) {
	p.whenThawed(func() {
		peer := p.paths.peers[o.i]
		if peer == nil || p.paths.networks == nil {
			return
		}
		actions := event(peer, p.clock())
		p.postReach(p.paths.networks.Observe(p.clock(), o.node.ID, peer, actions))
		p.performPathActions(o, actions)
	})
}

func (p *process) performPathActions(o *host, actions pathstate.Actions) {
	if actions.Send != nil {
		p.sendPathReport(o, *actions.Send)
	}
	if actions.ExpireAfter > 0 {
		delay := p.timerDelay(p.clock().Add(actions.ExpireAfter))
		p.w.after(delay, func() { p.handlePathEvent(o, (*pathstate.Peer).Expire) })
	}
	for _, path := range pathstate.Both {
		if actions.Failed[path] {
			p.w.tracef("n%d: the %v path to n%d has failed", p.i+1, path, o.i+1)
			p.suspectLAN()
		}
		if actions.Reset[path] {
			p.resetConnections(o, path)
		}
	}
}

// whenThawed calls do at once, or when the process is no longer frozen. It does nothing if the process
// is dead.
func (p *process) whenThawed(do func()) {
	if p.frozen {
		p.paths.backlog = append(p.paths.backlog, do)
	} else if p.alive {
		do()
	}
}

// resumePaths handles the events that occurred while the process was frozen.
func (p *process) resumePaths() {
	backlog := p.paths.backlog
	p.paths.backlog = nil
	for _, handle := range backlog {
		handle()
	}
}

func (p *process) sendPathReport(to *host, r pathstate.Report) {
	for _, path := range p.pathsTo(to) {
		p.w.transmit(p.host, to, path, func() {
			to.handlePathEvent(p.host, func(peer *pathstate.Peer, now election.Instant) pathstate.Actions {
				return peer.OnReport(now, path, r)
			})
		})
	}
}
