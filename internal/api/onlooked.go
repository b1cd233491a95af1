package api

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/subprocess"
)

// statusShared is how long one status serves all clients that ask over TCP.
const statusShared = 100 * time.Millisecond

// An onlooked agent gets one question at a time, and only a few a second for its status. Its loop renews leases, and strangers
// must not keep it from that.
type onlooked struct {
	Agent
	turn   *semaphore.Weighted // held by the client that asks, and guards the fields below
	status core.Status         // the last status; nobody changes it
	at     time.Time           // long ago if there is none yet
}

func newOnlooked(agent Agent) *onlooked {
	return &onlooked{Agent: agent, turn: semaphore.NewWeighted(1)}
}

// Status returns the agent's status. It may be as old as statusShared.
func (o *onlooked) Status(ctx context.Context) (core.Status, error) {
	return inTurn(ctx, o, func(ctx context.Context) (core.Status, error) {
		if time.Since(o.at) < statusShared {
			return o.status, nil
		}
		st, err := o.Agent.Status(ctx)
		if err == nil {
			o.status, o.at = st, time.Now()
		}
		return st, err
	})
}

// VRRP returns what the agent returns.
func (o *onlooked) VRRP(ctx context.Context) (VRRP, error) { return inTurn(ctx, o, o.Agent.VRRP) }

// Explain returns what the agent returns.
func (o *onlooked) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	return inTurn(ctx, o, func(ctx context.Context) (fsm.Explanation, error) { return o.Agent.Explain(ctx, group) })
}

// inTurn asks when nobody else is asking.
func inTurn[T any](ctx context.Context, o *onlooked, question func(context.Context) (T, error)) (out T, err error) {
	if err := o.turn.Acquire(ctx, 1); err != nil {
		return out, err
	}
	defer o.turn.Release(1)
	return question(ctx)
}

// A discreet agent does not return what the programs of checks print, because that can be anything.
type discreet struct{ Agent }

// Status returns the agent's status without that.
func (d discreet) Status(ctx context.Context) (core.Status, error) {
	st, err := d.Agent.Status(ctx)
	st.VIPs = append([]core.VIPStatus{}, st.VIPs...)
	for i := range st.VIPs {
		v := &st.VIPs[i]
		why := withoutOutput(v.FailingWhy)
		if v.Problem == strings.Join(v.FailingWhy, "; ") {
			v.Problem = strings.Join(why, "; ")
		}
		v.Problem, v.FailingWhy, v.Lowered = subprocess.WithoutOutput(v.Problem), why, withoutOutput(v.Lowered)
	}
	return st, err
}

// Explain returns the agent's explanation without that.
func (d discreet) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	e, err := d.Agent.Explain(ctx, group)
	e.Candidates = append([]fsm.Candidate{}, e.Candidates...)
	for i, c := range e.Candidates {
		e.Candidates[i].Why = withoutOutput(c.Why)
	}
	return e, err
}

func withoutOutput(texts []string) []string {
	out := slices.Clone(texts)
	for i, t := range out {
		out[i] = subprocess.WithoutOutput(t)
	}
	return out
}
