// Package bgp implements a minimal BGP-4 speaker (RFC 4271) that announces this host's VIPs as host
// routes to the routers of a fabric. It connects to each configured neighbor over external BGP,
// reconnects with exponential backoff, and supports graceful restart, route refresh and TCP MD5
// signatures.
//
// The speaker only announces routes and never installs any. Routes from neighbors are discarded,
// except that Speaker.PathLengths reads their AS path lengths on request.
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

	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/pace"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// Port is the standard TCP port of BGP.
	Port = 179
	// HoldTime is the proposed BGP hold time, after which a neighbor that has received no message
	// declares this host dead. It is the shortest value that routers accept by default: three
	// keepalive intervals of three seconds.
	HoldTime = 9 * time.Second
	// restartTime is the graceful restart time: how long a neighbor keeps the routes of a daemon
	// that was killed (RFC 4724).
	restartTime = HoldTime
	// endOfRIBDelay is how long a newly started daemon has to announce its routes again before it
	// sends End-of-RIB, which makes neighbors drop the remaining stale ones.
	endOfRIBDelay = 5 * time.Second
	// withdrawDelay is how long a route stays announced after this host has released its VIPs. It
	// speeds up convergence with FRR, which waits 50 ms after a change and then processes all
	// updates received so far. An immediate withdrawal would start that timer on this host's leaf
	// router too early: the new owner's route would just miss the batch and wait another 50 ms. The
	// delay does not attract traffic for longer, because the new owner's AS path is shorter.
	withdrawDelay = 30 * time.Millisecond
)

// Config configures a Speaker.
type Config struct {
	AS uint32
	// Node address, used for the router ID and as the source if the outgoing interface has no
	// address.
	Address netip.Addr
	// Reports whether an address is a VIP, which is never used as a session's source.
	IsVirtual func(netip.Addr) bool
	Neighbors []netip.Addr // each neighbor receives only the routes of its own family
	// Source addresses, at most one per family; the kernel chooses for a missing family.
	Source   []netip.Addr
	Password string // TCP MD5 password (RFC 2385); empty disables signatures
	Port     uint16 // zero means 179
	// OnChange is called when the RouteStatus changes. Calls are sequential, and the last one
	// carries the current status.
	OnChange func(RouteStatus)
	Log      *slog.Logger
}

// A RouteStatus summarises whether neighbors accept and use this host's routes.
type RouteStatus struct {
	// V4 and V6 report whether a session of that family is established, or was less than HoldTime
	// ago. The delay avoids a pointless failover: a restarting router returns soon, and another
	// host would be no better off.
	V4, V6 bool
	// Forwarding4 and Forwarding6 report whether echo probes show that a neighbor without a session
	// still forwards traffic to this host using its stale routes.
	Forwarding4, Forwarding6 bool
	// Retention is how long routers may keep the route of a host that fails together with its leaf
	// router.
	Retention time.Duration
}

// A Speaker maintains a BGP session with each neighbor. Its methods are safe for concurrent use.
type Speaker struct {
	cfg       Config
	startedAt time.Time // approximates the start of the daemon

	sessions []*session
	changed  syncx.Signal // signals that the RouteStatus may have changed
	query    atomic.Pointer[pathQuery]

	mu         sync.Mutex
	routes     map[string]Route     // keyed by group name
	withdrawAt map[string]time.Time // when to withdraw the routes of each released group
}

// A Route describes how the VIPs of one group are announced.
type Route struct {
	Addrs []netip.Addr
	// PathLength is the number of times this host's AS appears in the AS path. Routers prefer the
	// shortest path.
	PathLength int
}

// New returns a Speaker. It opens no session until Run is called.
func New(cfg Config) *Speaker {
	cfg.Port = cmp.Or(cfg.Port, Port)
	s := &Speaker{
		cfg:        cfg,
		startedAt:  time.Now(),
		changed:    syncx.NewSignal(),
		routes:     map[string]Route{},
		withdrawAt: map[string]time.Time{},
	}
	for _, neighbor := range cfg.Neighbors {
		s.sessions = append(s.sessions, &session{
			speaker:          s,
			neighbor:         neighbor,
			routesChanged:    syncx.NewSignal(),
			refreshRequested: syncx.NewSignal(),
			dropped:          syncx.NewSignal(),
			state:            State{Neighbor: neighbor.String(), Problem: "not connected yet"},
		})
	}
	return s
}

// Announce replaces the routes announced for a group. If r has no addresses, the group's routes are
// withdrawn after withdrawDelay.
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

