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
const statusCacheTTL = 100 * time.Millisecond

// An onlooked agent gets one question at a time, and only a few a second for its status. Its loop renews leases, and strangers
// must not keep it from that.
type throttledAgent struct {
	Agent
	sem      *semaphore.Weighted // held by the client that asks, and guards the fields below
	status   core.Status         // the last status; nobody changes it
	cachedAt time.Time           // long ago if there is none yet
}

func newThrottledAgent(agent Agent) *throttledAgent {
	return &throttledAgent{Agent: agent, sem: semaphore.NewWeighted(1)}
}

// Status returns the agent's status. It may be as old as statusShared.
func (a *throttledAgent) Status(ctx context.Context) (core.Status, error) {
	return serializeQuery(ctx, a, func(ctx context.Context) (core.Status, error) {
		if time.Since(a.cachedAt) < statusCacheTTL {
			return a.status, nil
		}
		st, err := a.Agent.Status(ctx)
		if err == nil {
			a.status, a.cachedAt = st, time.Now()
		}
		return st, err
	})
}

// VRRP returns what the agent returns.
func (a *throttledAgent) VRRP(ctx context.Context) (VRRP, error) {
	return serializeQuery(ctx, a, a.Agent.VRRP)
}

// Explain returns what the agent returns.
func (a *throttledAgent) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	return serializeQuery(ctx, a, func(ctx context.Context) (fsm.Explanation, error) { return a.Agent.Explain(ctx, group) })
}

// inTurn asks when nobody else is asking.
func serializeQuery[T any](ctx context.Context, a *throttledAgent, query func(context.Context) (T, error)) (out T, err error) {
	if err := a.sem.Acquire(ctx, 1); err != nil {
		return out, err
	}
	defer a.sem.Release(1)
	return query(ctx)
}

// A discreet agent does not return what the programs of checks print, because that can be anything.
type redactingAgent struct{ Agent }

// Status returns the agent's status without that.
func (a redactingAgent) Status(ctx context.Context) (core.Status, error) {
	st, err := a.Agent.Status(ctx)
	st.VIPs = append([]core.VIPStatus{}, st.VIPs...)
	for i := range st.VIPs {
		v := &st.VIPs[i]
		reasons := redactOutput(v.FailingReasons)
		if v.Problem == strings.Join(v.FailingReasons, "; ") {
			v.Problem = strings.Join(reasons, "; ")
		}
		v.Problem, v.FailingReasons, v.FailingWeighted = subprocess.StripOutput(v.Problem), reasons, redactOutput(v.FailingWeighted)
	}
	return st, err
}

// Explain returns the agent's explanation without that.
func (a redactingAgent) Explain(ctx context.Context, group string) (fsm.Explanation, error) {
	e, err := a.Agent.Explain(ctx, group)
	e.Candidates = append([]fsm.Candidate{}, e.Candidates...)
	for i, c := range e.Candidates {
		e.Candidates[i].Why = redactOutput(c.Why)
	}
	return e, err
}

func redactOutput(texts []string) []string {
	out := slices.Clone(texts)
	for i, t := range out {
		out[i] = subprocess.StripOutput(t)
	}
	return out
}
