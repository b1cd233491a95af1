package node

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/groups"
	"github.com/quorate/quorate/internal/agent/core/history"
	"github.com/quorate/quorate/internal/agent/core/lanreach"
	"github.com/quorate/quorate/internal/nodestatus"
)

// Standalone is the state machine of a node with election: vrrp. It is used like Clustered, but
// receives no cluster events. It is not safe for concurrent use.
type Standalone struct {
	Shared   *core.NodeState
	groups   *groups.Groups
	started  bool
	nextTick election.Instant
}

// standaloneTickInterval is the interval at which the groups are checked in the absence of events.
const standaloneTickInterval = time.Second

// standaloneID is the ID of the only node, which owns every group.
var standaloneID = fsm.InstanceID{1}

// NewStandalone returns the state machine of a process that started at cfg.StartedAt.
func NewStandalone(cfg core.StandaloneConfig) *Standalone {
	s := core.NewNodeState(core.Config{
		Self:          fsm.Node{ID: standaloneID, Name: cfg.Node, Role: fsm.Member},
		StartedAt:     cfg.StartedAt,
		Lease:         standaloneTickInterval,
		RenewInterval: standaloneTickInterval,
		Standalone:    true,
		ServiceRecord: cfg.ServiceRecord,
	})
	doc := cfg.Document
	doc.Revision = max(doc.Revision, 1)
	owned := map[string]fsm.Assignment{}
	for _, g := range doc.Groups {
		owned[g.Name] = fsm.Assignment{Owner: standaloneID}
	}
	s.SetState(&fsm.State{Document: doc, Assignments: owned})
	lans := lanreach.New(s, nopCluster{})
	return &Standalone{
		Shared:   s,
		groups:   groups.New(s, nopCluster{}, nopCluster{}, lans, history.New(s, nopCluster{})),
		nextTick: cfg.StartedAt,
	}
}

// nopCluster replaces the voters and the leader, which a standalone node does not have.
type nopCluster struct{}

func (nopCluster) Release([]election.GroupRelease) {}
func (nopCluster) InvalidateRequests()             {}

func (nopCluster) MajorityLoss(election.Instant) float64 { return 0 }

func (nopCluster) Decide()                      {}
func (nopCluster) DecidePaced()                 {}
func (nopCluster) OnGroupOpened(string, uint64) {}

// Step processes one event at the given time and returns the effects that the caller must execute,
// in order.
func (s *Standalone) Step(now election.Instant, ev core.Event) []core.Effect {
	s.Shared.BeginStep(now)
	if !s.started {
		s.started = true
		s.groups.OnConfigChanged()
		s.groups.OnAssignmentsApplied()
	}
	s.handle(ev)
	if s.Shared.Now >= s.nextTick {
		s.groups.Tick(s.nextTick)
		s.nextTick = s.Shared.Now.Add(standaloneTickInterval)
		s.groups.ReconcileHost()
	}
	s.groups.AdvanceDue()
	s.groups.AdvanceDirty()
	s.groups.AdvanceServices()
	if s.Shared.Stopping && s.groups.AllGroupsIdle() && s.groups.AllHooksFinished() {
		s.Shared.Emit(core.Done{})
	}
	s.groups.NextGroupWakeup() // caches the next wakeup, as in Clustered.Step
	return s.Shared.Effects
}

func (s *Standalone) handle(ev core.Event) {
	switch ev := ev.(type) {
	case core.EventBatch:
		for _, one := range ev.Events {
			s.handle(one)
		}
	case core.Stop:
		if !s.Shared.Stopping {
			s.Shared.Emit(core.ShutdownBegun{})
			s.Shared.StartReleasingAll()
			s.groups.MarkAllGroupsDirty()
		}
	default:
		s.groups.Handle(ev)
	}
}

// NextWakeup returns when Step must be called next if no event arrives first.
func (s *Standalone) NextWakeup() election.Instant {
	return core.Earliest(s.nextTick, s.groups.NextGroupWakeup())
}

// RerunHooks runs a group's hook again at an operator's request. See groups.Groups.RerunHooks.
func (s *Standalone) RerunHooks(group string) (core.Hook, error) { return s.groups.RerunHooks(group) }

// Abandon immediately releases every group. See [Clustered.Abandon].
func (s *Standalone) Abandon(now election.Instant) []core.Effect {
	s.Shared.BeginStep(now)
	s.Shared.StartReleasingAll()
	s.groups.CloseAllNow(true)
	return s.Shared.Effects
}

// Status returns the status of the node at the given time.
func (s *Standalone) Status(now election.Instant) nodestatus.Status {
	status := s.groups.Status(now)
	status.Election = nodestatus.ElectionVRRP
	status.Fence = "none"
	status.Ready = s.groups.PreviousRun.Done
	return status
}
