// Package lanwatch observes the LANs on which the cluster's VIPs are served.
//
// It tracks which neighbours communicate with the VIPs, and sends them unicast announcements after
// a takeover. It provides the sockets, pings and timer with which package lan tests connectivity. It
// also watches for other hosts that claim a VIP held here, and probes the VIPs of other nodes.
package lanwatch

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/lan"
	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A Watcher observes the LANs on all interfaces of one node. It implements host.LANWatcher. Its
// methods are safe for concurrent use.
type Watcher struct {
	kernel      lanKernel
	doc         func() fsm.Document
	post        func(core.Event)
	now         func() election.Instant
	sendToPeers func(payload []byte) // sends a datagram to all peers; nil without a cluster
	log         *slog.Logger
	logLimit    loglimit.Limiter
	index       host.GroupIndex

	heldChanged syncx.Signal // signalled when the held or watched addresses change
	// The latest set of interfaces on which to test LAN connectivity.
	helloConfig  chan core.SetHelloLinks
	hellos       atomic.Pointer[helloRunner]
	pathFailures chan lan.PathFailure
	vipInbox     *vipInbox

	mu             sync.Mutex                  // guards the fields below; never held during a kernel call
	links          map[string]*linkState       // by the interface name that the agent uses
	alsoWatched    map[string][]vipctl.Address // by group; see WatchClaims
	claims         vipctl.ConflictReportLimiter
	neighbourCache vipctl.NeighbourCache
	// The remaining fields rate-limit unicast announcements. unicastJobs is the set of unfinished
	// jobs, framesLeft is the remaining budget of the current takeover, and tokens is how many
	// frames could be sent at once as of lastUnicastAt.
	unicastJobs       map[*unicastJob]bool
	framesLeft        int
	framesByNeighbour map[netip.Addr]int // frames sent to each neighbour in this takeover
	tokens            float64
	lastUnicastAt     election.Instant
}

// A linkState holds what is known about the LAN on one interface. Each instant is zero until its
// event first occurs.
type linkState struct {
	held        map[netip.Addr]bool
	watched     map[netip.Addr]bool // the addresses of Watcher.alsoWatched on this interface
	table       vipctl.LANSegment   // cached copy of the kernel's neighbour table
	tableAt     election.Instant
	ping        neighbourPing // cached result of planPing
	pingAt      election.Instant
	pingCost    time.Duration      // how long planPing took
	pingReplied bool               // a neighbour has replied to the last ping
	shared      []vipctl.Neighbour // the list last sent to the peers
	sharedAt    election.Instant
	preloadedAt election.Instant // when neighbours were last preloaded into the kernel's table
}

// linkLocked returns the state of the named interface, creating it if necessary. w.mu must be held.
func (w *Watcher) linkLocked(link string) *linkState {
	if w.links[link] == nil {
		w.links[link] = &linkState{held: map[netip.Addr]bool{}, watched: map[netip.Addr]bool{}}
	}
	return w.links[link]
}

// New returns a Watcher that knows no neighbours yet.
func New(k *kernel.Kernel, doc func() fsm.Document, post func(core.Event), log *slog.Logger) *Watcher {
	return newWatcher(newKernelAdapter(k), doc, post, log)
}

func newWatcher(k lanKernel, doc func() fsm.Document, post func(core.Event), log *slog.Logger) *Watcher {
	return &Watcher{
		kernel:       k,
		doc:          doc,
		post:         post,
		now:          clock.Now,
		log:          log,
		heldChanged:  syncx.NewSignal(),
		helloConfig:  make(chan core.SetHelloLinks, 1),
		links:        map[string]*linkState{},
		alsoWatched:  map[string][]vipctl.Address{},
		unicastJobs:  map[*unicastJob]bool{},
		pathFailures: make(chan lan.PathFailure, suspectQueueLen),
		vipInbox:     newVIPInbox(),
	}
}

// SetPeerSender sets the function that sends neighbour lists to the other nodes. It must be called
// before Run.
func (w *Watcher) SetPeerSender(send func(payload []byte)) {
	w.sendToPeers = send
}

// SetHeld records whether the addresses are held on this host, and wakes Run if that has changed.
func (w *Watcher) SetHeld(addrs []vipctl.Address, isHeld bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := false
	for _, p := range addrs {
		held := w.linkLocked(p.Link).held
		addr := p.Prefix.Addr()
		changed = changed || held[addr] != isHeld
		if isHeld {
			held[addr] = true
		} else {
			delete(held, addr)
		}
	}
	if changed {
		w.heldChanged.Notify()
	}
}

// heldByLink returns the sorted held addresses of each interface.
func (w *Watcher) heldByLink() map[string][]netip.Addr {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string][]netip.Addr{}
	for link, state := range w.links {
		if len(state.held) > 0 {
			out[link] = slices.SortedFunc(maps.Keys(state.held), netip.Addr.Compare)
		}
	}
	return out
}

// Run watches for claims and scans the neighbour table while any VIP is held. It returns when ctx
// is cancelled.
func (w *Watcher) Run(ctx context.Context) error {
	claims := claimWatchSet{watcher: w, ctx: ctx, byLink: map[string]*claimWatch{}}
	defer claims.wg.Wait()
	defer claims.sync(nil)
	var scan <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.heldChanged:
			held := w.heldByLink()
			claims.sync(w.watchedByLink())
			switch {
			case len(held) == 0:
				scan = nil
			case scan == nil:
				scan = time.After(firstNeighbourScanDelay)
			}
		case <-scan:
			w.scanNeighbours(w.now())
			scan = time.After(neighbourScanInterval)
		}
	}
}
