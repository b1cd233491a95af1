package daemon

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A gauge tells the agent how long frames can wait in the queues below the fence.
type queueMonitor struct {
	n *node
	// queues signals that somebody has changed a queue, and devices that a device has changed.
	queuesChanged, linksChanged syncx.Signal
	hasSlowQueue                bool // at the last look a queue held frames back
}

// look looks at the queues of all devices. After the start only run calls it.
func (m *queueMonitor) measure() {
	waits, err := traffic.Waits(m.n.Kernel)
	if err != nil {
		m.n.Log.Warn("cannot look at the queues of the devices; what was known of them counts on", "error", err)
		return
	}
	if len(waits) > 0 || m.hasSlowQueue {
		m.n.post(core.QueueDelaysChanged{Delays: waits})
	}
	m.hasSlowQueue = len(waits) > 0
}

// run looks whenever somebody changes a queue. If a queue holds frames back, it also looks when a device has changed and at
// regular intervals. Another device may have come on top of that one, or more frames may be waiting than the queue's new limit
// allows.
func (m *queueMonitor) run(ctx context.Context) error {
	for {
		select {
		case <-m.queuesChanged:
			m.measure()
			continue
		case <-m.linksChanged:
		case <-time.After(syncx.AlignedDelay(fenceCheckInterval)):
		case <-ctx.Done():
			return nil
		}
		if m.hasSlowQueue {
			m.measure()
		}
	}
}

// follow makes the kernel report changes of queues.
func (m *queueMonitor) watchQueues(ctx context.Context) error {
	for !m.n.isStandalone() && ctx.Err() == nil { // nobody waits for a router of its own
		err := traffic.FollowQueues(ctx, m.n.Kernel, m.queuesChanged.Notify)
		if ctx.Err() != nil {
			return nil
		}
		m.n.Log.Warn("changes of queueing disciplines may be noticed late", "error", err)
		syncx.Sleep(ctx, fenceCheckInterval)
	}
	return nil
}
