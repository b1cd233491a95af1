// Package bgp tells the routers of a fabric which addresses this host has (RFC 4271). It announces and learns nothing: what
// neighbours say of their routes is read and dropped, except when somebody wants to know how long the paths are.
package bgp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// Port is where neighbours listen.
	Port = 179
	// HoldTime is after how long without a word a neighbour takes the host for dead. It is the shortest that routers take
	// without being asked: three keepalives of three seconds.
	HoldTime = 9 * time.Second
	// restartTime is for how long a neighbour keeps the routes of a process that was killed (RFC 4724).
	restartTime = HoldTime
	// settleTime is how long a new process has for saying which routes it still has, before neighbours drop the others.
	endOfRIBDelay = 5 * time.Second
	// partingTime is for how long a route stays after this host has let go of the addresses. FRR waits 50 ms after a change, and then
	// looks at all that has come. If the last owner's leaf heard the withdrawal at once, it would look just before the next owner's
	// route has come across the fabric, and then wait for 50 ms again. Nobody is led here for longer by that, since the next owner has
	// the shorter path.
	withdrawDelay = 30 * time.Millisecond
	// retryFirst and retryLast bound the time between two attempts to reach a neighbour.
	minRetryInterval = 200 * time.Millisecond
	maxRetryInterval = 5 * time.Second
)

// Config is what a Speaker needs.
type Config struct {
	AS        uint32
	Address   netip.Addr            // of this host: its router ID, and what it speaks from where the device on the way has no address
	IsVirtual func(netip.Addr) bool // reports whether an address is a virtual IP; nobody is spoken to from these
	Neighbors []netip.Addr          // each gets the addresses of its own family
	Source    []netip.Addr          // to speak from, at most one of each family; a family that has none is left to the kernel
	Password  string                // RFC 2385; empty: none
	Port      uint16                // zero: 179
	// Changed is called when there is another Reach. There is one call at a time, and the last one is right.
	OnChange func(RouteStatus)
	Log      *slog.Logger
}

// A Reach says what neighbours do with this host's routes.
type RouteStatus struct {
	// V4 and V6 say whether one of the family has a session, or had one less than HoldTime ago: a router that restarts is soon back,
	// and another host would be no better off.
	V4, V6 bool
	// Still4 and Still6 say whether one that has lost its session is seen to lead here by the routes of before.
	Forwarding4, Forwarding6 bool
	// Keep is for how long routers may keep the route of a host that is lost together with its leaf.
	Retention time.Duration
}

// A Speaker has a session with each neighbour. Its methods may be called concurrently.
type Speaker struct {
	cfg       Config
	startedAt time.Time // of the process

	sessions []*session
	changed  syncx.Signal // a session has begun, or a neighbour may not count any more
	query    atomic.Pointer[pathQuery]

	mu         sync.Mutex
	routes     map[string]Route     // by group
	withdrawAt map[string]time.Time // when the routes of groups are withdrawn that this host has let go
}

// A Route says how the addresses of a group are announced.
type Route struct {
	Addrs []netip.Addr
	// Times is how often this host's AS is in the path. Routers take the shortest path.
	PathLength int
}

// New returns a speaker that has no session yet.
func New(cfg Config) *Speaker {
	cfg.Port = cmp.Or(cfg.Port, Port)
	s := &Speaker{cfg: cfg, startedAt: time.Now(), changed: syncx.NewSignal(), routes: map[string]Route{}, withdrawAt: map[string]time.Time{}}
	for _, n := range cfg.Neighbors {
		s.sessions = append(s.sessions, &session{speaker: s, neighbor: n, routesChanged: syncx.NewSignal(), refreshRequested: syncx.NewSignal(), dropped: syncx.NewSignal(), state: State{Neighbor: n.String(), Problem: "not asked yet"}})
	}
	return s
}

// Announce replaces what is announced for a group. No addresses: nothing any more, after partingTime.
func (s *Speaker) Announce(group string, r Route) {
	s.mu.Lock()
	if len(r.Addrs) > 0 {
		s.routes[group] = r
		delete(s.withdrawAt, group)
	} else if _, pending := s.withdrawAt[group]; !pending {
		s.withdrawAt[group] = time.Now().Add(withdrawDelay)
		time.AfterFunc(withdrawDelay, s.wakeSessions)
	}
	s.mu.Unlock()
	s.wakeSessions()
}

