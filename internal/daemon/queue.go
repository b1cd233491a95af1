package daemon

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/traffic"
)

// A gauge tells the agent how long frames can wait in the queues below the fence.
type gauge struct {
	n *node
	// queues signals that somebody has changed a queue, and devices that a device has changed.
	queues, devices syncx.Signal
	some            bool // at the last look a queue held frames back
}

// look looks at the queues of all devices. After the start only run calls it.
func (g *gauge) look() {
	waits, err := traffic.Waits(g.n.Kernel)
	if err != nil {
		g.n.Log.Warn("cannot look at the queues of the devices; what was known of them counts on", "error", err)
		return
	}
	if len(waits) > 0 || g.some {
		g.n.post(core.Queued{Waits: waits})
	}
	g.some = len(waits) > 0
}

// run looks whenever somebody changes a queue. If a queue holds frames back, it also looks when a device has changed and at
// regular intervals. Another device may have come on top of that one, or more frames may be waiting than the queue's new limit
// allows.
func (g *gauge) run(ctx context.Context) error {
	for {
		select {
		case <-g.queues:
			g.look()
			continue
		case <-g.devices:
		case <-time.After(syncx.Soon(coverEvery)):
		case <-ctx.Done():
			return nil
		}
		if g.some {
			g.look()
		}
	}
}

// follow makes the kernel report changes of queues.
func (g *gauge) follow(ctx context.Context) error {
	for !g.n.alone() && ctx.Err() == nil { // nobody waits for a router of its own
		err := traffic.FollowQueues(ctx, g.n.Kernel, g.queues.Send)
		if ctx.Err() != nil {
			return nil
		}
		g.n.Log.Warn("changes of queueing disciplines may be noticed late", "error", err)
		syncx.After(ctx, coverEvery)
	}
	return nil
}
