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

// snapshotFormat is the first thing that a snapshot says of itself, and snapshotVersion the newest version of its form that is
// known here.
const (
	snapshotFormat  = "quorate-snapshot"
	snapshotVersion = 1
)

// A Snapshot is the replicated state in a file.
//
// A restore only puts back what operators wanted: the document and which nodes are drained, by the same commands that operators
// give. Assignments and epochs are in the file for people, and are never put back. The log has gone on since then, and if an
// epoch were used again, two nodes could confirm leases by the same number. The nodes are not put back either, because Raft
// decides who votes.
type Snapshot struct {
	Format    string    `json:"format"`
	Version   int       `json:"version"`
	Cluster   string    `json:"cluster"`
	ClusterID string    `json:"cluster_id"`
	Node      string    `json:"node"` // that it was taken on
	Taken     time.Time `json:"taken"`
	Revision  uint64    `json:"revision"` // of the document
	Index     uint64    `json:"index"`    // of the last log entry that is in it
	// State is fsm.State as JSON. SHA256 is the checksum of its compact form in hexadecimal, so the file may be indented.
	State  json.RawMessage `json:"state"`
	SHA256 string          `json:"sha256"`
}

// TakeSnapshot makes a snapshot of a formed cluster's state.
func TakeSnapshot(st *fsm.State, node string, now time.Time) (Snapshot, error) {
	b, err := json.Marshal(st)
	if err != nil {
		return Snapshot{}, fmt.Errorf("encode the state: %w", err)
	}
	sum, err := checksum(b)
	return Snapshot{
		Format: snapshotFormat, Version: snapshotVersion, Cluster: st.Name, ClusterID: st.Cluster.String(), Node: node,
		Taken: now.UTC().Truncate(time.Second), Revision: st.Document.Revision, Index: st.Index, State: b, SHA256: sum,
	}, err
}

// Open checks that the snapshot is complete, and returns its state. The caller has to check to which cluster it belongs.
func (s Snapshot) DecodeState() (*fsm.State, error) {
	switch {
	case s.Format != snapshotFormat:
		return nil, fmt.Errorf("this is no snapshot of quorate's: it says format %q, and snapshots say %q", s.Format, snapshotFormat)
	case s.Version != snapshotVersion:
		return nil, fmt.Errorf("the snapshot has version %d, and this quorate reads version %d: use the quorate that wrote it", s.Version, snapshotVersion)
	}
	sum, err := checksum(s.State)
	if err != nil || sum != s.SHA256 {
		return nil, fmt.Errorf("the snapshot is damaged or was edited: its state has the checksum %.16s…, and it says %.16s…; take another copy", sum, s.SHA256)
	}
	st, err := fsm.DecodeState(s.State)
	if err != nil {
		return nil, fmt.Errorf("the snapshot cannot be read: %w", err)
	}
	if st.Cluster.String() != s.ClusterID || st.Document.Revision != s.Revision {
		return nil, fmt.Errorf("the snapshot is damaged or was edited: it says cluster %s and revision %d, and its state cluster %s and revision %d; take another copy",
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
