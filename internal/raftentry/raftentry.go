// Package raftentry has the positions and the checksums of Raft log entries, and recognises the request
// that carries none.
//
// The checksum is in raft.Log.Extensions. A version without checksums stores, replicates and deletes
// that field together with the entry, so a checksum never becomes stale. The entries that such a
// version creates have none.
package raftentry

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// ErrMismatch means that an entry does not match its checksum.
var ErrMismatch = errors.New("checksum mismatch")

// Checksum returns the CRC-32 of the fields of e that affect Raft or the replicated state.
func Checksum(e *raft.Log) []byte {
	header := binary.BigEndian.AppendUint64(nil, e.Index)
	header = binary.BigEndian.AppendUint64(header, e.Term)
	header = append(header, byte(e.Type))
	sum := crc32.Update(crc32.ChecksumIEEE(header), crc32.IEEETable, e.Data)
	return binary.BigEndian.AppendUint32(nil, sum)
}

// Verify returns an error unless e has the given index and matches its checksum, if any.
//
//quorate:rule verify-log-entries
func Verify(index uint64, e *raft.Log) error {
	if e.Index != index {
		return fmt.Errorf("the entry contains the index %d", e.Index)
	}
	if len(e.Extensions) > 0 && !bytes.Equal(e.Extensions, Checksum(e)) {
		return ErrMismatch
	}
	return nil
}

// VerifyReceived is like Verify for an entry that a leader has sent. A leader whose version does not
// verify checksums replicates corrupt entries.
func VerifyReceived(e *raft.Log) error {
	if err := Verify(e.Index, e); err != nil {
		return fmt.Errorf("the leader's log entry %d is corrupt: %w; replace the leader "+
			"(docs/nodes.md#replace-a-node)", e.Index, err)
	}
	return nil
}
