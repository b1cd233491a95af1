package leader

import (
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Hundreds of groups can need an owner at once: new ones come with a document, and others have lost theirs. If all of them were
// opened at once, the groups that are served would have to wait for them. A host that is busy already would lose those too, and
// they would have to be opened elsewhere. So groups are given to their owners in portions.

const (
	// A portion is how many new groups may be on their way to an owner at once. It grows by one with each group that is opened, and
	// shrinks by half as long as a node is late with its renewals.
	firstPortion = 32
	leastPortion = 4
	mostPortion  = 128
	// hurry is how many times as many may be on their way if they had an owner before, because they have clients that wait.
	hurry = 8
	// openingCounts is for how long a new group counts as on its way. After that it may never be opened, and others must not wait
	// for it. One that had an owner before counts for a lease only.
	openingCounts = 2 * time.Second
	// longestRest is the longest time for which new groups wait after a node was late, and longestPatience that between two portions while
	// nodes are late again and again.
	longestRest     = 2 * time.Second
	longestPatience = 8 * time.Second
)

// An admission says how many groups the nodes can open at once, as far as this node knows.
type admission struct {
	*core.Scene
	portion int
	ticked  election.Instant
	// rest is how long new groups wait after a node was late, and until when they do. Each group that is opened costs every node more
	// than before, so it would not be enough to open fewer at once.
	rest  time.Duration
	until election.Instant
	// begun is when a new group was last given to an owner. Nodes may be late for ever, because of other programs or of a bad network. So
	// after patience some groups go on all the same. Each time that doubles, up to longestPatience, until the nodes are quick again.
	begun    election.Instant
	patience time.Duration
	waits    bool // a group that needs an owner has to wait
	news     bool // a group was opened since the leader decided last
	// opened has, for each node, when it last opened a group.
	opened map[fsm.InstanceID]election.Instant
	// judges is since when this node has been quick enough to judge others.
	judges election.Instant
}

func newAdmission(s *core.Scene) admission {
	return admission{Scene: s, portion: firstPortion, patience: longestRest, ticked: s.Started, judges: s.Started, opened: map[fsm.InstanceID]election.Instant{}}
}

// openedBy notes that a node has opened a group. That went well, so one more group may be given away at once.
func (a *admission) openedBy(id fsm.InstanceID) {
	a.opened[id], a.portion, a.news = a.Now, min(a.portion+1, mostPortion), true
}

// Tick looks once in each renewal interval whether the nodes have too much to do.
func (a *admission) Tick() {
	switch {
	case a.strained():
		a.portion, a.rest = max(a.portion/2, leastPortion), min(max(2*a.rest, a.Lease), longestRest)
		a.until = a.Now.Add(a.rest)
	case a.Since(a.until) > 2*a.rest:
		a.rest, a.until, a.patience = a.rest/2, a.Now, longestRest
	}
	a.ticked = a.Now
}

// strained reports whether this node is late with its own tick, or has missed a renewal of a node that is alive. A node that is alive and
// not heard here at all is not late. The network between the two is cut, and that may last.
func (a *admission) strained() bool {
	return a.Since(a.ticked) > a.Renew*5/4 || a.AnyOther(func(n fsm.Node) bool {
		quiet, lease := a.Hearing.QuietFor(a.Now, n.ID), a.Hearing.LeaseOf(n.ID)
		return quiet >= lease*2/3 && quiet < 2*lease && a.Alive(n.ID)
	})
}

// rests reports whether new groups have to wait now.
func (a *admission) rests() bool { return a.Now < a.until && a.Since(a.begun) < a.patience }

// begin notes that new groups were given to owners.
func (a *admission) begin() {
	a.begun = a.Now
	if a.Now < a.until {
		a.patience = min(2*a.patience, longestPatience)
	}
}

// GoOn names more owners if groups have waited for that, and others are open by now.
func (d *Duties) GoOn() {
	if d.Leader.Self && d.Admission.waits && d.Admission.news {
		d.Decide()
	}
}

// admit returns those of the moves that are made now. The others come up again when some groups have been opened.
func (d *Duties) admit(moves []fsm.Assign) (now []fsm.Assign) {
	d.Admission.waits, d.Admission.news = false, false
	if len(moves) == 0 {
		return nil
	}
	moved, onWay := make(map[string]bool, len(moves)), 0
	for _, a := range moves {
		moved[a.Group] = true
		if d.underWay(a.Group) {
			onWay++
		}
	}
	for name, a := range d.State.Assignments {
		if !moved[name] && !a.Owner.IsZero() && d.onItsWay(name) {
			onWay++
		}
	}
	rests, begins := d.Admission.rests(), false
	for _, a := range moves {
		room := d.Admission.portion
		if a.Reason != fsm.ReasonFirst {
			room *= hurry
		} else if rests {
			room = 0
		}
		switch {
		case d.underWay(a.Group):
		case onWay >= room:
			d.Admission.waits = true
		default:
			now, onWay, begins = append(now, a), onWay+1, begins || a.Reason == fsm.ReasonFirst
		}
	}
	if begins {
		d.Admission.begin()
	}
	return now
}

// onItsWay reports whether the group's owner is opening it, as far as is known. A group that another node could not open does not
// count: its address may be taken, and then nobody can.
func (d *Duties) onItsWay(group string) bool {
	o, counts := d.opening[group], openingCounts
	if d.State.Assignments[group].Reason != fsm.ReasonFirst {
		counts = d.Lease
	}
	return d.underWay(group) || o != nil && o.open == 0 && len(o.failed) == 0 && d.Since(o.from) < counts && !d.awaits(group)
}

// openTimes returns for each node how long it may take to ask the LAN about the addresses that it has still to open, and to put
// them on: little, unless there are a thousand.
func openTimes(d *Duties) map[fsm.InstanceID]time.Duration {
	out := map[fsm.InstanceID]time.Duration{}
	for _, def := range d.State.Document.Groups {
		if o := d.opening[def.Name]; o != nil && o.open == 0 {
			out[d.OwnerOf(def.Name)] += time.Duration(len(def.Addresses)) * time.Millisecond
		}
	}
	return out
}