// wakeSessions makes every session send its pending route changes.
func (s *Speaker) wakeSessions() {
	for _, sess := range s.sessions {
		sess.routesChanged.Notify()
	}
}

// desiredRoutes returns the AS path length for each address of one family that should be announced.
// It first drops the groups whose withdrawal is due.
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

// A State is the status of the BGP session with one neighbor.
type State struct {
	Neighbor string        `json:"neighbor"`
	Up       bool          `json:"up"`
	AS       uint32        `json:"as,omitempty"`        // AS number of the neighbor
	HoldTime time.Duration `json:"hold_time,omitempty"` // negotiated hold time
	// Number of routes announced to the neighbor.
	Routes  int    `json:"routes"`
	Problem string `json:"problem,omitempty"` // why the session is down
}

// Sessions returns the status of each session.
func (s *Speaker) Sessions() (out []State) {
	for _, sess := range s.sessions {
		out = append(out, sess.currentState())
	}
	return out
}

// Run maintains the sessions until ctx is cancelled. It then withdraws all routes and closes each
// session with a Cease NOTIFICATION.
func (s *Speaker) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.notifyChanges(ctx) })
	for _, sess := range s.sessions {
		wg.Go(func() { sess.run(ctx) })
		wg.Go(func() { sess.monitorForwarding(ctx) })
	}
	wg.Wait()
	return nil
}

// notifyChanges calls Config.OnChange for each change of the RouteStatus, until ctx is cancelled.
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

// RouteStatus returns the current status of this host's routes across all neighbors.
func (s *Speaker) RouteStatus() RouteStatus {
	r := RouteStatus{Retention: HoldTime}
	for _, sess := range s.sessions {
		sess.mu.Lock()
		now := time.Now()
		accepts := sess.state.Up || now.Before(sess.upUntil)
		forwarding := now.Before(sess.forwardingUntil)
		r.Retention = max(r.Retention, sess.peer.restart)
		sess.mu.Unlock()
		if sess.neighbor.Is4() {
			r.V4 = r.V4 || accepts
			r.Forwarding4 = r.Forwarding4 || forwarding
		} else {
			r.V6 = r.V6 || accepts
			r.Forwarding6 = r.Forwarding6 || forwarding
		}
	}
	return r
}

// A session manages the BGP connection to one neighbor, across reconnects.
type session struct {
	speaker          *Speaker
	neighbor         netip.Addr
	routesChanged    syncx.Signal // signals that the routes to announce have changed
	refreshRequested syncx.Signal // signals that a ROUTE-REFRESH should be sent
	dropped          syncx.Signal // signals that the session ended without a NOTIFICATION

	mu    sync.Mutex
	state State
	peer  peerInfo   // parameters of the latest session
	local netip.Addr // local address of the latest session
	// After its BGP session drops, the neighbor still counts as up until this time.
	upUntil time.Time
	// Until then, a returned BFD echo counts as proof that the neighbor forwards even without a
	// session.
	forwardingUntil time.Time
}

func (sess *session) currentState() State {
	sess.mu.Lock()
	defer sess.mu.Unlock()
	return sess.state
}

// canRefresh reports whether the session is up and the neighbor supports route refresh. Some
// neighbors without that capability treat a request as an error.
func (sess *session) canRefresh() bool {
	sess.mu.Lock()
	defer sess.mu.Unlock()
	return sess.state.Up && sess.peer.refresh
}

// updateState applies change to the session's state, and signals the Speaker if the session came up
// or went down.
func (sess *session) updateState(change func(*State)) {
	sess.mu.Lock()
	wasUp := sess.state.Up
	change(&sess.state)
	isUp := sess.state.Up
	if wasUp && !isUp {
		// Start the grace period under the same lock, or RouteStatus could see the session as down.
		sess.upUntil = time.Now().Add(HoldTime)
	}
	sess.mu.Unlock()
	switch {
	case !wasUp && isUp:
		sess.speaker.changed.Notify()
	case wasUp && !isUp:
		sess.setExpiry(&sess.upUntil, HoldTime)
	}
}

// setExpiry sets *t, one of the session's expiry times, to d from now. It signals the Speaker
// immediately and again on expiry.
func (sess *session) setExpiry(t *time.Time, d time.Duration) {
	sess.mu.Lock()
	*t = time.Now().Add(d)
	sess.mu.Unlock()
	sess.speaker.changed.Notify()
	time.AfterFunc(d, sess.speaker.changed.Notify)
}

// reconnectBackoff is the delay between connection attempts.
var reconnectBackoff = pace.Backoff{First: 200 * time.Millisecond, Max: 5 * time.Second}

