// Package raftwire has the requests of Raft as hashicorp/raft's network transport sends them, and bounds what they take.
package raftwire

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

const (
	// MostSnapshot bounds a snapshot, in bytes. It may have the 32 largest documents in its history.
	MaxSnapshotSize = 64 << 20
	// MostRequest bounds a request. A leader sends a megabyte of entries, or a single larger one. One of version 1c6c6ae sends the next 64.
	MaxRequestSize = 32 << 20
	// mostEntries bounds the entries in one request. The library sends 64.
	maxEntries = 1024
)

// A Stream is the follower's side of a connection of the library's network transport.
type Stream struct {
	limit *io.LimitedReader // of what may come until the request has ended
	in    *bufio.Reader
	out   *bufio.Writer
	dec   *codec.Decoder
	enc   *codec.Encoder
}

// New returns the stream of a connection.
func New(conn io.ReadWriter) *Stream {
	limit := &io.LimitedReader{R: conn}
	in, out := bufio.NewReaderSize(limit, 1<<10), bufio.NewWriterSize(conn, 1<<9) // most connections are only kept ready
	handle := new(codec.MsgpackHandle)
	handle.MaxInitLen = 1 << 20 // the library copies the data of an entry anew each time that so many bytes of it have come
	return &Stream{limit, in, out, codec.NewDecoder(in, handle), codec.NewEncoder(out, handle)}
}

// Next waits for a request, and for the snapshot that may follow it.
func (s *Stream) Next() (request any, snapshot []byte, err error) {
	s.limit.N = MaxRequestSize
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
	default:
		return nil, nil, fmt.Errorf("a request of kind %d", kind)
	}
	err = s.dec.Decode(request)
	if i, ok := request.(*raft.InstallSnapshotRequest); ok && err == nil {
		if i.Size < 0 || i.Size > MaxSnapshotSize {
			return nil, nil, fmt.Errorf("a snapshot of %d bytes, and %d are allowed", i.Size, MaxSnapshotSize)
		}
		s.limit.N = i.Size
		snapshot, err = io.ReadAll(io.LimitReader(s.in, i.Size))
	}
	return request, snapshot, err
}

// entries reads a raft.AppendEntriesRequest. It first counts the entries: an empty one takes a byte in the request, and a hundred in memory.
func (s *Stream) readAppendEntries() (*raft.AppendEntriesRequest, error) {
	var a struct {
		raft.AppendEntriesRequest
		Entries codec.Raw // in place of those of the request
	}
	if err := s.dec.Decode(&a); err != nil {
		if s.limit.N <= 0 {
			err = fmt.Errorf("entries of more than %d MB at once: install the same version of quorate on the hosts", MaxRequestSize>>20)
		}
		return nil, err
	}
	out := &a.AppendEntriesRequest
	if len(a.Entries) == 0 {
		return out, nil
	}
	var count []struct{}
	if err := codec.NewDecoderBytes(a.Entries, &codec.MsgpackHandle{}).Decode(&count); err != nil || len(count) > maxEntries {
		return nil, errors.Join(fmt.Errorf("%d entries at once, and %d are allowed", len(count), maxEntries), err)
	}
	return out, codec.NewDecoderBytes(a.Entries, &codec.MsgpackHandle{}).Decode(&out.Entries)
}

// Answer sends the answer to the last request: an error as text, and the response.
func (s *Stream) Respond(response any, rpcErr error) error {
	text := ""
	if rpcErr != nil {
		text = rpcErr.Error()
	}
	return errors.Join(s.enc.Encode(text), s.enc.Encode(response), s.out.Flush())
}
