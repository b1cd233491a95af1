package agent

import (
	"context"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
)

// Status returns the current status of this node, without forecasts.
func (a *Agent) Status(ctx context.Context) (nodestatus.Status, error) {
	return query(ctx, a, a.statusInLoop)
}

func (a *Agent) statusInLoop() nodestatus.Status {
	wallClock := time.Now()
	s := a.core.Status(a.cfg.Now())
	s.SetOutageStarts(wallClock)
	return s
}

// StatusWithInputs is like Status, but also returns a copy of the inputs of placement at the same
// moment, from which the caller can compute forecasts outside the event loop. The inputs are nil
// with election: vrrp.
func (a *Agent) StatusWithInputs(ctx context.Context) (nodestatus.Status, *placement.Inputs, error) {
	type observation struct {
		status nodestatus.Status
		inputs *placement.Inputs
	}
	got, err := query(ctx, a, func() observation {
		o := observation{status: a.statusInLoop()}
		if a.cluster != nil {
			o.inputs = a.cluster.Controller.Observe()
		}
		return o
	})
	return got.status, got.inputs, err
}
