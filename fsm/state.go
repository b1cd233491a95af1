package fsm

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// RevisionsKept is how many documents the state remembers, including the present one.
const RevisionsKept = 32

// State is the replicated state at one log index. Nobody may change a State, because Apply returns a new one that shares what has
// not changed. So any number of goroutines may read the same State.
type State struct {
	Level       uint8 `json:",omitempty"` // see the constant
	Cluster     ClusterID
	Name        string // the cluster's name, for people
	Index, Term uint64 // of the last command applied
	Nodes       map[InstanceID]Node
	// Drained has the nodes that must not own anything.
	Drained map[InstanceID]bool `json:",omitempty"`
	// Retired has the removed nodes, as they were last. These instances cannot come back. Their addresses are kept, so that they
	// can be told.
	Retired     map[InstanceID]Node `json:",omitempty"`
	Document    Document
	Revisions   []Revision            // oldest first, the present one last, at most RevisionsKept
	Assignments map[string]Assignment // by group; absent if it never had an owner
	Events      []*Event              // oldest first, at most HistoryLength
	HeldOn      []HeldOn              `json:",omitempty"` // from level 4 on
}

// A Revision is one document that the cluster had.
type Revision struct {
	Revision uint64
	At       time.Time // the proposing leader's wall clock; for people only
	By       string    // who asked for it; empty for the document with which the cluster was formed
	Document Document
}

// Revision returns the document of that revision, if the state still remembers it.
func (s *State) Revision(n uint64) (Revision, bool) {
	return slicesx.Find(s.Revisions, func(r Revision) bool { return r.Revision == n })
}

// Formed reports whether the cluster exists.
func (s *State) Formed() bool { return !s.Cluster.IsZero() }

