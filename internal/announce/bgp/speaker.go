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
	settleTime = 5 * time.Second
	// partingTime is for how long a route stays after this host has let go of the addresses. FRR waits 50 ms after a change, and then
	// looks at all that has come. If the last owner's leaf heard the withdrawal at once, it would look just before the next owner's
	// route has come across the fabric, and then wait for 50 ms again. Nobody is led here for longer by that, since the next owner has
	// the shorter path.
	partingTime = 30 * time.Millisecond
	// retryFirst and retryLast bound the time between two attempts to reach a neighbour.
	retryFirst = 200 * time.Millisecond
	retryLast  = 5 * time.Second
)

// Config is what a Speaker needs.
type Config struct {
	AS        uint32
	Address   netip.Addr            // of this host: its router ID, and what it speaks from where the device on the way has no address
	Virtual   func(netip.Addr) bool // reports whether an address is a virtual IP; nobody is spoken to from these
	Neighbors []netip.Addr          // each gets the addresses of its own family
	Source    []netip.Addr          // to speak from, at most one of each family; a family that has none is left to the kernel
	Password  string                // RFC 2385; empty: none
	Port      uint16                // zero: 179
	// Changed is called when there is another Reach. There is one call at a time, and the last one is right.
	Changed func(Reach)
	Log     *slog.Logger
}

// A Reach says what neighbours do with this host's routes.
type Reach struct {
	// V4 and V6 say whether one of the family has a session, or had one less than HoldTime ago: a router that restarts is soon back,
	// and another host would be no better off.
	V4, V6 bool
	// Still4 and Still6 say whether one that has lost its session is seen to lead here by the routes of before.
	Still4, Still6 bool
	// Keep is for how long routers may keep the route of a host that is lost together with its leaf.
	Keep time.Duration
}

// A Speaker has a session with each neighbour. Its methods may be called concurrently.
type Speaker struct {
	cfg   Config
	since time.Time // of the process

	sessions []*session
	changed  syncx.Signal // a session has begun, or a neighbour may not count any more
	asked    atomic.Pointer[question]

	mu      sync.Mutex
	routes  map[string]Route     // by group
	parting map[string]time.Time // when the routes of groups are withdrawn that this host has let go
}

// A Route says how the addresses of a group are announced.
type Route struct {
	Addrs []netip.Addr
	// Times is how often this host's AS is in the path. Routers take the shortest path.
	Times int
}

// New returns a speaker that has no session yet.
func New(cfg Config) *Speaker {
	cfg.Port = cmp.Or(cfg.Port, Port)
	s := &Speaker{cfg: cfg, since: time.Now(), changed: syncx.New(), routes: map[string]Route{}, parting: map[string]time.Time{}}
	for _, n := range cfg.Neighbors {
		s.sessions = append(s.sessions, &session{of: s, neighbor: n, news: syncx.New(), ask: syncx.New(), lost: syncx.New(), state: State{Neighbor: n.String(), Problem: "not asked yet"}})
	}
	return s
}

// Announce replaces what is announced for a group. No addresses: nothing any more, after partingTime.
func (s *Speaker) Announce(group string, r Route) {
	s.mu.Lock()
	if len(r.Addrs) > 0 {
		s.routes[group] = r
		delete(s.parting, group)
	} else if _, parts := s.parting[group]; !parts {
		s.parting[group] = time.Now().Add(partingTime)
		time.AfterFunc(partingTime, s.tellAll)
	}
	s.mu.Unlock()
	s.tellAll()
}

// tellAll has each session say what has changed.
func (s *Speaker) tellAll() {
	for _, n := range s.sessions {
		n.news.Send()
	}
}

// wanted returns how often this host's AS is to be in the path of each address of a family.
func (s *Speaker) wanted(is4 bool) map[netip.Addr]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[netip.Addr]int{}
	for group, until := range s.parting {
		if !time.Now().Before(until) {
			delete(s.parting, group)
			delete(s.routes, group)
		}
	}
	for _, r := range s.routes {
		for _, a := range r.Addrs {
			if a.Is4() == is4 {
				out[a] = r.Times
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
		out = append(out, n.look())
	}
	return out
}

// Run keeps the sessions until ctx ends. Then it withdraws all routes and says goodbye.
func (s *Speaker) Run(ctx context.Context) error {
	var all sync.WaitGroup
	all.Go(func() { s.tell(ctx) })
	for _, n := range s.sessions {
		all.Go(func() { n.keep(ctx) })
		all.Go(func() { n.outlive(ctx) })
	}
	all.Wait()
	return nil
}

// tell calls Changed until ctx ends.
func (s *Speaker) tell(ctx context.Context) {
	said := Reach{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		}
		if now := s.Reach(); now != said {
			said = now
			s.cfg.Changed(now)
		}
	}
}

// Reach returns what neighbours do with this host's routes now.
func (s *Speaker) Reach() Reach {
	r := Reach{Keep: HoldTime}
	for _, n := range s.sessions {
		n.mu.Lock()
		now := time.Now()
		takes, still := n.state.Up || now.Before(n.until), now.Before(n.led)
		r.Keep = max(r.Keep, n.peer.restart)
		n.mu.Unlock()
		if n.neighbor.Is4() {
			r.V4, r.Still4 = r.V4 || takes, r.Still4 || still
		} else {
			r.V6, r.Still6 = r.V6 || takes, r.Still6 || still
		}
	}
	return r
}

