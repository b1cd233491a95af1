package daemon

import (
	"cmp"
	"context"
	"sync"

	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/cluster"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/forecast"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
)

// An apiBackend implements api.Agent. Most methods come from the embedded components, and Status
// combines information from all of them.
type apiBackend struct {
	n                 *node
	*cluster.Member   // provides Keys and RotateKey; nil with election: vrrp
	admin.Commands    // provides Move, Apply and the other methods of api.Admin
	admin.Diagnostics // provides Doctor
	*admin.Drills     // provides Try
}

func (n *node) backend() apiBackend {
	return apiBackend{
		n:           n,
		Member:      n.member,
		Commands:    admin.Commands{Node: n.admin},
		Diagnostics: admin.Diagnostics{Node: n.admin},
		Drills:      n.drills,
	}
}

// A sharedForecaster lets callers take turns, so that they use at most one processor, and each
// benefits from the result of the one before.
type sharedForecaster struct {
	mu         sync.Mutex
	forecaster forecast.Forecaster
}

func (f *sharedForecaster) annotate(s *nodestatus.Status, in *placement.Inputs) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forecaster.Annotate(s, in)
}

// status returns the agent's status, extended with information from the other components and with
// the forecasts.
func (n *node) status(ctx context.Context) (nodestatus.Status, error) {
	s, inputs, err := n.agent.StatusWithInputs(ctx)
	if err != nil {
		return s, err
	}
	s.Cluster = cmp.Or(s.Cluster, n.cfg.Cluster)
	n.describe(&s)
	if inputs != nil {
		n.forecaster.annotate(&s, inputs)
	}
	s.AppendProblems(diagnose.DerivedProblems(s)...)
	return s, nil
}

// Status returns the status that operators see.
func (b apiBackend) Status(ctx context.Context) (nodestatus.Status, error) { return b.n.status(ctx) }

// Release makes this node release all of its groups.
func (b apiBackend) Release() { b.n.agent.Release() }

// VRRP returns the adverts that the speaker has received, combined with the agent's state of each
// group.
func (b apiBackend) VRRP(ctx context.Context) (api.VRRP, error) {
	st, err := b.n.agent.Status(ctx)
	v := b.n.speaker.View(clock.Now(), st.VIPs...)
	v.Node = st.Node
	return v, err
}
