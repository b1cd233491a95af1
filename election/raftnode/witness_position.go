package raftnode

import (
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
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

// isSharedWitness reports whether a Raft server is the shared witness, according to the witness
// identity last stored in the data directory.
func (n *Node) isSharedWitness(server raft.ServerID) bool {
	w := n.cfg.Dir.cachedWitnessPosition()
	return !w.Instance.IsZero() && serverID(w.Instance) == server
}

// TermAndIndex returns this node's current term and the index of its last log entry, or zeros if
// Raft is not running.
func (n *Node) TermAndIndex() (term, index uint64) {
	r := n.raft.Load()
	if r == nil {
		return 0, 0
	}
	return r.CurrentTerm(), r.LastIndex()
}
