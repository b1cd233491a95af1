package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness/raftvoter"
)

// A storedRecord is a cluster's value in the vote database, encoded as JSON.
type storedRecord struct {
	raftvoter.Record
	// A version without checksums ignores this field, and drops it when it rewrites the record.
	Checksum *uint32
}

// recordChecksum includes the cluster ID, so that a corrupt key cannot give a cluster the record of
// another one.
func recordChecksum(cluster fsm.ClusterID, r raftvoter.Record) uint32 {
	return crc32.ChecksumIEEE(fmt.Appendf(nil, "%x %d %d %d %x", cluster[:], r.Term, r.Last.Term, r.Last.Index,
		[]rune(r.Vote))) // like JSON, the conversion replaces invalid UTF-8
}

// putRecord stores a cluster's record with its checksum.
func putRecord(votes *bbolt.Bucket, cluster fsm.ClusterID, r raftvoter.Record) error {
	text, err := json.Marshal(storedRecord{Record: r, Checksum: new(recordChecksum(cluster, r))})
	if err != nil {
		return err
	}
	return votes.Put(cluster[:], text)
}

// decodeRecord decodes a cluster's record, and verifies its checksum if it has one.
func decodeRecord(cluster fsm.ClusterID, text []byte) (storedRecord, error) {
	var r storedRecord
	if err := json.Unmarshal(text, &r); err != nil {
		return storedRecord{}, err
	}
	if r.Checksum != nil && *r.Checksum != recordChecksum(cluster, r.Record) {
		return storedRecord{}, errors.New("checksum mismatch")
	}
	return r, nil
}

// addChecksums rewrites the records that have no checksum. It skips corrupt records, which
// voteStore.load reports for their own cluster.
func addChecksums(votes *bbolt.Bucket) error {
	unprotected := map[fsm.ClusterID]raftvoter.Record{}
	err := votes.ForEach(func(key, text []byte) error {
		if len(key) != len(fsm.ClusterID{}) {
			return nil
		}
		cluster := fsm.ClusterID(key)
		if r, err := decodeRecord(cluster, text); err == nil && r.Checksum == nil {
			unprotected[cluster] = r.Record
		}
		return nil
	})
	for cluster, r := range unprotected {
		err = errors.Join(err, putRecord(votes, cluster, r))
	}
	return err
}
