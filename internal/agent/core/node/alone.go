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
type Alone struct {
	*core.Scene
	groups   *groups.Groups
	begun    bool
	nextTick election.Instant
}

// aloneTick is how often the groups are checked without any event.
const aloneTick = time.Second

// aloneID is the owner of all groups, because there is only one node.
var aloneID = fsm.InstanceID{1}

// NewAlone returns the core of a process that starts at cfg.Started.
func NewAlone(cfg core.AloneConfig) *Alone {
	s := core.NewScene(core.Config{
		Self:    fsm.Node{ID: aloneID, Name: cfg.Node, Role: fsm.Member},
		Started: cfg.Started, Lease: aloneTick, Renew: aloneTick, Unfenced: true,
	})
	doc := cfg.Document
	doc.Revision = max(doc.Revision, 1)
	owned := map[string]fsm.Assignment{}
	for _, g := range doc.Groups {
		owned[g.Name] = fsm.Assignment{Owner: aloneID}
	}
	s.Applied(&fsm.State{Document: doc, Assignments: owned})
	return &Alone{Scene: s, groups: groups.New(s, nobody{}, nobody{}, lanreach.New(s, nobody{})), nextTick: cfg.Started}
}

// nobody stands in for the voters and the leader, which a node without a cluster has not got.
type nobody struct{}

func (nobody) Release([]election.GroupRelease) {}
func (nobody) Void()                           {}
func (nobody) Decide()                         {}
func (nobody) Opened(string, uint64)           {}

// Step takes one event at the given time, and returns the effects in the order in which they must be carried out.
func (a *Alone) Step(now election.Instant, ev core.Event) []core.Effect {
	a.Next(now)
	if !a.begun {
		a.begun = true
		a.groups.DocumentChanged()
		a.groups.Owned()
	}
	if _, stop := ev.(core.Stop); stop && !a.Stopping {
		a.LetGo()
		a.groups.TouchAll()
	} else {
		a.groups.Handle(ev)
	}
	if a.Now >= a.nextTick {
		a.groups.Tick(a.nextTick)
		a.nextTick = a.Now.Add(aloneTick)
		a.groups.Look()
	}
	a.groups.Turn()
	a.groups.TurnTouched()
	if a.Stopping && a.groups.Idle() {
		a.Do(core.Done{})
	}
	a.groups.Transitions()
	a.groups.Wake() // as Clustered.Step does
	return a.Out
}

// Wake returns when Step has to be called next if no event comes before.
func (a *Alone) Wake() election.Instant { return core.First(a.nextTick, a.groups.Wake()) }

// Abandon lets go of everything at once: see [Clustered.Abandon].
func (a *Alone) Abandon(now election.Instant) []core.Effect {
	a.Next(now)
	a.LetGo()
	a.groups.Abandon(true)
	return a.Out
}

// Status describes the node at the given time.
func (a *Alone) Status(now election.Instant) core.Status {
	s := a.groups.Status(now)
	s.Election, s.Fence, s.Ready = core.ElectionVRRP, "none", a.groups.Past.Swept
	return s
}
