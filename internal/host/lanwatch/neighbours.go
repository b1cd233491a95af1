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

// lanKernel is the set of kernel operations that a LAN needs. See lan.LANs.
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

// A LAN tracks which neighbours communicate with the cluster's VIPs, and sends them unicast
// announcements after a takeover. It also exchanges hellos (broadcasts that test LAN connectivity)
// with the other nodes, and watches for other hosts that claim a VIP held here.
//
// Its methods are safe for concurrent use. SetPeerSender, HandlePeerNeighbours, NeighbourCount and
// AnnotateStatus do nothing on a nil LAN.
type LAN struct {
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

// linkLocked returns the state of the named interface, creating it if necessary. l.mu must be held.
func (l *LAN) linkLocked(link string) *linkState {
	if l.links[link] == nil {
		l.links[link] = &linkState{held: map[netip.Addr]bool{}}
	}
	return l.links[link]
}

// NewLAN returns a LAN that knows no neighbours yet.
func NewLAN(lans lan.LANs, doc func() fsm.Document, post func(core.Event), log *slog.Logger) *LAN {
	return newLAN(lanKernelAdapter{lans}, doc, post, log)
}

func newLAN(k lanKernel, doc func() fsm.Document, post func(core.Event), log *slog.Logger) *LAN {
	return &LAN{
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
func (l *LAN) SetPeerSender(send func(payload []byte)) {
	if l != nil {
		l.sendToPeers = send
	}
}

// SetHeld records whether the addresses are held on this host, and wakes Run if that has changed.
func (l *LAN) SetHeld(addrs []vipctl.Address, isHeld bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed := false
	for _, p := range addrs {
		held := l.linkLocked(p.Link).held
		addr := p.Prefix.Addr()
		changed = changed || held[addr] != isHeld
		if isHeld {
			held[addr] = true
		} else {
			delete(held, addr)
		}
	}
	if changed {
		l.heldChanged.Notify()
	}
}

// heldByLink returns the sorted held addresses of each interface.
func (l *LAN) heldByLink() map[string][]netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[string][]netip.Addr{}
	for link, d := range l.links {
		if len(d.held) > 0 {
			out[link] = slices.SortedFunc(maps.Keys(d.held), netip.Addr.Compare)
		}
	}
	return out
}

// Run watches for claims and scans the neighbour table while any VIP is held. It returns when ctx
// is cancelled.
func (l *LAN) Run(ctx context.Context) error {
	w := claimWatchers{lan: l, ctx: ctx, byLink: map[string]*claimWatch{}}
	defer w.wg.Wait()
	defer w.sync(nil)
	var scan <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.heldChanged:
			held := l.heldByLink()
			w.sync(held)
			switch {
			case len(held) == 0:
				scan = nil
			case scan == nil:
				scan = time.After(firstNeighbourScanDelay)
			}
		case <-scan:
			l.scanNeighbours(l.now())
			scan = time.After(neighbourScanInterval)
		}
	}
}

// scanNeighbours reads the neighbours on each interface with held VIPs. It sends the list to the
// peers if it has changed or is due to be resent.
func (l *LAN) scanNeighbours(now election.Instant) {
	for link := range l.heldByLink() {
		s, err := l.neighbourTable(link, now)
		if err != nil {
			if l.logLimit.Allow("neighbours " + link) {
				l.log.Warn("failed to list the VIPs' neighbours", "link", link, "error", err)
			}
			continue
		}
		l.mu.Lock()
		l.neighbourCache.Learn(now, s)
		d := l.linkLocked(link)
		send := d.sharedAt == 0 || now.Sub(d.sharedAt) >= neighbourResendInterval ||
			!vipctl.SameNeighbours(d.shared, s.Neighbours)
		if send {
			d.shared = s.Neighbours
			d.sharedAt = now
		}
		l.mu.Unlock()
		if !send || l.sendToPeers == nil {
			continue
		}
		for _, payload := range vipctl.AppendSegment(nil, s, gossip.MaxPayload) {
			l.sendToPeers(payload)
		}
	}
}

