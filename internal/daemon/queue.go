package daemon

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A queueMonitor reports to the agent how long frames can wait in transmit queues after they have
// passed the fence. A standalone VRRP router needs none, because other routers do not wait for its
// queues to drain before taking over.
type queueMonitor struct {
	n *node
	// queuesChanged is signalled when a queueing discipline changes, and linksChanged when an
	// interface changes.
	queuesChanged, linksChanged syncx.Signal
	hasSlowQueue                bool // the last measurement found a queue that delays frames
}

func newQueueMonitor(n *node) *queueMonitor {
	return &queueMonitor{n: n, queuesChanged: syncx.NewSignal(), linksChanged: syncx.NewSignal()}
}

// measure determines the queue delays of all interfaces and posts them to the agent. After startup
// only run may call it.
func (m *queueMonitor) measure() {
	delays, err := traffic.QueueDelays(m.n.kernel)
	if err != nil {
		m.n.log.Warn("failed to read the interfaces' transmit queues; using the last known values", "error", err)
		return
	}
	if len(delays) > 0 || m.hasSlowQueue {
		m.n.post(core.QueueDelaysChanged{Delays: delays})
	}
	m.hasSlowQueue = len(delays) > 0
}

// run measures the delay of the transmit queues whenever a queueing discipline changes. While a
// queue delays frames, it also measures periodically and after each interface change: another
// interface may have been stacked on the slow one, or the queue may hold more frames than its new
// limit allows.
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

// watchQueues subscribes to changes of queueing disciplines, and resubscribes after an error, until
// ctx is cancelled.
func (m *queueMonitor) watchQueues(ctx context.Context) error {
	for ctx.Err() == nil {
		err := traffic.WatchQueues(ctx, m.n.kernel, m.queuesChanged.Notify)
		if ctx.Err() != nil {
			return nil
		}
		m.n.log.Warn("queueing discipline changes may be detected late", "error", err)
		syncx.Sleep(ctx, fenceCheckInterval)
	}
	return nil
}
