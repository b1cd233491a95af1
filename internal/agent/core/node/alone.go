package node

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/groups"
	"github.com/quorate/quorate/internal/agent/core/lanreach"
)

// An Alone decides for a node with election: vrrp. It is used in the same way as a Clustered, but gets no events of a
// cluster. It belongs to one goroutine.
type Standalone struct {
	*core.NodeState
	groups   *groups.Groups
	started  bool
	nextTick election.Instant
}

// aloneTick is how often the groups are checked without any event.
const standaloneTickInterval = time.Second

// aloneID is the owner of all groups, because there is only one node.
var standaloneID = fsm.InstanceID{1}

// NewAlone returns the core of a process that starts at cfg.Started.
func NewStandalone(cfg core.StandaloneConfig) *Standalone {
	s := core.NewNodeState(core.Config{
		Self:      fsm.Node{ID: standaloneID, Name: cfg.Node, Role: fsm.Member},
		StartedAt: cfg.StartedAt, Lease: standaloneTickInterval, RenewInterval: standaloneTickInterval, Unfenced: true,
	})
	doc := cfg.Document
	doc.Revision = max(doc.Revision, 1)
	owned := map[string]fsm.Assignment{}
	for _, g := range doc.Groups {
		owned[g.Name] = fsm.Assignment{Owner: standaloneID}
	}
	s.SetState(&fsm.State{Document: doc, Assignments: owned})
	return &Standalone{NodeState: s, groups: groups.New(s, nopCluster{}, nopCluster{}, lanreach.New(s, nopCluster{})), nextTick: cfg.StartedAt}
}

// nobody stands in for the voters and the leader, which a node without a cluster has not got.
type nopCluster struct{}

func (nopCluster) Release([]election.GroupRelease) {}
func (nopCluster) InvalidateRequests()             {}
func (nopCluster) Decide()                         {}
func (nopCluster) OnGroupOpened(string, uint64)    {}

// Step takes one event at the given time, and returns the effects in the order in which they must be carried out.
func (s *Standalone) Step(now election.Instant, ev core.Event) []core.Effect {
	s.BeginStep(now)
	if !s.started {
		s.started = true
		s.groups.OnConfigChanged()
		s.groups.OnAssignmentsApplied()
	}
	if _, stop := ev.(core.Stop); stop && !s.Stopping {
		s.StartReleasingAll()
		s.groups.MarkAllGroupsDirty()
	} else {
		s.groups.Handle(ev)
	}
	if s.Now >= s.nextTick {
		s.groups.Tick(s.nextTick)
		s.nextTick = s.Now.Add(standaloneTickInterval)
		s.groups.ReconcileHost()
	}
	s.groups.AdvanceDue()
	s.groups.AdvanceDirty()
	if s.Stopping && s.groups.AllGroupsIdle() {
		s.Emit(core.Done{})
	}
	s.groups.EmitTransitions()
	s.groups.NextGroupWakeup() // as Clustered.Step does
	return s.Effects
}

// Wake returns when Step has to be called next if no event comes before.
func (s *Standalone) NextWakeup() election.Instant {
	return core.Earliest(s.nextTick, s.groups.NextGroupWakeup())
}

// Abandon lets go of everything at once: see [Clustered.Abandon].
func (s *Standalone) Abandon(now election.Instant) []core.Effect {
	s.BeginStep(now)
	s.StartReleasingAll()
	s.groups.CloseAllNow(true)
	return s.Effects
}

// Status describes the node at the given time.
func (s *Standalone) Status(now election.Instant) core.Status {
	status := s.groups.Status(now)
	status.Election, status.Fence, status.Ready = core.ElectionVRRP, "none", s.groups.PreviousRun.Done
	return status
}
