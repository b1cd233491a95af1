package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/inherit"
)

// A removal tracks addresses that this host has stopped serving, together with their routes and
// rules, until they are gone from the host and their last frames have left the transmit queues.
type removal struct {
	core.Resources
	// Sequence number of the removal request (core.Ensure); results of older requests are ignored.
	gen        uint64
	resetConns bool // whether to reset the addresses' connections
	// How long established connections continue on this host after the VIPs have moved, with the
	// next owner forwarding their packets; zero if they do not.
	keepConnsFor     time.Duration
	fenceCloseFailed bool // blocking the addresses in the fence failed
	// Whether the addresses were announced by BGP; the configuration may have changed since.
	routed        bool
	fenceClosedAt election.Instant // a time by which the addresses were blocked; zero if unknown
	goneAt        election.Instant // when the addresses were confirmed gone; zero until then
	// drainedAt is when the transmit queues were confirmed to have sent all frames from before the
	// addresses were blocked. It is zero without such a confirmation.
	drainedAt election.Instant
	retryAt   election.Instant // when to retry a failed removal
	err       error            // error of the last attempt, or nil
}

// removeRetryInterval is the time between two attempts to remove addresses.
const removeRetryInterval = 100 * time.Millisecond

// request asks the host to remove the resources.
func (r *removal) request(e *groupEnv) {
	e.shared.Emit(core.Ensure{
		Group:      e.name,
		Gen:        r.gen,
		Remove:     r.Resources,
		ResetConns: r.resetConns && !r.fenceCloseFailed,
		RelayFor:   r.keepConnsFor,
	})
}

// onResult records the result of a removal request and schedules a retry if it failed. The
// voters must not be told that the lease is released until the addresses are gone.
func (r *removal) onResult(e *groupEnv, ev core.EnsureResult) {
	e.MarkDirty()
	if !ev.RemovalConfirmed() {
		first := r.err == nil
		r.err = ev.Err
		r.retryAt = e.shared.Now.Add(removeRetryInterval)
		if first {
			e.LogForGroup(core.Error, "failed to remove VIP; it stays fenced, retrying", "error", ev.Err)
		}
		return
	}
	r.goneAt = e.shared.Now
	r.err = nil
	if e.shared.IsFenced() && !r.fenceCloseFailed {
		r.fenceClosedAt = ev.FenceClosedAt
	}
}

// advance retries a failed removal of addresses when the retry is due, and reports whether
// the removal is complete. It is complete when the addresses are gone and their last frames have
// left the transmit queues. At that point advance also deletes their lease deadlines from the
// fence. It does not wait for the reset of their connections, whose RSTs the blocklist drops.
func (r *removal) advance(e *groupEnv, queueDelay time.Duration) bool {
	if r.goneAt == 0 {
		if e.shared.IsDue(r.retryAt) {
			r.retryAt = 0
			r.request(e)
		}
		e.WakeAt(r.retryAt)
		return false
	}
	drainedAt := inherit.DrainedAt(r.goneAt, r.fenceClosedAt, r.drainedAt, queueDelay)
	e.wakeIfFuture(drainedAt)
	if e.shared.Now < drainedAt {
		return false
	}
	if len(r.Addrs) > 0 {
		e.groups.VIPBlocklist.DeleteFenceEntries(e.name, core.ZonedAddrs(r.Addrs))
		e.groups.PreviousRun.ForgetRemoved(r.Addrs)
	}
	return true
}

// watchQueues asks the host to report when the transmit queues have sent all frames from
// before the addresses were blocked. It does nothing if the queues empty as fast as the interface
// accepts frames.
func (r *removal) watchQueues(e *groupEnv, queueDelay time.Duration) {
	if queueDelay > election.GraceWithBPFFence {
		var links []string
		for _, p := range r.Addrs {
			links = append(links, p.Link)
		}
		if e.def.UsesBGP() {
			links = e.groups.queues.Links()
		}
		slices.Sort(links)
		e.shared.Emit(core.DrainQueues{Group: e.name, Gen: r.gen, Links: slices.Compact(links), Timeout: queueDelay})
	}
}

// onQueuesDrained handles the confirmation that watchQueues has asked for, and ignores all others.
func (r *removal) onQueuesDrained(e *groupEnv, ev core.QueuesDrained) {
	if r.gen == ev.Gen {
		r.drainedAt = e.shared.Now
		e.MarkDirty()
	}
}

// restartUnfenced requests the removal again, after the fence has failed to block the addresses.
func (r *removal) restartUnfenced(e *groupEnv) {
	r.fenceCloseFailed = true
	r.goneAt = 0
	r.fenceClosedAt = 0
	r.keepConnsFor = 0
	r.request(e)
}