// run keeps the session established, reconnecting with exponential backoff, until ctx is cancelled.
func (sess *session) run(ctx context.Context) {
	delay := reconnectBackoff.First
	type failure struct {
		kind  string
		notif notification
	}
	var lastLogged failure
	reason := error(nil)
	for ctx.Err() == nil {
		start := time.Now()
		err := sess.runOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		wasUp := sess.currentState().Up
		if wasUp {
			reason = nil
		}
		notif, notified := errors.AsType[notification](err)
		latest := failure{loglimit.Kind(err), notif}
		if notified {
			reason = err
		} else if reason != nil {
			// Later connection errors must not hide the neighbor's NOTIFICATION.
			err = fmt.Errorf("%w (latest error: %w)", reason, err)
		}
		sess.updateState(func(s *State) { *s = State{Neighbor: s.Neighbor, Problem: err.Error()} })
		switch {
		case notif.isPermanent():
			sess.setExpiry(&sess.upUntil, 0)
		case wasUp && !notified:
			sess.dropped.Notify()
		}
		if wasUp || latest != lastLogged {
			sess.speaker.cfg.Log.Warn("BGP session is down; retrying", "neighbor", sess.neighbor, "error", err)
			lastLogged = latest
		}
		if time.Since(start) > HoldTime {
			delay = reconnectBackoff.First
		}
		syncx.Sleep(ctx, delay)
		delay = reconnectBackoff.Next(delay)
	}
}

// runOnce establishes one session, runs it, and returns the error that ended it.
func (sess *session) runOnce(ctx context.Context) (err error) {
	c, err := sess.dial(ctx)
	if err != nil {
		return err
	}
	defer func() {
		c.notifyError(err)
		c.Close()
	}()
	peer, err := c.handshake(ctx, sess.speaker.cfg, time.Since(sess.speaker.startedAt) < restartTime)
	if err != nil {
		return err
	}
	sess.mu.Lock()
	sess.peer = peer
	sess.local = c.local
	sess.mu.Unlock()
	sess.speaker.cfg.Log.Info("BGP session established", "neighbor", sess.neighbor, "as", peer.as, "hold_time", peer.hold)
	sess.updateState(func(s *State) { *s = State{Neighbor: s.Neighbor, Up: true, AS: peer.as, HoldTime: peer.hold} })
	readErr := make(chan error, 1)
	resend := syncx.NewSignal()
	go func() { readErr <- c.readLoop(peer.hold, resend, &sess.speaker.query) }()
	err = sess.writeLoop(ctx, c, peer, readErr, resend)
	if ctx.Err() == nil && errors.Is(err, errClosed) {
		select {
		case err = <-readErr: // prefer the reader's error, which may be the neighbor's NOTIFICATION
		case <-time.After(writeTimeout):
		}
	}
	return err
}

// writeLoop sends route changes and keepalives until the session ends. It resends all routes when
// the neighbor requests a route refresh.
func (sess *session) writeLoop(
	ctx context.Context, c *conn, peer peerInfo, readErr <-chan error, resend syncx.Signal,
) error {
	sent := map[netip.Addr]int{}
	f := addressFamily(sess.neighbor.Is4())
	keepalive := time.Tick(peer.hold / 3)
	endOfRIB := time.After(endOfRIBDelay - time.Since(sess.speaker.startedAt))
	for {
		want := sess.speaker.desiredRoutes(sess.neighbor.Is4())
		if err := c.sendUpdates(sess.speaker.cfg, sent, want); err != nil {
			return err
		}
		if !maps.Equal(sent, want) {
			sent = want
			sess.updateState(func(s *State) { s.Routes = len(sent) })
		}
		var err error
		select {
		case err = <-readErr:
			return err
		case <-ctx.Done():
			return errors.Join(c.sendUpdates(sess.speaker.cfg, sent, nil), c.sendCease())
		case <-endOfRIB:
			// The neighbor may now drop stale routes that were not announced again (RFC 4724).
			err = c.send(bgp.NewEndOfRib(f))
		case <-keepalive:
			err = c.sendKeepalive()
		case <-resend:
			err = c.sendUpdates(sess.speaker.cfg, nil, sent)
		case <-sess.refreshRequested:
			err = c.send(bgp.NewBGPRouteRefreshMessage(f.Afi(), 0, f.Safi()))
		case <-sess.routesChanged:
		}
		if err != nil {
			return err
		}
	}
}

var errClosed = errors.New("the session is closed")
