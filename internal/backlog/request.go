package backlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// A host sends these requests on a Raft connection, encoded like Raft's own: a type byte, followed
// by the request in MessagePack. The witness sends a Reply and serves nothing else on that
// connection.
const (
	KindFetch    = 0x51 // a FetchRequest
	KindSnapshot = 0x52 // a SnapshotRequest
)

// A FetchRequest asks for the backlog, on behalf of a host that would send the given vote request.
type FetchRequest struct{ raft.RequestVoteRequest }

// A SnapshotRequest gives the witness a snapshot that it has asked for.
type SnapshotRequest struct {
	raft.RPCHeader
	Snapshot Snapshot
}

// GetRPCHeader implements raft.WithRPCHeader.
func (r *SnapshotRequest) GetRPCHeader() raft.RPCHeader { return r.RPCHeader }

// A Reply is the witness's response to a FetchRequest or SnapshotRequest. It has a snapshot or entries
// only if the host needs them for the witness's vote.
type Reply struct {
	Status   Status
	Snapshot Snapshot
	Entries  []Entry
}

// Encode writes the reply to w.
func (r Reply) Encode(w io.Writer) error {
	head := appendPosition(append([]byte(magic), r.Status.flags()), r.Snapshot.Position)
	head = binary.BigEndian.AppendUint32(head, uint32(len(r.Snapshot.Sealed)))
	tail := binary.BigEndian.AppendUint64(nil, uint64(len(r.Entries)))
	for _, e := range r.Entries {
		tail = e.AppendTo(tail)
	}
	for _, part := range [][]byte{head, r.Snapshot.Sealed, tail} { // the snapshot is too large to copy
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// ReadReply reads a reply that may have any content. It enforces the limits on sizes, and that each entry
// follows the previous one or the snapshot. It does not verify the seals.
func ReadReply(in io.Reader) (Reply, error) {
	d := decoder{in: in}
	head := d.read(len(magic) + 1)
	if d.err == nil && string(head[:len(magic)]) != magic {
		return Reply{}, errors.New("the reply is in an unknown format")
	}
	r := Reply{Status: statusFromFlags(head[len(magic)])}
	r.Snapshot = Snapshot{Position: d.position(), Sealed: d.bytes(MaxSnapshotSize)}
	prev := r.Snapshot.Position
	size := 0
	for n := d.uint64(); n > 0 && d.err == nil; n-- {
		e := d.entry()
		size += e.size()
		switch {
		case d.err != nil:
		case size > MaxSize:
			return Reply{}, fmt.Errorf("the entries exceed the limit of %d bytes", MaxSize)
		case e.Index == 0 || prev.Index != 0 && e.Prev() != prev:
			return Reply{}, fmt.Errorf("entry %d does not follow entry %d of term %d", e.Index, prev.Index, prev.Term)
		}
		r.Entries = append(r.Entries, e)
		prev = e.Position
	}
	if d.err != nil {
		return Reply{}, d.err
	}
	return r, nil
}
