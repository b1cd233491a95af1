package leader

import (
	"iter"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A fitnessKey is a node and a group that it may hold.
type fitnessKey struct {
	node  fsm.InstanceID
	group string
}

// patient returns the groups that move to a better node only when that has been fit for some time.
func (d *Duties) patient() iter.Seq[*fsm.Group] {
	return func(yield func(*fsm.Group) bool) {
		for i := range d.State.Document.Groups {
			if g := &d.State.Document.Groups[i]; waits(*g) && !yield(g) {
				return
			}
		}
	}
}

func waits(g fsm.Group) bool { return g.Preempt.Yes && g.Preempt.Delay > 0 }

// DocumentChanged starts to count the time for groups that have begun to wait for a better node, and notes whether
// there are new checks.
func (d *Duties) DocumentChanged(was fsm.Document) {
	d.documentAt, d.DocumentSeen = d.State.Index, d.Now
	for g := range d.patient() {
		if old, known := was.Group(g.Name); !known || !waits(old) {
			for id := range d.State.Nodes {
				d.broken[fitnessKey{id, g.Name}] = d.Now
			}
		}
	}
	d.newChecks = slices.ContainsFunc(d.State.Document.Checks, func(k fsm.Check) bool {
		return !slices.ContainsFunc(was.Checks, func(old fsm.Check) bool { return old.Name == k.Name })
	})
}

// WatchFitness notes at each tick which nodes are not fit for which groups. A node that hears no majority does not
// judge, because to it all others seem to be lost.
func (d *Duties) WatchFitness() {
	if !slices.ContainsFunc(d.State.Document.Groups, waits) || !d.Judges(d.Now) {
		return
	}
	v := d.View()
	if d.newDocument() {
		v = d.said() // a node that has an earlier document for a moment is not unfit because of that
	}
	if d.unchecked() {
		forgetChecks(&v) // the nodes get the first result of a check at different times, and that must not look like a recovery
	}
	for g := range d.patient() {
		for id := range d.State.Nodes {
			if !fsm.Well(d.State, v, g, id) {
				d.broken[fitnessKey{id, g.Name}] = d.Now
			}
		}
	}
	for f := range d.broken {
		_, known := d.State.Nodes[f.node]
		if _, still := d.State.Document.Group(f.group); !known || !still {
			delete(d.broken, f)
		}
	}
}

// NoteBroken notes that a node is not fit for any group, or was not a moment ago.
func (d *Duties) NoteBroken(id fsm.InstanceID) {
	for g := range d.patient() {
		d.broken[fitnessKey{id, g.Name}] = d.Now
	}
}

// fitFor adds to a node's view how long it has been fit for each patient group. That is never longer than this process
// has been running.
func (d *Duties) fitFor(id fsm.InstanceID, n *fsm.NodeView) {
	for g := range d.patient() {
		put(&n.FitFor, g.Name, d.Since(max(d.Started, d.broken[fitnessKey{id, g.Name}])))
	}
}

// HeardOfGroup notes at once that a node says it is unfit for a group, because that can be over by the next tick.
func (d *Duties) HeardOfGroup(from fsm.InstanceID, s election.GroupState) {
	if s.Unfit != 0 && !(s.Unfit == election.UnfitCheck && d.unchecked()) {
		d.broken[fitnessKey{from, s.Group}] = d.Now
	}
}
