// Package lanwatch observes the LANs on which the cluster's VIPs are served.
//
// It tracks which neighbours communicate with the VIPs, and sends them unicast announcements after
// a takeover. It exchanges hellos, the broadcasts with which nodes test their LAN connectivity. It
// also watches for other hosts that claim a VIP held here, and probes the VIPs of other nodes.
package lanwatch

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/util/loglimit"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/lan"
)

const (
	// While this node holds a group it scans the neighbour table, first after
	// firstNeighbourScanDelay and then every neighbourScanInterval. The cluster must know which
	// hosts use a VIP before its owner fails.
	firstNeighbourScanDelay = 2 * time.Second
	neighbourScanInterval   = 10 * time.Second
	// neighbourResendInterval is how often an unchanged neighbour list is sent to the peers again.
	// A peer may be new or may have missed the last datagram.
	neighbourResendInterval = time.Minute
	// unicastInterval is the average time between two unicast announcements, across all groups.
	// maxUnicastBurst is how many may be sent at once.
	unicastInterval = 200 * time.Microsecond
	maxUnicastBurst = 64
	// unicastJobTimeout is how long a series of unicast announcements (a unicastJob) may go without
	// a request for its next batch before it counts as abandoned.
	unicastJobTimeout = 2 * time.Second
	// takeoverGap is the idle time after which the next unicast announcement counts as part of a
	// new takeover, with a new budget of vipctl.MaxUnicastAnnouncements frames.
	takeoverGap = 2 * time.Second
	// localNeighbourAgePenalty is added to the age of neighbours that are known only from this
	// host's own table. They may never have used the VIPs, so they are notified last.
	localNeighbourAgePenalty = 24 * time.Hour
	// maxPreloadAge is the maximum age of a neighbour that is preloaded into the kernel's neighbour
	// table.
	maxPreloadAge = 2 * time.Minute
	// neighbourTableTTL is how long a copy of the kernel's neighbour table is reused. Groups often
	// fail over together, and one read is enough for all of them.
	neighbourTableTTL = time.Second
)

// lanKernel is the set of kernel operations that a Watcher needs. See lan.LANs.
type lanKernel interface {
	Neighbours(link string) (vipctl.Segment, error)
	AnnounceUnicast(link string, tell []vipctl.UnicastAnnouncement) error
	AddNeighbours(link string, with []vipctl.Neighbour) error
	WatchClaims(ctx context.Context, link string, addrs []netip.Addr, heard func(lan.Claim)) error
	OpenHelloSocket(link string, cluster hello.Tag) (helloSocket, error)
	UsableAddrs(link string) ([]netip.Prefix, error)
	Probe(ctx context.Context, link string, addrs []netip.Addr, count int,
		gap, wait time.Duration) (netip.Addr, net.HardwareAddr, bool, error)
}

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

	heldChanged syncx.Signal // signalled when the held addresses change
	// The latest set of interfaces on which to test LAN connectivity.
	helloConfig chan core.SetHelloLinks
	hellos      atomic.Pointer[helloRunner]
	vipInbox    *vipInbox

	mu             sync.Mutex            // guards the fields below; never held during a kernel call
	links          map[string]*linkState // by the interface name that the agent uses
	claims         vipctl.ClaimLimiter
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
	table       vipctl.Segment // cached copy of the kernel's neighbour table
	tableAt     election.Instant
	shared      []vipctl.Neighbour // the list last sent to the peers
	sharedAt    election.Instant
	preloadedAt election.Instant // when neighbours were last preloaded into the kernel's table
}

// linkLocked returns the state of the named interface, creating it if necessary. w.mu must be held.
func (w *Watcher) linkLocked(link string) *linkState {
	if w.links[link] == nil {
		w.links[link] = &linkState{held: map[netip.Addr]bool{}}
	}
	return w.links[link]
}

// New returns a Watcher that knows no neighbours yet.
func New(lans lan.LANs, doc func() fsm.Document, post func(core.Event), log *slog.Logger) *Watcher {
	return newWatcher(lanKernelAdapter{lans}, doc, post, log)
}

