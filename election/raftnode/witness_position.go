package raftnode

import (
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// fileWitnessPosition is the file that records the term and log index that the shared witness is
// known to have reached (see WitnessPosition).
const fileWitnessPosition = "witnessed"

// WitnessPosition is a high-water mark: the term and log index that the shared witness is known to
// have stored for this cluster. It is used to detect a rollback of the witness's disk.
type WitnessPosition struct {
	Instance fsm.InstanceID `json:"instance"`
	Term     uint64         `json:"term"` // the newest term that the witness has taken part in
	// The last entry that both the witness and this node have applied.
	Index uint64 `json:"index"`
	// Keys holds the keys that the witness shares with the nodes, in the format of
	// peerlink.Keys.Text. If the keys are rotated while the witness is unreachable, these later
	// prove to the witness that the same cluster is contacting it.
	Keys string `json:"keys,omitempty"`
	// Replaced has the shared witnesses that this node used before Instance, padded with zeros.
	// When the array is full, Successor drops its last element. The list of nodes does not
	// distinguish them from a dedicated witness, which must never be removed automatically.
	Replaced [4]fsm.InstanceID `json:"replaced,omitzero"`
}

// Successor returns the position of a witness with a new identity, which replaces that of p.
func (p WitnessPosition) Successor(id fsm.InstanceID) WitnessPosition {
	next := WitnessPosition{Instance: id, Keys: p.Keys}
	next.Replaced[0] = p.Instance
	copy(next.Replaced[1:], slicesx.Difference(p.Replaced[:], []fsm.InstanceID{p.Instance, id}))
	return next
}

// MembersFirst returns p with Replaced reordered, so that Successor forgets no witness that is still a
// member of the cluster. A node that has forgotten such a witness could not remove it.
func (p WitnessPosition) MembersFirst(isMember func(fsm.InstanceID) bool) WitnessPosition {
	members := slicesx.Filter(p.Replaced[:], isMember)
	copy(p.Replaced[:], slices.Concat(members, slicesx.Difference(p.Replaced[:], members)))
	return p
}

// HasReplaced reports whether this node used the witness id before the current one.
func (p WitnessPosition) HasReplaced(id fsm.InstanceID) bool {
	return !id.IsZero() && slices.Contains(p.Replaced[:], id)
}

// HasUsed reports whether id is the current witness, or one that this node used before.
func (p WitnessPosition) HasUsed(id fsm.InstanceID) bool {
	return !id.IsZero() && id == p.Instance || p.HasReplaced(id)
}

// WitnessPosition reads the stored high-water mark of the witness. It returns the zero value if
// there is none.
func (d *DataDir) WitnessPosition() (w WitnessPosition, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err = d.readJSON(fileWitnessPosition, &w); err == nil {
		d.witnessCache.Store(w)
	}
	return w, err
}

// SetWitnessPosition durably records w, the term and log index that the shared witness is known to
// have stored. It does nothing if w is unchanged.
func (d *DataDir) SetWitnessPosition(w WitnessPosition) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cachedWitnessPosition() == w {
		return nil
	}
	err := d.writeJSON(fileWitnessPosition, w)
	if err == nil {
		d.witnessCache.Store(w)
	}
	return err
}

func (d *DataDir) cachedWitnessPosition() WitnessPosition {
	w, _ := d.witnessCache.Load().(WitnessPosition) // zero if nothing is cached yet
	return w
}