// tellAll has each session say what has changed.
func (s *Speaker) wakeSessions() {
	for _, n := range s.sessions {
		n.routesChanged.Notify()
	}
}

// wanted returns how often this host's AS is to be in the path of each address of a family.
func (s *Speaker) desiredRoutes(is4 bool) map[netip.Addr]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[netip.Addr]int{}
	for group, until := range s.withdrawAt {
		if !time.Now().Before(until) {
			delete(s.withdrawAt, group)
			delete(s.routes, group)
		}
	}
	for _, r := range s.routes {
		for _, a := range r.Addrs {
			if a.Is4() == is4 {
				out[a] = r.PathLength
			}
		}
	}
	return out
}

// A State is how the session with a neighbour is.
type State struct {
	Neighbor string        `json:"neighbor"`
	Up       bool          `json:"up"`
	AS       uint32        `json:"as,omitempty"`        // the neighbour's
	HoldTime time.Duration `json:"hold_time,omitempty"` // that both agreed on
	Routes   int           `json:"routes"`              // that were announced there
	Problem  string        `json:"problem,omitempty"`   // why there is no session
}

// Sessions returns how each session is.
func (s *Speaker) Sessions() (out []State) {
	for _, n := range s.sessions {
		out = append(out, n.currentState())
	}
	return out
}

// Run keeps the sessions until ctx ends. Then it withdraws all routes and says goodbye.
func (s *Speaker) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.notifyChanges(ctx) })
	for _, n := range s.sessions {
		wg.Go(func() { n.run(ctx) })
		wg.Go(func() { n.monitorForwarding(ctx) })
	}
	wg.Wait()
	return nil
}

// tell calls Changed until ctx ends.
func (s *Speaker) notifyChanges(ctx context.Context) {
	reported := RouteStatus{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		}
		if cur := s.RouteStatus(); cur != reported {
			reported = cur
			s.cfg.OnChange(cur)
		}
	}
}

// Reach returns what neighbours do with this host's routes now.
func (s *Speaker) RouteStatus() RouteStatus {
	r := RouteStatus{Retention: HoldTime}
	for _, n := range s.sessions {
		n.mu.Lock()
		now := time.Now()
		accepts, forwarding := n.state.Up || now.Before(n.upUntil), now.Before(n.forwardingUntil)
		r.Retention = max(r.Retention, n.peer.restart)
		n.mu.Unlock()
		if n.neighbor.Is4() {
			r.V4, r.Forwarding4 = r.V4 || accepts, r.Forwarding4 || forwarding
		} else {
			r.V6, r.Forwarding6 = r.V6 || accepts, r.Forwarding6 || forwarding
		}
	}
	return r
}

// A session is that with one neighbour.
type session struct {
	speaker          *Speaker
	neighbor         netip.Addr
	routesChanged    syncx.Signal // the routes have changed
	refreshRequested syncx.Signal // the neighbour is to say what it knows
	dropped          syncx.Signal // the session has ended without a word

	mu              sync.Mutex
	state           State
	peer            peerInfo   // as it was in the last session
	local           netip.Addr // of this host, in the last session
	upUntil         time.Time  // until when the neighbour is taken for one that has a session soon
	forwardingUntil time.Time  // until when it is taken for one that leads here without a session
}

func (n *session) currentState() State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

// refreshes reports whether the neighbour says its routes again when it is asked. To some others the question is an error.
func (n *session) canRefresh() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Up && n.peer.refresh
}

// note changes the state, and tells when the session has begun or ended.
func (n *session) updateState(change func(*State)) {
	n.mu.Lock()
	wasUp := n.state.Up
	change(&n.state)
	isUp := n.state.Up
	n.mu.Unlock()
	switch {
	case !wasUp && isUp:
		n.speaker.changed.Notify()
	case wasUp && !isUp:
		n.setExpiry(&n.upUntil, HoldTime)
	}
}

