// Package leader does the leader's work for its cluster. It names an owner for each group, lets nodes join, vote and
// leave, and checks what an operator asks for. Every node keeps watch as if it were the leader, so that a new leader
// can decide at once.
package leader

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// Duties has what a node needs for the leader's work. Every node collects it, so that a new leader does not have to
// begin by waiting.
type Duties struct {
	*core.Scene
	Own       Own // this node's own host
	Members   membership
	Admission admission

	settled   settlement                  // the last time that everything was well where it was
	proposed  map[string]election.Instant // by group, since when an Assign is on its way
	opening   map[string]*opening
	abdicated election.Instant // when another node was last asked to lead

	lastCampaign election.Instant
	CampaignAt   election.Instant

	readySince election.Instant // since when a majority of the voters confirms leases; zero if none does

	documentAt   uint64           // the index at which the present document was applied
	DocumentSeen election.Instant // when the present document was applied
	newChecks    bool             // the present document has a new check
	outrunSince  election.Instant // since when another node has applied more than the leader; zero if none has

	// broken has, for each node and group, when the node was last seen to be unfit for the group. Every node keeps
	// that, so that as a new leader it can say for how long another node has been fit.
	broken map[fitnessKey]election.Instant

	phases phases                              // what is to be reported to the history
	freed  map[fsm.InstanceID]election.Instant // by node, since when a LetGo is on its way
}

// opening says how far the present owner of a group is with opening it.
type opening struct {
	epoch  uint64
	from   election.Instant // the owner's time to open the group counts from here
	open   election.Instant // since when it has been seen to be open in this epoch; zero if it has not
	tries  int              // how many owners in a row did not open it
	failed map[fsm.InstanceID]failure
}

// A failure counts how often a node was named owner without opening the group, and says when that last happened.
type failure struct {
	times int
	at    election.Instant
}

// counts reports whether the node is still passed over because of its failures. It is for two seconds after the first
// one, and twice as long after each further one. So a node that was repaired gets its group back.
func (f failure) counts(now election.Instant) bool {
	return f.times > 0 && now.Sub(f.at) < time.Second<<min(f.times, 9)
}

// forgiven is the number of leases for which a node must hold a group before its failures are forgotten. Without that,
// a node that holds the group for a moment and then fails would get it back again and again.
const forgiven = 10

const (
	// proposalPatience is the time after which an Assign that was not answered is proposed again. Doing it twice does
	// no harm, because an Assign only applies to the epoch that it names.
	proposalPatience = 2 * time.Second
	// proposalRetry is the time after which an Assign that failed is proposed again.
	proposalRetry = 250 * time.Millisecond
)

// Own is this node's own host. It tells the leader what renewals tell about the other nodes.
type Own interface {
	// StateOf returns what the renewal says about a group.
	StateOf(group string) election.GroupState
	// CauseOf tells people why this host cannot hold a group, or should not be chosen. It is empty if there is nothing.
	CauseOf(group string) string
	StatedGrace() time.Duration
	// Proven reports whether everything that is open here has the confirmation of a majority.
	Proven() bool
}

// New returns the duties of a node that has not heard of a leader yet.
func New(s *core.Scene) *Duties {
	return &Duties{
		Scene:     s,
		proposed:  map[string]election.Instant{},
		opening:   map[string]*opening{},
		Admission: newAdmission(s),
		broken:    map[fitnessKey]election.Instant{},
		phases:    phases{proposed: map[string]proposal{}},
		Members:   membership{Scene: s, nonvoter: map[fsm.InstanceID]bool{}, removed: map[fsm.InstanceID]bool{}},
		freed:     map[fsm.InstanceID]election.Instant{},
	}
}

// Opened notes that the owner holds the group, or would if there were no better router outside.
func (d *Duties) Opened(group string, epoch uint64) {
	o := d.opening[group]
	if o == nil || o.epoch != epoch {
		return
	}
	o.from, o.tries = d.Now, 0
	if o.open == 0 {
		o.open = d.Now
		d.Admission.openedBy(d.OwnerOf(group))
	}
	if len(o.failed) > 0 && d.Since(o.open) >= forgiven*d.Lease {
		delete(o.failed, d.OwnerOf(group))
	}
}

// passedOn notes that a group has a new owner. If the last owner was never seen to have it open, that counts as a
// failure.
func (d *Duties) passedOn(o *opening, group string, a fsm.Assignment) {
	vain := a.Reason == fsm.ReasonNotOpen || a.Reason == fsm.ReasonUnfit && o.epoch != 0 && o.open == 0
	if e, known := d.State.Change(group, a.Epoch); known && vain {
		o.failed[e.From] = failure{o.failed[e.From].times + 1, d.Now}
	}
	if a.Reason == fsm.ReasonNotOpen {
		o.tries++
	}
	o.epoch, o.from, o.open = a.Epoch, d.Now, 0
}

