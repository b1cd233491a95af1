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

// RevisionsKept is the maximum number of configuration revisions that a State retains, including
// the current one.
const RevisionsKept = 32

// State is the replicated state at one log index. Callers must not modify a State, because Apply
// returns a new one that shares all unchanged data with it. A State is therefore safe for
// concurrent reads.
type State struct {
	Level       uint8 `json:",omitempty"` // cluster format version; see the constant Level
	Cluster     ClusterID
	Name        string // human-readable name of the cluster
	Index, Term uint64 // log position of the last applied command
	Nodes       map[InstanceID]Node
	// Drained holds the nodes that are excluded from owning groups.
	Drained map[InstanceID]bool `json:",omitempty"`
	// PendingDrains holds the removed nodes whose drain passes to the next node that replaces them.
	PendingDrains map[InstanceID]bool `json:",omitempty"`
	// Vacancies holds the removed nodes in whose place no node has joined yet
	// (Retire.AwaitSuccessor), with the leader's wall clock at the removal.
	Vacancies map[InstanceID]time.Time `json:",omitempty"`
	// VotePriorities holds the priorities other than VoteNormal.
	VotePriorities map[InstanceID]VotePriority `json:",omitempty"`
	// Retired holds the last record of each removed node. These instances can never rejoin. Their
	// addresses are kept so that they can be notified of their removal.
	Retired  map[InstanceID]Node `json:",omitempty"`
	Document Document
	// Oldest first, ending with the current one; at most RevisionsKept.
	Revisions   []Revision
	Assignments map[string]Assignment // keyed by group name; absent if the group never had an owner
	Events      []*Event              // the history, oldest first; at most HistoryLength
	// The failures and recoveries of health checks, oldest first; at most HealthHistoryLength.
	HealthEvents []HealthEvent `json:",omitempty"`
	// HeldOn lists the VIPs that former owners might still serve without a confirmed lease.
	HeldOn []UnconfirmedHold `json:",omitempty"`
	// The failures of active hooks, by group; read them with HookFailure.
	HookFailures map[string]HookResult `json:",omitempty"`
	// The failures of backup and fault hooks; read them with StopHookFailures.
	StopFailures []NodeHookResult `json:",omitempty"`
	// HadFullWeights holds the groups whose weighted health checks and tracked interfaces have
	// passed on all possible owners at once since they were last changed.
	HadFullWeights map[string]bool `json:",omitempty"`
}

// A Revision is a current or past version of the cluster configuration.
type Revision struct {
	Revision uint64
	At       time.Time // proposing leader's wall clock; informational only
	By       string    // requester; empty for the initial configuration
	Document Document
}

// Revision returns revision n of the configuration, if it is still retained.
func (s *State) Revision(n uint64) (Revision, bool) {
	return slicesx.Find(s.Revisions, func(r Revision) bool { return r.Revision == n })
}

// Formed reports whether a Form command has been applied.
func (s *State) Formed() bool { return !s.Cluster.IsZero() }

