package api

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/fsm"
)

// snapshotFormat identifies a file as a snapshot, and snapshotVersion is the newest version of the
// file format that this release supports.
const (
	snapshotFormat  = "quorate-snapshot"
	snapshotVersion = 1
)

// A Snapshot is a copy of the replicated state, in the form in which it is saved to a file.
//
// A restore applies only operator-managed state, namely the cluster configuration and the drain
// flags, and uses the same commands as an operator would. Owner assignments and their epochs are
// informational and are never restored: the log has advanced since the snapshot, and reusing an
// epoch could let two nodes have leases confirmed under the same number. The node list is not
// restored either, because Raft determines the voters.
type Snapshot struct {
	Format    string    `json:"format"`
	Version   int       `json:"version"`
	Cluster   string    `json:"cluster"`
	ClusterID string    `json:"cluster_id"`
	Node      string    `json:"node"` // the node on which the snapshot was taken
	Taken     time.Time `json:"taken"`
	Revision  uint64    `json:"revision"` // the revision of the cluster configuration
	Index     uint64    `json:"index"`    // the index of the last log entry included
	// State is an fsm.State encoded as JSON. SHA256 is the hexadecimal checksum of its compact
	// form, so that indenting the file does not invalidate it.
	State  json.RawMessage `json:"state"`
	SHA256 string          `json:"sha256"`
	// Why the state may be out of date; absent if a quorum has confirmed it, or none was asked.
	Unconfirmed string `json:"unconfirmed,omitempty"`
}

// TakeSnapshot returns a snapshot of st, which must be the state of a formed cluster.
func TakeSnapshot(st *fsm.State, node string, now time.Time) (Snapshot, error) {
	b, err := json.Marshal(st)
	if err != nil {
		return Snapshot{}, fmt.Errorf("encode the state: %w", err)
	}
	sum, err := checksum(b)
	return Snapshot{
		Format:    snapshotFormat,
		Version:   snapshotVersion,
		Cluster:   st.Name,
		ClusterID: st.Cluster.String(),
		Node:      node,
		Taken:     now.UTC().Truncate(time.Second),
		Revision:  st.Document.Revision,
		Index:     st.Index,
		State:     b,
		SHA256:    sum,
	}, err
}

// DecodeState verifies the snapshot's format and checksum and returns its state. The caller must
// check that the state belongs to the right cluster.
func (s Snapshot) DecodeState() (*fsm.State, error) {
	switch {
	case s.Format != snapshotFormat:
		return nil, fmt.Errorf("not a quorate snapshot: the format is %q, want %q", s.Format, snapshotFormat)
	case s.Version != snapshotVersion:
		return nil, fmt.Errorf("the snapshot has version %d, but this quorate reads version %d: "+
			"use the version of quorate that wrote it", s.Version, snapshotVersion)
	}
	sum, err := checksum(s.State)
	if err != nil || sum != s.SHA256 {
		return nil, fmt.Errorf("the snapshot is damaged or was edited: the checksum of its state is %.16s…, want "+
			"%.16s…; use another copy", sum, s.SHA256)
	}
	st, err := fsm.DecodeState(s.State)
	if err != nil {
		return nil, fmt.Errorf("the snapshot cannot be read: %w", err)
	}
	if st.Cluster.String() != s.ClusterID || st.Document.Revision != s.Revision {
		return nil, fmt.Errorf("the snapshot is damaged or was edited: its header has cluster %s and revision %d, "+
			"but its state has cluster %s and revision %d; use another copy",
			s.ClusterID, s.Revision, st.Cluster, st.Document.Revision)
	}
	return st, nil
}

func checksum(state []byte) (string, error) {
	var b bytes.Buffer
	if err := json.Compact(&b, state); err != nil {
		return "", fmt.Errorf("read the state: %w", err)
	}
	sum := sha256.Sum256(b.Bytes())
	return hex.EncodeToString(sum[:]), nil
}
