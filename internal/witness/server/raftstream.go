package server

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/internal/protocol"
)

const (
	// maxRaftRequestSize is the maximum size of a request, in bytes. A leader sends up to a megabyte
	// of entries, or a single larger entry. A leader of release 1c6c6ae sends the next 64 entries
	// regardless of their size.
	maxRaftRequestSize = 32 << 20
	// maxBacklogRequestSize leaves room for the header of the largest sealed snapshot.
	maxBacklogRequestSize = backlog.MaxSnapshotSize + 4<<10
	// maxRaftEntries is the maximum number of entries in one request. hashicorp/raft sends at most 64.
	maxRaftEntries = 1024
)

// A raftStream is the follower's end of a hashicorp/raft network transport connection. It limits
// the memory that a request can consume.
type raftStream struct {
	limit *io.LimitedReader // limits the remaining bytes of the current request
	in    *bufio.Reader
	out   *bufio.Writer
	dec   *codec.Decoder
	enc   *codec.Encoder
}

// newRaftStream returns a raftStream that reads requests from conn and writes responses to it.
func newRaftStream(conn io.ReadWriter) *raftStream {
	limit := &io.LimitedReader{R: conn}
	// Small buffers, because most connections sit idle in a pool.
	in := bufio.NewReaderSize(limit, 1<<10)
	out := bufio.NewWriterSize(conn, 1<<9)
	handle := new(codec.MsgpackHandle)
	// Use large chunks: the msgpack decoder grows its buffer in steps of this size, and copies an
	// entry's data again at each step.
	handle.MaxInitLen = 1 << 20
	return &raftStream{limit, in, out, codec.NewDecoder(in, handle), codec.NewEncoder(out, handle)}
}

// NextIsBacklog waits for the next request, and reports whether it is one of package backlog.
func (s *raftStream) NextIsBacklog() bool {
	s.limit.N = maxRaftRequestSize
	kind, err := s.in.Peek(1) // Next fails too
	return err == nil && (kind[0] == backlog.KindFetch || kind[0] == backlog.KindSnapshot)
}

// Next blocks until it has read the next request, and the snapshot data that follows an
// InstallSnapshotRequest.
func (s *raftStream) Next() (request any, snapshot []byte, err error) {
	s.limit.N = maxRaftRequestSize
	kind, err := s.in.ReadByte()
	if err != nil {
		return nil, nil, err
	}
	switch kind {
	case 0:
		request, err = s.readAppendEntries()
		return request, nil, err
	case 1:
		request = new(raft.RequestVoteRequest)
	case 2:
		request = new(raft.InstallSnapshotRequest)
	case 3:
		request = new(raft.TimeoutNowRequest)
	case 4:
		request = new(raft.RequestPreVoteRequest)
	case backlog.KindFetch:
		request = new(backlog.FetchRequest)
		s.limit.N = maxBacklogRequestSize
	case backlog.KindSnapshot:
		request = new(backlog.SnapshotRequest)
		s.limit.N = maxBacklogRequestSize
	default:
		return nil, nil, fmt.Errorf("unknown request type %d", kind)
	}
	err = s.dec.Decode(request)
	if i, ok := request.(*raft.InstallSnapshotRequest); ok && err == nil {
		if i.Size < 0 || i.Size > protocol.MaxSnapshotSize {
			return nil, nil, fmt.Errorf("the snapshot has %d bytes, the maximum is %d", i.Size, protocol.MaxSnapshotSize)
		}
		s.limit.N = i.Size
		snapshot, err = io.ReadAll(io.LimitReader(s.in, i.Size))
	}
	return request, snapshot, err
}

// readAppendEntries decodes a raft.AppendEntriesRequest. It counts the entries before decoding
// them, because an empty entry takes one byte on the wire but about a hundred in memory.
func (s *raftStream) readAppendEntries() (*raft.AppendEntriesRequest, error) {
	var a struct {
		raft.AppendEntriesRequest
		Entries codec.Raw // shadows the embedded field to defer decoding
	}
	if err := s.dec.Decode(&a); err != nil {
		if s.limit.N <= 0 {
			err = fmt.Errorf("more than %d MB of entries in one request: install the same version of quorate on the hosts",
				maxRaftRequestSize>>20)
		}
		return nil, err
	}
	out := &a.AppendEntriesRequest
	if len(a.Entries) == 0 {
		return out, nil
	}
	var count []struct{}
	if err := codec.NewDecoderBytes(a.Entries, &codec.MsgpackHandle{}).Decode(&count); err != nil ||
		len(count) > maxRaftEntries {
		return nil, errors.Join(fmt.Errorf("%d entries in one request, the maximum is %d", len(count), maxRaftEntries), err)
	}
	return out, codec.NewDecoderBytes(a.Entries, &codec.MsgpackHandle{}).Decode(&out.Entries)
}

// Respond sends the reply to the last request: the text of rpcErr, if any, followed by the
// response.
func (s *raftStream) Respond(response any, rpcErr error) error {
	text := ""
	if rpcErr != nil {
		text = rpcErr.Error()
	}
	return errors.Join(s.enc.Encode(text), s.enc.Encode(response), s.out.Flush())
}