// NewLeader takes from Raft which node leads. If there is none, the last leader is remembered, because its loss is the
// reason to campaign.
func (d *Duties) NewLeader(ev core.Leader) {
	if ev.ID.IsZero() {
		d.Leader.Self = false
		return
	}
	if ev.ID != d.Leader.ID || ev.Term != d.Leader.Term {
		d.Say(core.Info, "raft leader", "leader", d.Name(ev.ID), "term", ev.Term, "self", ev.Self)
		d.outrunSince = 0
		clear(d.proposed)
		clear(d.freed)                     // which was proposed in the last term
		d.Admission.portion = firstPortion // a new leader does not know yet what the nodes can do
		d.Members.newTerm()
	}
	d.Leader = ev
	d.Members.TermApplied()
	d.Decide()
}

// Decide does the leader's work. It is called when anything has changed, and at each tick.
func (d *Duties) Decide() {
	d.observeOpenings()
	if !d.Leader.Self || !d.State.Formed() || !d.Judges(d.Now) {
		return // a node that hears no majority may itself be the one that was away
	}
	if !d.Hearing.Audible(d.Now, d.Log.Last) {
		return // a lost owner would be no worse off than this node, so the groups would only go from one to the other and back
	}
	v, unsure, early := d.View(), d.unsure(), d.unchecked() || d.outrun()
	for id, n := range v.Nodes { // that can be over by the next tick
		if !n.Alive {
			d.NoteBroken(id)
		}
	}
	if unsure {
		forgetChecks(&v)
	}
	v.Pending = v.Pending || early
	for name := range d.proposed {
		v.Pending = v.Pending || d.underWay(name)
	}
	moves := slices.DeleteFunc(d.place(v), func(a fsm.Assign) bool { // these can wait; made now, a second move might soon follow
		return (unsure || early) && a.Reason.Serves() || unsure && d.OwnerOf(a.Group).IsZero()
	})
	for _, a := range d.admit(moves) {
		d.proposed[a.Group] = d.Now
		d.Say(core.Info, "assigning", "group", a.Group, "from", d.Name(d.OwnerOf(a.Group)),
			"to", d.Name(a.Owner), "reason", a.Reason.String())
		d.timeChange(&a)
		d.Do(core.Propose{Command: fsm.Command{Assign: &a}})
	}
	d.free()
	d.Members.changeMembers()
}

// underWay reports whether an Assign for the group was proposed and has no answer yet.
func (d *Duties) underWay(group string) bool {
	at, ok := d.proposed[group]
	return ok && d.Since(at) < proposalPatience
}

// observeOpenings keeps track of how long each owner has had to open its group.
func (d *Duties) observeOpenings() {
	switch {
	case !d.votersReady():
		d.readySince = 0
	case d.readySince == 0:
		d.readySince = d.Now
	}
	if !d.Hearing.MayJudge(d.Now) {
		d.Admission.judges = d.Now
	}
	for name, a := range d.State.Assignments {
		o := d.opening[name]
		if o == nil {
			o = &opening{failed: map[fsm.InstanceID]failure{}}
			d.opening[name] = o
		}
		if o.epoch != a.Epoch {
			d.passedOn(o, name, a)
			delete(d.proposed, name)
		}
		if d.awaits(name) {
			o.from = d.Now
		}
		if a.Owner == d.Self.ID {
			if s := d.Own.StateOf(name); s.Phase == election.PhaseOpen || s.Phase == election.PhaseYielded {
				d.Opened(name, a.Epoch)
			}
		}
	}
	if len(d.opening) > len(d.State.Assignments) {
		maps.DeleteFunc(d.opening, func(name string, _ *opening) bool {
			_, still := d.State.Assignments[name]
			return !still
		})
	}
}

// votersReady reports whether a majority of the voters says that it confirms leases.
func (d *Duties) votersReady() bool {
	return d.Log.Last.Most(func(id fsm.InstanceID) bool {
		if id == d.Self.ID {
			return d.Voter.Ready(d.Now)
		}
		return d.Peer(id).Health.VoterReady && d.Hears(id)
	})
}

// overdue reports whether the owner should have opened the group by now. It has three leases and openTime for that.
// After each failure in a row the three leases double. As long as the owner opens one group after the other, each of them only
// waits for its turn. And while this node was too late to judge others, it cannot have heard what they have opened.
//
// This finds an owner whose questions arrive while the answers do not reach it. The time doubles so that the group does
// not go round when no node reaches a majority. If only this node does not hear the owner, the group may well be open,
// and then the word of those nodes counts that hear it.
func (d *Duties) overdue(group string, owner fsm.InstanceID, o *opening, openTime time.Duration) bool {
	if d.readySince == 0 {
		return false
	}
	waits := d.Since(max(o.from, d.readySince, d.Admission.judges, d.Admission.opened[owner]))
	if !d.Hears(owner) {
		waits = d.toldDark(group, o.epoch)
	}
	lease := d.Hearing.LeaseOf(owner)
	patience := election.NotOpenLeases * lease << min(o.tries, 6)
	return waits > patience && waits > patience+openTime+max(0, d.longestGrace()-lease)
}