// SortedByName returns the nodes sorted by name.
func SortedByName(nodes map[InstanceID]Node) []Node {
	return slices.SortedFunc(maps.Values(nodes), func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
}

// NodeByName returns the node with the given name.
func (s *State) NodeByName(name string) (Node, bool) {
	for _, n := range s.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return Node{}, false
}

// NameOf returns the name of a current or removed node. It returns the short form of the ID for an
// unknown node, and "" for the zero ID.
func (s *State) NameOf(id InstanceID) string {
	if id.IsZero() {
		return ""
	}
	return cmp.Or(s.Nodes[id].Name, s.Retired[id].Name, id.Short())
}

// Apply returns the state that results from applying c at the given log index and term. It does not
// modify s. If the command is rejected, Apply returns the error and a state in which only Index and
// Term have advanced, because the entry is in every node's log and every node rejects it.
func (s *State) Apply(index, term uint64, c Command) (*State, error) {
	next := *s
	next.Index = index
	next.Term = term
	var err error
	switch {
	case c.Lead != nil: // only advances Index and Term; see Lead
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
	case c.SetVotePriority != nil:
		err = next.applyVotePriority(*c.SetVotePriority)
	case c.Retire != nil:
		err = next.applyRetire(*c.Retire, c.At)
	case c.Report != nil:
		next.applyReport(index, c)
	case c.Raise != nil:
		err = next.applyRaise(index, *c.Raise)
	case c.LetGo != nil:
		next.removeUnconfirmedHolds(func(h UnconfirmedHold) bool {
			return h.Node == c.LetGo.Node && h.Before <= c.LetGo.Index
		})
	}
	if err != nil {
		unchanged := *s
		unchanged.Index = index
		unchanged.Term = term
		return &unchanged, err
	}
	next.recordCommand(s, index, c)
	return &next, nil
}

func (s *State) applyForm(c Command) error {
	f := c.Form
	if s.Formed() {
		return ErrAlreadyFormed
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
	s.Cluster = f.Cluster
	s.Name = f.Name
	s.Document = f.Document
	s.Document.Revision = 1
	s.recordRevision(c, "")
	s.Assignments = map[string]Assignment{}
	return nil
}

// An Entry is a command with its position in the log.
type Entry struct {
	Index, Term uint64
	Command     Command
}

// ApplyAll applies the entries in order and returns the final state and each entry's error. It is
// equivalent to calling Apply for each entry, but copies the assignments and events only once for a
// run of Assign commands. The loss of one node can cause hundreds of those.
func (s *State) ApplyAll(entries []Entry) (next *State, errs []error) {
	next = s
	errs = make([]error, len(entries))
	copied := false // whether next has a private copy of the assignments and events
	for i, e := range entries {
		if !copied || e.Command.Assign == nil {
			next, errs[i] = next.Apply(e.Index, e.Term, e.Command)
			copied = e.Command.Assign != nil && errs[i] == nil
			continue
		}
		next.Index = e.Index
		next.Term = e.Term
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
	s.Assignments = cloneMap(s.Assignments)
	s.Events = slices.Clone(s.Events)
	s.setOwner(index, *c.Assign, c)
	return nil
}

func (s *State) validateAssign(a Assign) error {
	if _, ok := s.Document.Group(a.Group); !ok {
		return fmt.Errorf("assign %q: %w", a.Group, ErrUnknown)
	}
	if _, ok := s.Nodes[a.Owner]; !ok && (!a.Owner.IsZero() || a.Reason != ReasonNoHealthyNode) {
		return fmt.Errorf("assign %q to %s: %w", a.Group, a.Owner.Short(), ErrUnknown)
	}
	if s.Assignments[a.Group].Epoch != a.Seen {
		return fmt.Errorf("assign %q: based on epoch %d, but the current epoch is %d: %w",
			a.Group, a.Seen, s.Assignments[a.Group].Epoch, ErrStale)
	}
	return nil
}

// setOwner records an assignment and its event in place. s must have a private copy of the
// assignments and events.
func (s *State) setOwner(index uint64, a Assign, c Command) {
	g, _ := s.Document.Group(a.Group)
	s.trackOwnerChange(index, &g, a.Owner)
	prev := s.Assignments[a.Group]
	s.Assignments[a.Group] = Assignment{Owner: a.Owner, Epoch: index, Reason: a.Reason, Rank: s.nextRank(&g, c.At)}
	e := Event{
		Index:  index,
		At:     c.At,
		Kind:   EventOwnerChanged,
		Group:  a.Group,
		From:   prev.Owner,
		To:     a.Owner,
		Reason: a.Reason,
		Phases: FailoverPhases{Detected: max(0, a.Detected), Elected: max(0, a.Elected)},
	}
	e.Before = s.priorOutage(e, prev.Epoch)
	e.StartUnknown = a.StartUnknown || s.continuesUnknownOutage(e, prev.Epoch)
	s.Events = append(s.Events, &e)
	s.Events = s.Events[max(0, len(s.Events)-HistoryLength):]
}

// applyReplace installs a new configuration. A group whose VIPs or interface changed is assigned to
// the same owner again, with a new epoch, so that voters can distinguish the new VIPs from those
// they confirmed earlier (lease.md, V7). A deleted group loses its assignment, but the voters
// honour its confirmed leases until they expire.
//
// Leases granted under the old MaxHold also remain valid, and MaxHold determines the minimum time
// between changes to the voter set. MaxHold therefore never decreases.
func (s *State) applyReplace(index uint64, c Command) error {
	if c.Replace.Seen != s.Document.Revision {
		return fmt.Errorf("replace the cluster configuration: based on revision %d, but the current revision is %d: %w",
			c.Replace.Seen, s.Document.Revision, ErrStale)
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
	s.deleteStopFailures(s.isObsolete)
	s.forgetFullWeights(&old)
	s.appendEvent(Event{Index: index, At: c.At, Kind: EventConfigChanged, Revision: doc.Revision, By: c.Replace.By})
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
		if a := s.Assignments[g.Name]; !a.Owner.IsZero() && existed && !SameVIPConfig(prev, g) {
			s.setOwner(index, Assign{Group: g.Name, Owner: a.Owner, Reason: ReasonConfigChanged}, c)
		}
	}
	return nil
}

// recordRevision appends the current configuration to the revision history, evicting one revision
// if the history is full.
func (s *State) recordRevision(c Command, by string) {
	s.Revisions = append(slices.Clone(s.Revisions), Revision{
		Revision: s.Document.Revision,
		At:       c.At,
		By:       by,
		Document: s.Document,
	})
	if len(s.Revisions) > RevisionsKept {
		i := revisionToEvict(s.Revisions)
		s.Revisions = slices.Delete(s.Revisions, i, i+1)
	}
}

// SameVIPConfig reports whether two versions of a group serve the same VIPs on the same interfaces
// with the same settings. If they do not, the group must be assigned again, with a new
// Assignment.Epoch. Routes and rules are ignored, because they follow the VIPs and no other node
// depends on them.
//
//quorate:rule new-epoch-on-vip-change
func SameVIPConfig(a, b Group) bool {
	sameDevice := a.Interface == b.Interface && a.UsesBGP() == b.UsesBGP() && a.VMAC == b.VMAC &&
		(!a.VMAC || a.VRRP.ID == b.VRRP.ID)
	return sameDevice && slices.Equal(a.Addresses, b.Addresses) &&
		!slices.ContainsFunc(b.Addresses, func(p netip.Prefix) bool {
			return a.AddressSettings(p.Addr()) != b.AddressSettings(p.Addr())
		})
}

// missingField returns the first required field that n lacks, or "" if n is complete.
func (n Node) missingField() string {
	switch {
	case n.ID.IsZero():
		return "instance ID"
	case n.Name == "":
		return "name"
	case !n.Address.IsValid():
		return "address"
	}
	return ""
}

func (s *State) enrolNode(n Node) error {
	if field := n.missingField(); field != "" {
		return unknownError(fmt.Sprintf("add node %q (%s): the node has no %s", n.Name, n.ID.Short(), field))
	}
	if other, ok := s.NodeByName(n.Name); ok && other.ID != n.ID {
		return fmt.Errorf("add instance %s as %q: the name belongs to instance %s: %w",
			n.ID.Short(), n.Name, other.ID.Short(), ErrNameTaken)
	}
	if retired, ok := s.Retired[n.ID]; ok {
		return fmt.Errorf("add instance %s as %q: it was removed as node %q; start it with an empty data_dir to join "+
			"as a new node: %w",
			n.ID.Short(), n.Name, retired.Name, ErrRetired)
	}
	if _, known := s.Nodes[n.ID]; !known {
		s.inheritDrain(n)
		s.fillVacancy(n)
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

func (s *State) applyRetire(r Retire, at time.Time) error {
	id := r.Node
	n, ok := s.Nodes[id]
	if _, done := s.Retired[id]; done {
		return nil
	}
	if !ok {
		return fmt.Errorf("remove node %s: %w", id.Short(), ErrUnknown)
	}
	if len(s.Nodes) == 1 { // can happen if the last two nodes remove each other concurrently
		return fmt.Errorf("remove node %q: it is now the last node: %w", n.Name, ErrStale)
	}
	if r.Running && s.mayHoldUnconfirmed(id) {
		return fmt.Errorf("remove node %q: it may now hold a VIP without a lease (on_quorum_loss: hold): drain it "+
			"first, or power off its host and use --stopped: %w",
			n.Name, ErrStale)
	}
	if r.AwaitSuccessor {
		s.openVacancy(id, at)
	}
	if r.KeepDrain {
		s.keepDrain(id)
	}
	s.Nodes = withoutKey(s.Nodes, id)
	s.Drained = withoutKey(s.Drained, id)
	s.VotePriorities = withoutKey(s.VotePriorities, id)
	s.Retired = cloneMap(s.Retired)
	s.Retired[id] = n
	s.removeUnconfirmedHolds(func(h UnconfirmedHold) bool { return h.Node == id })
	s.deleteStopFailures(s.isObsolete)
	return nil
}

// decodeStrict parses exactly one JSON value and rejects unknown fields.
func decodeStrict(name string, b []byte, into any) error {
	if !json.Valid(b) {
		return fmt.Errorf("decode %s: not a single JSON value", name)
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

// withoutKey returns a copy of m without key. An empty result is nil, as it is after restoring a
// snapshot.
func withoutKey[K comparable, V any](m map[K]V, key K) map[K]V {
	out := cloneMap(m)
	delete(out, key)
	if len(out) == 0 {
		return nil
	}
	return out
}
