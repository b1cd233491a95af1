package agent

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/forecast"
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

// A sharedForecaster lets callers take turns, so that they use at most one processor, and each benefits
// from the result of the one before.
type sharedForecaster struct {
	sync.Mutex
	forecast.Forecaster
}

// StatusWithForecast is like Status, but lets describe add what the node's other components know, and
// then adds the forecasts. The event loop only copies their inputs; the caller's goroutine computes them.
func (a *Agent) StatusWithForecast(ctx context.Context, describe func(*nodestatus.Status)) (nodestatus.Status, error) {
	type observation struct {
		status nodestatus.Status
		inputs *placement.Inputs // nil with election: vrrp
	}
	got, err := query(ctx, a, func() observation {
		o := observation{status: a.statusInLoop()}
		if a.cluster != nil {
			o.inputs = a.cluster.Controller.Observe()
		}
		return o
	})
	if err != nil {
		return got.status, err
	}
	describe(&got.status)
	if got.inputs != nil {
		a.forecaster.Lock()
		defer a.forecaster.Unlock()
		a.forecaster.Annotate(&got.status, got.inputs)
	}
	return got.status, nil
}
