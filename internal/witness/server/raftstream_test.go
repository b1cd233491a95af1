package server

import (
	"bytes"
	"io"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A fakeRaftConn combines the two directions of a fake connection.
type fakeRaftConn struct {
	io.Reader
	io.Writer
}

func encodeRaftRequest(t testing.TB, kind byte, body any) []byte {
	t.Helper()
	b := bytes.NewBuffer([]byte{kind})
	handle := new(codec.MsgpackHandle)
	handle.TimeNotBuiltin = true
	must.Do(t, codec.NewEncoder(b, handle).Encode(body))
	return b.Bytes()
}

var testRaftHeader = raft.RPCHeader{ProtocolVersion: 3, ID: []byte("id"), Addr: []byte("10.0.0.1:7950")}

// TestRaftStreamRequests decodes each kind of request as hashicorp/raft's transport encodes it.
func TestRaftStreamRequests(t *testing.T) {
	entry := &raft.Log{Index: 4, Term: 2, Type: raft.LogCommand, Data: []byte("x"), AppendedAt: time.Unix(7, 0).UTC()}
	all := []struct {
		kind byte
		body any
	}{
		{0, &raft.AppendEntriesRequest{
			RPCHeader:         testRaftHeader,
			Term:              2,
			PrevLogEntry:      3,
			PrevLogTerm:       1,
			Entries:           []*raft.Log{entry},
			LeaderCommitIndex: 3,
		}},
		{0, &raft.AppendEntriesRequest{RPCHeader: testRaftHeader, Term: 2}},
		{1, &raft.RequestVoteRequest{
			RPCHeader:          testRaftHeader,
			Term:               2,
			LastLogIndex:       4,
			LastLogTerm:        1,
			LeadershipTransfer: true,
		}},
		{2, &raft.InstallSnapshotRequest{RPCHeader: testRaftHeader, Term: 2, LastLogIndex: 9, Size: 5}},
		{4, &raft.RequestPreVoteRequest{RPCHeader: testRaftHeader, Term: 2}},
		{3, &raft.TimeoutNowRequest{RPCHeader: testRaftHeader}},
	}
	var sent bytes.Buffer
	for _, r := range all {
		sent.Write(encodeRaftRequest(t, r.kind, r.body))
		if r.kind == 2 {
			sent.WriteString("state")
		}
	}
	s := newRaftStream(fakeRaftConn{&sent, io.Discard})
	for _, r := range all {
		got, snapshot, err := s.Next()
		if a, ok := got.(*raft.AppendEntriesRequest); ok && len(a.Entries) == 1 {
			a.Entries[0].AppendedAt = a.Entries[0].AppendedAt.UTC()
		}
		if err != nil || !reflect.DeepEqual(got, r.body) || (string(snapshot) == "state") != (r.kind == 2) {
			t.Errorf("Next() = %+v, snapshot %q, %v; want %+v, with snapshot data only for InstallSnapshot",
				got, snapshot, err, r.body)
		}
	}
}

// TestRaftStreamSizeLimits checks that oversized and malformed requests are rejected with bounded
// memory.
func TestRaftStreamSizeLimits(t *testing.T) {
	tier.Long(t)
	many := append([]byte{0, 0x81, 0xa7}, "Entries\xdd\x00\xff\xff\xff"...)
	for what, sent := range map[string][]byte{
		"16 million empty entries": append(many, bytes.Repeat([]byte{0x80}, 0xffffff)...),
		"oversized snapshot":       encodeRaftRequest(t, 2, &raft.InstallSnapshotRequest{Size: protocol.MaxSnapshotSize + 1}),
		"oversized entry": encodeRaftRequest(t, 0, &raft.AppendEntriesRequest{
			Entries: []*raft.Log{{Data: make([]byte, maxRaftRequestSize)}},
		}),
		"negative snapshot size": encodeRaftRequest(t, 2, &raft.InstallSnapshotRequest{Size: -1}),
		"HTTP request":           []byte("GET / HTTP/1.1"),
		"deeply nested arrays":   append([]byte{0}, bytes.Repeat([]byte{0x91}, 1<<20)...),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if r, _, err := newRaftStream(fakeRaftConn{bytes.NewReader(sent), io.Discard}).Next(); err == nil {
			t.Errorf("Next(%s) = %.100v, want an error", what, r)
		}
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; took > 768<<20 {
			t.Errorf("Next(%s) allocated %d MB, want at most 768", what, took>>20)
		}
	}
}

func FuzzRaftStream(f *testing.F) {
	f.Add(encodeRaftRequest(f, 0, &raft.AppendEntriesRequest{RPCHeader: testRaftHeader, Entries: []*raft.Log{{Index: 1}}}))
	f.Add([]byte(strings.Repeat("\x00", 9)))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := newRaftStream(fakeRaftConn{bytes.NewReader(b), io.Discard})
		for {
			if _, _, err := s.Next(); err != nil {
				return
			}
		}
	})
}