// toldDark returns for how long the group has not been open, as the nodes say that hear its owner. It is zero if none
// says so.
func (d *Duties) toldDark(group string, epoch uint64) (longest time.Duration) {
	for id, p := range d.Peers {
		if dark, said := p.Dark[group]; said && dark.Epoch == epoch && d.Hears(id) {
			longest = max(longest, dark.Since)
		}
	}
	return longest
}

// Committed takes the result of a proposal.
func (d *Duties) Committed(ev core.Proposed) {
	if e := ev.Command.Enrol; e != nil && ev.Err != nil {
		d.Say(core.Warn, "the node's entry was not committed; it is tried again", "node", e.Node.Name, "error", ev.Err)
	}
	if r := ev.Command.Report; r != nil {
		d.reported(r, ev.Err)
	}
	if l := ev.Command.LetGo; l != nil {
		d.committed(l, ev.Err)
	}
	a := ev.Command.Assign
	if a == nil || ev.Err == nil {
		return // an Assign is under way until its state is applied here: see observeOpenings
	}
	delete(d.proposed, a.Group)
	if !errors.Is(ev.Err, fsm.ErrStale) {
		d.proposed[a.Group] = d.Now.Add(proposalRetry - proposalPatience)
		d.Say(core.Warn, "the assignment was not committed", "group", a.Group, "to", d.Name(a.Owner), "error", ev.Err)
	}
}

// Move checks a move by hand and returns the command for it.
func (d *Duties) Move(group, node string) (none fsm.Command, _ error) {
	if _, ok := d.State.Document.Group(group); !ok {
		return none, fsm.UnknownGroup(d.State.Document, group)
	}
	n, err := d.node(node)
	if err != nil {
		return none, err
	}
	v := d.nodeView(n.ID)
	a := d.State.Assignments[group]
	switch {
	case n.Role != fsm.Member:
		return none, fmt.Errorf("node %s is a %s and never holds a VIP", node, n.Role)
	case a.Owner == n.ID:
		return none, fmt.Errorf("group %s is on %s already", group, node)
	case !v.Alive && !d.Hears(n.ID):
		return none, fmt.Errorf("node %s is not heard by a majority", node)
	case !v.Alive: // by this node it is, and the others may hear it in a moment
		return none, passing{fmt.Errorf("node %s is not heard by a majority", node)}
	case v.Stopping:
		return none, fmt.Errorf("node %s is stopping", node)
	case d.Unable(d.Now, n.ID) != "":
		return none, passing{fmt.Errorf("node %s could not do its part: %s", node, d.Unable(d.Now, n.ID))}
	case d.State.Drained[n.ID]:
		return none, fmt.Errorf("node %s is drained: `quorate undrain %s` first", node, node)
	case fsm.Score(d.State, fsm.View{}, group, n.ID) == 0:
		return none, fmt.Errorf("node %s has priority 0 for group %s: it is never to hold it", node, group)
	case v.Unfit[group], v.Failing[group]:
		return none, passing{fmt.Errorf("node %s cannot hold group %s: %s; `quorate explain %[2]s` says more", node, group, d.Says(n.ID, group).Unfit)}
	}
	return fsm.Command{Assign: &fsm.Assign{Group: group, Owner: n.ID, Seen: a.Epoch, Reason: fsm.ReasonMove}}, nil
}

// Says returns what a node has said last about a group.
func (d *Duties) Says(id fsm.InstanceID, group string) core.GroupWord {
	if id == d.Self.ID {
		return core.GroupWord{GroupState: d.Own.StateOf(group), At: d.Now}
	}
	return d.Peer(id).Groups[group]
}

// Campaign makes this node stand for election when the leader is lost and it is this node's turn.
func (d *Duties) Campaign() {
	d.CampaignAt = 0
	at, ok := d.Hearing.CampaignTurn(d.Now, d.Leader.ID, d.Log.Last, d.IsWitness, d.lastCampaign)
	if !ok || d.Stopping || d.Retired() {
		return
	}
	if d.Now < at {
		d.CampaignAt = at
		return
	}
	d.lastCampaign = d.Now
	d.Say(core.Info, "campaigning: no majority hears the leader", "leader", d.Name(d.Leader.ID))
	d.Do(core.Campaign{})
}

// DiskFailed notes whether Raft's disk takes writes. A leader whose disk hangs would stay the leader for ever and
// commit nothing (hashicorp/raft #503), so it hands over the leadership.
func (d *Duties) DiskFailed(ev core.DiskFailed) {
	d.Disk = ev.Err
	d.AskSoon() // the others are to know
	d.Trouble("the disk under data_dir does not take writes", ev.Err)
	if ev.Err != nil {
		d.HandOver()
	}
}

// longestGrace returns the longest grace that any node has stated. The next owner may have to wait for it. Up to the
// length of a lease, the usual patience with an owner covers it.
func (d *Duties) longestGrace() time.Duration {
	longest := d.Own.StatedGrace()
	for _, p := range d.Peers {
		longest = max(longest, p.Grace)
	}
	return longest
}
