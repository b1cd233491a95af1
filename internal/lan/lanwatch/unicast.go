package lanwatch

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

const (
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
)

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
		batch := w.nextUnicastBatch(job, now)
		err := w.kernel.AnnounceUnicast(link, batch)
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
	targets := w.neighbourCache.InNetworks(now, own.Networks)
	state := w.linkLocked(job.link)
	preload := state.preloadedAt == 0 || now.Sub(state.preloadedAt) > takeoverGap
	state.preloadedAt = now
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
// limited to vipctl.MaxUnicastAnnouncements frames in total, and
// vipctl.MaxAnnouncementsPerNeighbour to any one neighbour.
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
	var batch []vipctl.UnicastAnnouncement
	for limit := min(int(w.tokens), int(job.tokens)); len(job.plan) > 0 && len(batch) < limit; job.plan = job.plan[1:] {
		if next := job.plan[0]; w.framesByNeighbour[next.To.Addr] < vipctl.MaxAnnouncementsPerNeighbour {
			w.framesByNeighbour[next.To.Addr]++
			batch = append(batch, next)
		}
	}
	w.framesLeft -= len(batch)
	w.tokens -= float64(len(batch))
	job.tokens -= float64(len(batch))
	if len(job.plan) == 0 {
		delete(w.unicastJobs, job)
	}
	return batch
}