func newWatcher(k lanKernel, doc func() fsm.Document, post func(core.Event), log *slog.Logger) *Watcher {
	return &Watcher{
		kernel:      k,
		doc:         doc,
		post:        post,
		now:         clock.Now,
		log:         log,
		heldChanged: syncx.NewSignal(),
		helloConfig: make(chan core.SetHelloLinks, 1),
		links:       map[string]*linkState{},
		unicastJobs: map[*unicastJob]bool{},
		vipInbox:    newVIPInbox(),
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
	for link, d := range w.links {
		if len(d.held) > 0 {
			out[link] = slices.SortedFunc(maps.Keys(d.held), netip.Addr.Compare)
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
			claims.sync(held)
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

// scanNeighbours reads the neighbours on each interface with held VIPs. It sends the list to the
// peers if it has changed or is due to be resent.
func (w *Watcher) scanNeighbours(now election.Instant) {
	for link := range w.heldByLink() {
		s, err := w.neighbourTable(link, now)
		if err != nil {
			if w.logLimit.Allow("neighbours " + link) {
				w.log.Warn("failed to list the VIPs' neighbours", "link", link, "error", err)
			}
			continue
		}
		w.mu.Lock()
		w.neighbourCache.Learn(now, s)
		d := w.linkLocked(link)
		send := d.sharedAt == 0 || now.Sub(d.sharedAt) >= neighbourResendInterval ||
			!vipctl.SameNeighbours(d.shared, s.Neighbours)
		if send {
			d.shared = s.Neighbours
			d.sharedAt = now
		}
		w.mu.Unlock()
		if !send || w.sendToPeers == nil {
			continue
		}
		for _, payload := range vipctl.AppendSegment(nil, s, gossip.MaxPayload) {
			w.sendToPeers(payload)
		}
	}
}

// neighbourTable returns the kernel's neighbour table for the interface, without the VIPs. The
// result may be up to neighbourTableTTL old.
func (w *Watcher) neighbourTable(link string, now election.Instant) (vipctl.Segment, error) {
	w.mu.Lock()
	d := w.linkLocked(link)
	known := d.table
	at := d.tableAt
	w.mu.Unlock()
	if at != 0 && now.Sub(at) < neighbourTableTTL {
		return known, nil
	}
	s, err := w.kernel.Neighbours(link)
	if err != nil {
		return s, err
	}
	vips := slicesx.Set(w.doc().Addrs())
	s.Neighbours = slices.DeleteFunc(s.Neighbours, func(n vipctl.Neighbour) bool {
		foreign := !slices.ContainsFunc(s.Networks, func(p netip.Prefix) bool { return p.Contains(n.Addr) })
		// Omit the VIPs, and the entries that quorate doctor creates for its test addresses.
		return vips[n.Addr] || foreign && doctor.IsTestAddress(n.Addr)
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	d.table = s
	d.tableAt = now
	return s, nil
}

// HandlePeerNeighbours merges a neighbour list received from a peer into the cache, or queues a
// message about VIP probes. It does not block.
func (w *Watcher) HandlePeerNeighbours(from netip.AddrPort, payload []byte) {
	if len(payload) > 0 && payload[0] == vipMessageMarker {
		if err := w.vipInbox.receive(w.now(), payload[1:]); err != nil && w.logLimit.Allow("probes of "+from.String()) {
			w.log.Warn("dropped a malformed message", "from", from, "error", err)
		}
		return
	}
	s, err := vipctl.DecodeSegment(payload)
	if err != nil {
		if w.logLimit.Allow("neighbours of " + from.String()) {
			w.log.Warn("dropped a neighbour list", "from", from, "error", err)
		}
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.neighbourCache.Learn(w.now(), s)
}

// NeighbourCount expires old entries and returns the number of neighbours that the cluster knows.
func (w *Watcher) NeighbourCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.neighbourCache.Expire(w.now())
}

// A unicastJob sends unicast announcements for a set of addresses to the neighbours on one
// interface.
type unicastJob struct {
	link    string
	addrs   []netip.Addr
	plan    []vipctl.UnicastAnnouncement
	planned bool
	// Rate limit: how many announcement frames the job was allowed to send at updatedAt.
	tokens    float64
	updatedAt election.Instant
}

// StartUnicast returns a function that sends the next batch of unicast announcements on the
// interface, and reports whether more remain. Neighbours that communicated with the previous owner
// come first. The first call reads the kernel's neighbour table. The caller must pause between
// calls, and stop when the node loses the addresses.
func (w *Watcher) StartUnicast(link string, addrs []netip.Addr) (next func() (more bool, err error)) {
	job := &unicastJob{link: link, addrs: addrs}
	return func() (bool, error) {
		now := w.now()
		var planErr error
		if !job.planned {
			planErr = w.planUnicast(job, now)
		}
		chunk := w.nextUnicastBatch(job, now)
		err := w.kernel.AnnounceUnicast(link, chunk)
		return len(job.plan) > 0, errors.Join(planErr, err)
	}
}

// planUnicast selects the neighbours to which the job sends unicast announcements. The job can have
// neighbours to notify even if an error is returned. VIPs with a virtual MAC address need no
// announcements, because the MAC address moves with them.
func (w *Watcher) planUnicast(job *unicastJob, now election.Instant) error {
	job.planned = true
	groups := w.index.ByAddress(w.doc())
	addrs := slices.DeleteFunc(slices.Clone(job.addrs), func(a netip.Addr) bool {
		g := groups[a]
		return g != nil && g.VMAC
	})
	if len(addrs) == 0 {
		return nil
	}
	for i, a := range addrs {
		addrs[i] = a.WithZone("")
	}
	own, err := w.neighbourTable(job.link, now)
	if err != nil {
		return err
	}
	w.mu.Lock()
	targets := w.neighbourCache.OnNetworks(now, own.Networks)
	d := w.linkLocked(job.link)
	preload := d.preloadedAt == 0 || now.Sub(d.preloadedAt) > takeoverGap
	d.preloadedAt = now
	w.mu.Unlock()
	for _, n := range own.Neighbours {
		n.Age += localNeighbourAgePenalty
		targets = append(targets, n)
	}
	targets = vipctl.NewestNeighbours(targets, vipctl.MaxNeighbours)
	job.plan = vipctl.PlanUnicastAnnouncements(addrs, targets, vipctl.MaxUnicastAnnouncements)
	if !preload {
		return nil
	}
	// Preloading the neighbour table lets the kernel reply to these neighbours without resolving
	// their MAC addresses first. A neighbour that receives no broadcasts would not answer such a
	// request.
	return w.kernel.AddNeighbours(job.link, slices.DeleteFunc(targets, func(n vipctl.Neighbour) bool {
		return n.Age > maxPreloadAge
	}))
}

// nextUnicastBatch dequeues and returns those of the job's unicast announcements that the rate
// limit allows now. All jobs share the rate of one frame per unicastInterval. One takeover is
// limited to vipctl.MaxUnicastAnnouncements frames in total, and vipctl.MaxAnnouncementsPerNeighbour to any one neighbour.
func (w *Watcher) nextUnicastBatch(job *unicastJob, now election.Instant) []vipctl.UnicastAnnouncement {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.framesByNeighbour == nil || now.Sub(w.lastUnicastAt) > takeoverGap { // a new takeover has begun
		w.framesLeft = vipctl.MaxUnicastAnnouncements
		w.framesByNeighbour = map[netip.Addr]int{}
	}
	w.tokens = min(maxUnicastBurst, w.tokens+float64(now-w.lastUnicastAt)/float64(unicastInterval))
	w.lastUnicastAt = now
	for other := range w.unicastJobs {
		if now.Sub(other.updatedAt) > unicastJobTimeout {
			delete(w.unicastJobs, other)
		}
	}
	if w.unicastJobs[job] {
		job.tokens += float64(now-job.updatedAt) / float64(unicastInterval) / float64(len(w.unicastJobs))
	} else if len(w.unicastJobs) == 0 {
		job.tokens = maxUnicastBurst
	}
	job.tokens = min(job.tokens, maxUnicastBurst)
	w.unicastJobs[job] = true
	job.updatedAt = now
	job.plan = job.plan[:min(len(job.plan), w.framesLeft)]
	var chunk []vipctl.UnicastAnnouncement
	for limit := min(int(w.tokens), int(job.tokens)); len(job.plan) > 0 && len(chunk) < limit; job.plan = job.plan[1:] {
		if next := job.plan[0]; w.framesByNeighbour[next.To.Addr] < vipctl.MaxAnnouncementsPerNeighbour {
			w.framesByNeighbour[next.To.Addr]++
			chunk = append(chunk, next)
		}
	}
	w.framesLeft -= len(chunk)
	w.tokens -= float64(len(chunk))
	job.tokens -= float64(len(chunk))
	if len(job.plan) == 0 {
		delete(w.unicastJobs, job)
	}
	return chunk
}