// neighbourTable returns the kernel's neighbour table for the interface, without the VIPs. The
// result may be up to neighbourTableTTL old.
func (l *LAN) neighbourTable(link string, now election.Instant) (vipctl.Segment, error) {
	l.mu.Lock()
	d := l.linkLocked(link)
	known := d.table
	at := d.tableAt
	l.mu.Unlock()
	if at != 0 && now.Sub(at) < neighbourTableTTL {
		return known, nil
	}
	s, err := l.kernel.Neighbours(link)
	if err != nil {
		return s, err
	}
	vips := slicesx.Set(l.doc().Addrs())
	s.Neighbours = slices.DeleteFunc(s.Neighbours, func(n vipctl.Neighbour) bool {
		foreign := !slices.ContainsFunc(s.Networks, func(p netip.Prefix) bool { return p.Contains(n.Addr) })
		// Omit the VIPs, and the entries that quorate doctor creates for its test addresses.
		return vips[n.Addr] || foreign && doctor.IsTestAddress(n.Addr)
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	d.table = s
	d.tableAt = now
	return s, nil
}

// HandlePeerNeighbours merges a neighbour list received from a peer into the cache, or queues a
// message about VIP probes. It does not block.
func (l *LAN) HandlePeerNeighbours(from netip.AddrPort, payload []byte) {
	if l == nil {
		return
	}
	if len(payload) > 0 && payload[0] == vipMessageMarker {
		if err := l.vipInbox.receive(l.now(), payload[1:]); err != nil && l.logLimit.Allow("probes of "+from.String()) {
			l.log.Warn("dropped a malformed message", "from", from, "error", err)
		}
		return
	}
	s, err := vipctl.DecodeSegment(payload)
	if err != nil {
		if l.logLimit.Allow("neighbours of " + from.String()) {
			l.log.Warn("dropped a neighbour list", "from", from, "error", err)
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.neighbourCache.Learn(l.now(), s)
}

// NeighbourCount expires old entries and returns the number of neighbours that the cluster knows.
func (l *LAN) NeighbourCount() int {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.neighbourCache.Expire(l.now())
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
func (l *LAN) StartUnicast(link string, addrs []netip.Addr) (next func() (more bool, err error)) {
	job := &unicastJob{link: link, addrs: addrs}
	return func() (bool, error) {
		now := l.now()
		var planErr error
		if !job.planned {
			planErr = l.planUnicast(job, now)
		}
		chunk := l.nextUnicastBatch(job, now)
		err := l.kernel.AnnounceUnicast(link, chunk)
		return len(job.plan) > 0, errors.Join(planErr, err)
	}
}

// planUnicast selects the neighbours to which the job sends unicast announcements. The job can have
// neighbours to notify even if an error is returned. VIPs with a virtual MAC address need no
// announcements, because the MAC address moves with them.
func (l *LAN) planUnicast(job *unicastJob, now election.Instant) error {
	job.planned = true
	groups := l.index.ByAddress(l.doc())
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
	own, err := l.neighbourTable(job.link, now)
	if err != nil {
		return err
	}
	l.mu.Lock()
	targets := l.neighbourCache.OnNetworks(now, own.Networks)
	d := l.linkLocked(job.link)
	preload := d.preloadedAt == 0 || now.Sub(d.preloadedAt) > takeoverGap
	d.preloadedAt = now
	l.mu.Unlock()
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
	return l.kernel.AddNeighbours(job.link, slices.DeleteFunc(targets, func(n vipctl.Neighbour) bool {
		return n.Age > maxPreloadAge
	}))
}

// nextUnicastBatch dequeues and returns those of the job's unicast announcements that the rate
// limit allows now. All jobs share the rate of one frame per unicastInterval. One takeover is
// limited to vipctl.MaxUnicastAnnouncements frames in total, and vipctl.MaxAnnouncementsPerNeighbour to any one neighbour.
func (l *LAN) nextUnicastBatch(job *unicastJob, now election.Instant) []vipctl.UnicastAnnouncement {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.framesByNeighbour == nil || now.Sub(l.lastUnicastAt) > takeoverGap { // a new takeover has begun
		l.framesLeft = vipctl.MaxUnicastAnnouncements
		l.framesByNeighbour = map[netip.Addr]int{}
	}
	l.tokens = min(maxUnicastBurst, l.tokens+float64(now-l.lastUnicastAt)/float64(unicastInterval))
	l.lastUnicastAt = now
	for other := range l.unicastJobs {
		if now.Sub(other.updatedAt) > unicastJobTimeout {
			delete(l.unicastJobs, other)
		}
	}
	if l.unicastJobs[job] {
		job.tokens += float64(now-job.updatedAt) / float64(unicastInterval) / float64(len(l.unicastJobs))
	} else if len(l.unicastJobs) == 0 {
		job.tokens = maxUnicastBurst
	}
	job.tokens = min(job.tokens, maxUnicastBurst)
	l.unicastJobs[job] = true
	job.updatedAt = now
	job.plan = job.plan[:min(len(job.plan), l.framesLeft)]
	var chunk []vipctl.UnicastAnnouncement
	for limit := min(int(l.tokens), int(job.tokens)); len(job.plan) > 0 && len(chunk) < limit; job.plan = job.plan[1:] {
		if next := job.plan[0]; l.framesByNeighbour[next.To.Addr] < vipctl.MaxAnnouncementsPerNeighbour {
			l.framesByNeighbour[next.To.Addr]++
			chunk = append(chunk, next)
		}
	}
	l.framesLeft -= len(chunk)
	l.tokens -= float64(len(chunk))
	job.tokens -= float64(len(chunk))
	if len(job.plan) == 0 {
		delete(l.unicastJobs, job)
	}
	return chunk
}