// ByName returns nodes in the order of their names.
func ByName(nodes map[InstanceID]Node) []Node {
	return slices.SortedFunc(maps.Values(nodes), func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
}

// NodeByName returns the node of that name.
func (s *State) NodeByName(name string) (Node, bool) {
	for _, n := range s.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return Node{}, false
}

// NameOf returns a node's name, also if the node was removed, or else the beginning of its id. It is empty if there is no node.
func (s *State) NameOf(id InstanceID) string {
	if id.IsZero() {
		return ""
	}
	return cmp.Or(s.Nodes[id].Name, s.Retired[id].Name, id.Short())
}

// Apply returns the state after command c at the given log index and term. On an error only Index and Term have changed, because
// the entry is in every node's log, and every node refuses it.
func (s *State) Apply(index, term uint64, c Command) (*State, error) {
	next := *s
	next.Index, next.Term = index, term
	var err error
	switch {
	case c.Lead != nil: // this only changes Index and Term: see Lead
	case c.Form != nil:
		err = next.applyForm(c)
	case !s.Formed():
		err = ErrNotFormed
	case c.Assign != nil:
		err = next.applyAssign(index, c)
	case c.Replace != nil:
		err = next.applyReplace(index, c)
	case c.Enrol != nil:
		err = next.enrolNode(c.Enrol.Node)
	case c.Drain != nil:
		err = next.applyDrain(c.Drain)
	case c.Retire != nil:
		err = next.applyRetire(*c.Retire)
	case c.Report != nil:
		next.applyReport(index, c)
	case c.Raise != nil:
		err = next.applyRaise(index, *c.Raise)
	case c.LetGo != nil:
		next.removeHeldOn(func(h HeldOn) bool { return h.Node == c.LetGo.Node && h.Before <= c.LetGo.Index })
	}
	if err != nil {
		unchanged := *s
		unchanged.Index, unchanged.Term = index, term
		return &unchanged, err
	}
	next.recordCommand(s, index, c)
	return &next, nil
}

func (s *State) applyForm(c Command) error {
	f := c.Form
	if s.Formed() {
		return ErrFormed
	}
	if err := s.Check(f.Document); err != nil {
		return err
	}
	s.Nodes = map[InstanceID]Node{}
	for _, n := range f.Nodes {
		if err := s.enrolNode(n); err != nil {
			return err
		}
	}
	s.Cluster, s.Name = f.Cluster, f.Name
	s.Document = f.Document
	s.Document.Revision = 1
	s.recordRevision(c, "")
	s.Assignments = map[string]Assignment{}
	return nil
}

// An Entry is a command at its place in the log.
type Entry struct {
	Index, Term uint64
	Command     Command
}

// ApplyAll returns the state after several entries, and the result of each. It does the same as Apply for one after the other,
// but copies only once what hundreds of changes of owner alter. A lost node may have owned that many groups.
func (s *State) ApplyAll(entries []Entry) (next *State, errs []error) {
	next, errs = s, make([]error, len(entries))
	copied := false // next has its own copy of the assignments and events
	for i, e := range entries {
		if !copied || e.Command.Assign == nil {
			next, errs[i] = next.Apply(e.Index, e.Term, e.Command)
			copied = e.Command.Assign != nil && errs[i] == nil
			continue
		}
		next.Index, next.Term = e.Index, e.Term
		errs[i] = next.validateAssign(*e.Command.Assign)
		if errs[i] == nil {
			next.setOwner(e.Index, *e.Command.Assign, e.Command)
		}
	}
	return next, errs
}

func (s *State) applyAssign(index uint64, c Command) error {
	if err := s.validateAssign(*c.Assign); err != nil {
		return err
	}
	s.Assignments, s.Events = cloneMap(s.Assignments), slices.Clone(s.Events)
	s.setOwner(index, *c.Assign, c)
	return nil
}

func (s *State) validateAssign(a Assign) error {
	if _, ok := s.Document.Group(a.Group); !ok {
		return fmt.Errorf("assign %q: %w", a.Group, ErrUnknown)
	}
	if _, ok := s.Nodes[a.Owner]; !ok && (!a.Owner.IsZero() || a.Reason != ReasonAllFail) {
		return fmt.Errorf("assign %q to %s: %w", a.Group, a.Owner.Short(), ErrUnknown)
	}
	if s.Assignments[a.Group].Epoch != a.Seen {
		return fmt.Errorf("assign %q: decided at epoch %d, now at %d: %w", a.Group, a.Seen, s.Assignments[a.Group].Epoch, ErrStale)
	}
	return nil
}

// putOwner needs a state that has its own copy of the assignments and events.
func (s *State) setOwner(index uint64, a Assign, c Command) {
	s.trackOwnerChange(index, a.Group, a.Owner)
	prev := s.Assignments[a.Group]
	s.Assignments[a.Group] = Assignment{Owner: a.Owner, Epoch: index, Reason: a.Reason, Rank: s.nextRank(a.Group, c.At)}
	e := Event{Index: index, At: c.At, Kind: EventOwner, Group: a.Group, From: prev.Owner, To: a.Owner, Reason: a.Reason,
		Phases: Phases{Detected: max(0, a.Detected), Elected: max(0, a.Elected)}}
	e.Before = s.priorOutage(e, prev.Epoch)
	s.Events = append(s.Events, &e)
	s.Events = s.Events[max(0, len(s.Events)-HistoryLength):]
}

// replace puts in a new document. If the addresses or the device of a group have changed, it gets a new epoch under the same
// owner, so the voters know that they have confirmed other addresses before (lease.md, V7). A group that is gone loses its
// assignment, but the voters' notes of it run on. So do holds by the old MaxHold, which determines the time between changes of
// the voter set. Therefore MaxHold only grows.
func (s *State) applyReplace(index uint64, c Command) error {
	if c.Replace.Seen != s.Document.Revision {
		return fmt.Errorf("replace the document: decided at revision %d, now at %d: %w", c.Replace.Seen, s.Document.Revision, ErrStale)
	}
	doc := c.Replace.Document
	if err := s.Check(doc); err != nil {
		return err
	}
	old := s.Document
	doc.Revision = old.Revision + 1
	doc.MaxHold = max(old.MaxHold, doc.MaxHold)
	s.Document = doc
	s.recordRevision(c, c.Replace.By)
	s.appendEvent(Event{Index: index, At: c.At, Kind: EventDocument, Revision: doc.Revision, By: c.Replace.By})
	if err := s.trackDocumentChange(index, old, s.Assignments); err != nil {
		return err
	}
	s.Assignments = cloneMap(s.Assignments)
	for name := range s.Assignments {
		if _, ok := doc.Group(name); !ok {
			delete(s.Assignments, name)
		}
	}
	for _, g := range doc.Groups {
		prev, existed := old.Group(g.Name)
		if a := s.Assignments[g.Name]; !a.Owner.IsZero() && existed && !SameReach(prev, g) {
			s.setOwner(index, Assign{Group: g.Name, Owner: a.Owner, Reason: ReasonDocument}, c)
		}
	}
	return nil
}

// remember keeps the present document among the revisions.
func (s *State) recordRevision(c Command, by string) {
	s.Revisions = append(slices.Clone(s.Revisions), Revision{Revision: s.Document.Revision, At: c.At, By: by, Document: s.Document})
	if len(s.Revisions) > RevisionsKept {
		i := revisionToEvict(s.Revisions)
		s.Revisions = slices.Delete(s.Revisions, i, i+1)
	}
}

// SameReach reports whether two versions of a group answer for the same addresses on the same devices, with the same settings.
// Routes and rules do not matter, because they follow the addresses, and no other node has to know them.
//
//quorate:rule reach-is-epoch
func SameReach(a, b Group) bool {
	sameDevice := a.Interface == b.Interface && a.Routed() == b.Routed() && a.VMAC == b.VMAC && (!a.VMAC || a.VRRP.ID == b.VRRP.ID)
	return sameDevice && slices.Equal(a.Addresses, b.Addresses) &&
		!slices.ContainsFunc(b.Addresses, func(p netip.Prefix) bool { return a.Standing(p.Addr()) != b.Standing(p.Addr()) })
}

func (s *State) enrolNode(n Node) error {
	if n.ID.IsZero() || n.Name == "" || !n.Address.IsValid() {
		return fmt.Errorf("enrol node %q (%s) at %s: %w", n.Name, n.ID.Short(), n.Address, ErrUnknown)
	}
	if other, ok := s.NodeByName(n.Name); ok && other.ID != n.ID {
		return fmt.Errorf("enrol instance %s as %q: it belongs to instance %s: %w", n.ID.Short(), n.Name, other.ID.Short(), ErrNameTaken)
	}
	if retired, ok := s.Retired[n.ID]; ok {
		return fmt.Errorf("enrol instance %s as %q: it was node %q and has been removed; start it with an empty data_dir to join as a new one: %w",
			n.ID.Short(), n.Name, retired.Name, ErrRetired)
	}
	s.Nodes = cloneMap(s.Nodes)
	s.Nodes[n.ID] = n
	return nil
}

func (s *State) applyDrain(d *Drain) error {
	if _, ok := s.Nodes[d.Node]; !ok {
		return fmt.Errorf("drain node %s: %w", d.Node.Short(), ErrUnknown)
	}
	s.Drained = withoutKey(s.Drained, d.Node)
	if d.Drained {
		s.Drained = cloneMap(s.Drained)
		s.Drained[d.Node] = true
	}
	return nil
}

func (s *State) applyRetire(r Retire) error {
	id := r.Node
	n, ok := s.Nodes[id]
	if _, done := s.Retired[id]; done {
		return nil
	}
	if !ok {
		return fmt.Errorf("remove node %s: %w", id.Short(), ErrUnknown)
	}
	if len(s.Nodes) == 1 { // two nodes may remove each other at the same time
		return fmt.Errorf("remove node %q: it is the last one by now: %w", n.Name, ErrStale)
	}
	if r.Running && s.mayHoldUnconfirmed(id) {
		return fmt.Errorf("remove node %q: by now it may hold an address on without proof (on_quorum_loss: hold): drain it first, or switch its host off and say --stopped: %w",
			n.Name, ErrStale)
	}
	s.Nodes, s.Drained, s.Retired = withoutKey(s.Nodes, id), withoutKey(s.Drained, id), cloneMap(s.Retired)
	s.Retired[id] = n
	s.removeHeldOn(func(h HeldOn) bool { return h.Node == id })
	return nil
}

// decode reads one JSON value that has nothing that this version does not know.
func decodeStrict(name string, b []byte, into any) error {
	if !json.Valid(b) {
		return fmt.Errorf("decode %s: not one JSON value", name)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("decode %s: %w", name, err)
	}
	return nil
}

func cloneMap[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return map[K]V{}
	}
	return maps.Clone(m)
}

// without returns the map without that key, or nil if nothing is left, as in a snapshot.
func withoutKey[K comparable, V any](m map[K]V, key K) map[K]V {
	out := cloneMap(m)
	delete(out, key)
	if len(out) == 0 {
		return nil
	}
	return out
}