// A session is that with one neighbour.
type session struct {
	of       *Speaker
	neighbor netip.Addr
	news     syncx.Signal // the routes have changed
	ask      syncx.Signal // the neighbour is to say what it knows
	lost     syncx.Signal // the session has ended without a word

	mu    sync.Mutex
	state State
	peer  peer       // as it was in the last session
	local netip.Addr // of this host, in the last session
	until time.Time  // until when the neighbour is taken for one that has a session soon
	led   time.Time  // until when it is taken for one that leads here without a session
}

func (n *session) look() State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

// refreshes reports whether the neighbour says its routes again when it is asked. To some others the question is an error.
func (n *session) refreshes() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Up && n.peer.refresh
}

// note changes the state, and tells when the session has begun or ended.
func (n *session) note(change func(*State)) {
	n.mu.Lock()
	was := n.state.Up
	change(&n.state)
	is := n.state.Up
	n.mu.Unlock()
	switch {
	case !was && is:
		n.of.changed.Send()
	case was && !is:
		n.extend(&n.until, HoldTime)
	}
}

// extend sets one of the session's times to so long from now, and tells when it is over.
func (n *session) extend(t *time.Time, d time.Duration) {
	n.mu.Lock()
	*t = time.Now().Add(d)
	n.mu.Unlock()
	n.of.changed.Send()
	time.AfterFunc(d, n.of.changed.Send)
}

// keep makes the session again whenever it ends.
func (n *session) keep(ctx context.Context) {
	pause, said, reason := retryFirst, "", error(nil)
	for ctx.Err() == nil {
		began := time.Now()
		err := n.once(ctx)
		if ctx.Err() != nil {
			return
		}
		was := n.look().Up
		if was {
			reason = nil
		}
		bye, given := errors.AsType[farewell](err)
		if given {
			reason = err
		} else if reason != nil { // what follows from it must not hide it
			err = fmt.Errorf("%w (and since then: %w)", reason, err)
		}
		n.note(func(s *State) { *s = State{Neighbor: s.Neighbor, Problem: err.Error()} })
		switch {
		case bye.lasts():
			n.extend(&n.until, 0)
		case was && !given:
			n.lost.Send()
		}
		if was || err.Error() != said {
			n.of.cfg.Log.Warn("there is no BGP session with a neighbour; it is tried again", "neighbor", n.neighbor, "error", err)
			said = err.Error()
		}
		if time.Since(began) > HoldTime {
			pause = retryFirst
		}
		syncx.After(ctx, pause)
		pause = min(2*pause, retryLast)
	}
}

// once makes a session and returns why it has ended.
func (n *session) once(ctx context.Context) (err error) {
	c, err := n.dial(ctx)
	if err != nil {
		return err
	}
	defer func() {
		c.refuse(err)
		c.Close()
	}()
	peer, err := c.open(ctx, n.of.cfg, time.Since(n.of.since) < restartTime)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.peer, n.local = peer, c.local
	n.mu.Unlock()
	n.of.cfg.Log.Info("a BGP session with a neighbour is up", "neighbor", n.neighbor, "as", peer.as, "hold_time", peer.hold)
	n.note(func(s *State) { *s = State{Neighbor: s.Neighbor, Up: true, AS: peer.as, HoldTime: peer.hold} })
	failed, again := make(chan error, 1), syncx.New()
	go func() { failed <- c.listen(peer.hold, again, &n.of.asked) }()
	err = n.talk(ctx, c, peer, failed, again)
	if ctx.Err() == nil && errors.Is(err, errClosed) {
		select {
		case err = <-failed: // what the neighbour has said last is still read
		case <-time.After(writeTime):
		}
	}
	return err
}

// talk says what changes until the session ends, and everything when the neighbour wants to hear it again.
func (n *session) talk(ctx context.Context, c *conn, peer peer, failed <-chan error, again syncx.Signal) error {
	said, f := map[netip.Addr]int{}, family(n.neighbor.Is4())
	alive, settled := time.Tick(peer.hold/3), time.After(settleTime-time.Since(n.of.since))
	for {
		want := n.of.wanted(n.neighbor.Is4())
		if err := c.update(n.of.cfg, said, want); err != nil {
			return err
		}
		if !maps.Equal(said, want) {
			said = want
			n.note(func(s *State) { s.Routes = len(said) })
		}
		var err error
		select {
		case err = <-failed:
			return err
		case <-ctx.Done():
			return errors.Join(c.update(n.of.cfg, said, nil), c.goodbye())
		case <-settled:
			err = c.send(bgp.NewEndOfRib(f)) // all routes of before were announced again, and the neighbour drops the others (RFC 4724)
		case <-alive:
			err = c.keepalive()
		case <-again:
			err = c.update(n.of.cfg, nil, said)
		case <-n.ask:
			err = c.send(bgp.NewBGPRouteRefreshMessage(f.Afi(), 0, f.Safi()))
		case <-n.news:
		}
		if err != nil {
			return err
		}
	}
}

var errClosed = errors.New("the session is closed")