// extend sets one of the session's times to so long from now, and tells when it is over.
func (n *session) setExpiry(t *time.Time, d time.Duration) {
	n.mu.Lock()
	*t = time.Now().Add(d)
	n.mu.Unlock()
	n.speaker.changed.Notify()
	time.AfterFunc(d, n.speaker.changed.Notify)
}

// keep makes the session again whenever it ends.
func (n *session) run(ctx context.Context) {
	backoff, lastLogged, reason := minRetryInterval, "", error(nil)
	for ctx.Err() == nil {
		start := time.Now()
		err := n.runOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		wasUp := n.currentState().Up
		if wasUp {
			reason = nil
		}
		notif, notified := errors.AsType[notification](err)
		if notified {
			reason = err
		} else if reason != nil { // what follows from it must not hide it
			err = fmt.Errorf("%w (and since then: %w)", reason, err)
		}
		n.updateState(func(s *State) { *s = State{Neighbor: s.Neighbor, Problem: err.Error()} })
		switch {
		case notif.isPermanent():
			n.setExpiry(&n.upUntil, 0)
		case wasUp && !notified:
			n.dropped.Notify()
		}
		if wasUp || err.Error() != lastLogged {
			n.speaker.cfg.Log.Warn("there is no BGP session with a neighbour; it is tried again", "neighbor", n.neighbor, "error", err)
			lastLogged = err.Error()
		}
		if time.Since(start) > HoldTime {
			backoff = minRetryInterval
		}
		syncx.Sleep(ctx, backoff)
		backoff = min(2*backoff, maxRetryInterval)
	}
}

// once makes a session and returns why it has ended.
func (n *session) runOnce(ctx context.Context) (err error) {
	c, err := n.dial(ctx)
	if err != nil {
		return err
	}
	defer func() {
		c.notifyError(err)
		c.Close()
	}()
	peer, err := c.handshake(ctx, n.speaker.cfg, time.Since(n.speaker.startedAt) < restartTime)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.peer, n.local = peer, c.local
	n.mu.Unlock()
	n.speaker.cfg.Log.Info("a BGP session with a neighbour is up", "neighbor", n.neighbor, "as", peer.as, "hold_time", peer.hold)
	n.updateState(func(s *State) { *s = State{Neighbor: s.Neighbor, Up: true, AS: peer.as, HoldTime: peer.hold} })
	readErr, resend := make(chan error, 1), syncx.NewSignal()
	go func() { readErr <- c.readLoop(peer.hold, resend, &n.speaker.query) }()
	err = n.writeLoop(ctx, c, peer, readErr, resend)
	if ctx.Err() == nil && errors.Is(err, errClosed) {
		select {
		case err = <-readErr: // what the neighbour has said last is still read
		case <-time.After(writeTimeout):
		}
	}
	return err
}

// talk says what changes until the session ends, and everything when the neighbour wants to hear it again.
func (n *session) writeLoop(ctx context.Context, c *conn, peer peerInfo, readErr <-chan error, resend syncx.Signal) error {
	sent, f := map[netip.Addr]int{}, addressFamily(n.neighbor.Is4())
	keepalive, endOfRIB := time.Tick(peer.hold/3), time.After(endOfRIBDelay-time.Since(n.speaker.startedAt))
	for {
		want := n.speaker.desiredRoutes(n.neighbor.Is4())
		if err := c.sendUpdates(n.speaker.cfg, sent, want); err != nil {
			return err
		}
		if !maps.Equal(sent, want) {
			sent = want
			n.updateState(func(s *State) { s.Routes = len(sent) })
		}
		var err error
		select {
		case err = <-readErr:
			return err
		case <-ctx.Done():
			return errors.Join(c.sendUpdates(n.speaker.cfg, sent, nil), c.sendCease())
		case <-endOfRIB:
			err = c.send(bgp.NewEndOfRib(f)) // all routes of before were announced again, and the neighbour drops the others (RFC 4724)
		case <-keepalive:
			err = c.sendKeepalive()
		case <-resend:
			err = c.sendUpdates(n.speaker.cfg, nil, sent)
		case <-n.refreshRequested:
			err = c.send(bgp.NewBGPRouteRefreshMessage(f.Afi(), 0, f.Safi()))
		case <-n.routesChanged:
		}
		if err != nil {
			return err
		}
	}
}

var errClosed = errors.New("the session is closed")
