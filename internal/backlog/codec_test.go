//lint:file-ignore SA1019 The envelope uses the deprecated field Leader.

package backlog

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/tests/testutil/must"
)

var sampleReply = Reply{
	Status:   Status{Complete: true},
	Snapshot: Snapshot{Position: at(2, 12), Sealed: []byte("state")},
	Entries:  run(at(2, 12), 2, 3),
}

func encode(t testing.TB, r Reply) []byte {
	var b bytes.Buffer
	must.Do(t, r.Encode(&b))
	return b.Bytes()
}

func sampleRequest() *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		Leader: []byte("10.0.0.1:7950"), PrevLogEntry: 12, PrevLogTerm: 2,
		Entries: []*raft.Log{{Term: 2, Index: 13}, {Term: 3, Index: 14}},
	}
}

// TestFormat pins the bytes that other versions send and store.
func TestFormat(t *testing.T) {
	const entry13 = "0000000000000002" + "000000000000000d" + "0000000000000002" + "0000000102"
	const entry14 = "0000000000000003" + "000000000000000e" + "0000000000000002" + "0000000103"
	var response raft.AppendEntriesResponse
	Status{WantsSnapshot: true}.SetIn(&response)
	for name, tt := range map[string]struct {
		got  []byte
		want string
	}{
		"entry":  {sampleReply.Entries[0].AppendTo(nil), entry13},
		"status": {response.Addr, "00514231" + "02"},
		"envelope": {Envelope{Floor: 9, Entries: sampleReply.Entries}.AttachTo(sampleRequest()).Leader,
			"00514231" + "0000000000000009" + "0000000102" + "0000000103"},
		"reply": {encode(t, sampleReply), "00514231" + "01" + "0000000000000002" + "000000000000000c" +
			"00000005" + "7374617465" + "0000000000000002" + entry13 + entry14},
	} {
		if got := hex.EncodeToString(tt.got); got != tt.want {
			t.Errorf("the encoded %s = %s, want %s", name, got, tt.want)
		}
	}
}

func TestEnvelopeOf(t *testing.T) {
	sent := Envelope{Floor: 9, Entries: sampleReply.Entries}
	a := sent.AttachTo(sampleRequest())
	if got, ok := EnvelopeOf(a); !ok || !cmp.Equal(sent, got) {
		t.Errorf("EnvelopeOf() = %+v, %t; want %+v, true", got, ok, sent)
	}
	want := Envelope{Entries: UnsealedEntries(a)}
	for _, field := range [][]byte{nil, sampleRequest().Leader, a.Leader[:len(a.Leader)-1]} {
		a.Leader = field
		if got, ok := EnvelopeOf(a); ok || !cmp.Equal(want, got) {
			t.Errorf("EnvelopeOf() with the field Leader %q = %+v, %t; want only unsealed entries, and false",
				field, got, ok)
		}
	}
}

func TestStatusOfEarlierWitness(t *testing.T) {
	for _, addr := range []string{"", "10.0.0.3:7950", magic} {
		if got := StatusOf(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{Addr: []byte(addr)}}); got != (Status{}) {
			t.Errorf("StatusOf() with the address %q = %+v, want zero", addr, got)
		}
	}
}

func TestReadReply(t *testing.T) {
	valid := encode(t, sampleReply)
	if diff := cmp.Diff(sampleReply, must.Get(ReadReply(bytes.NewReader(valid)))(t)); diff != "" {
		t.Errorf("ReadReply() differs from what was encoded (-want +got):\n%s", diff)
	}
	for n := range valid {
		if _, err := ReadReply(bytes.NewReader(valid[:n])); err == nil {
			t.Errorf("ReadReply() of the first %d of %d bytes succeeded, want an error", n, len(valid))
		}
	}
	tooMany := run(at(1, 1), slices.Repeat([]uint64{1}, MaxSize/entryOverhead)...)
	for name, tt := range map[string]struct {
		reply Reply
		want  string
	}{
		"gap":                    {Reply{Entries: slices.Concat(run(at(2, 12), 2), run(at(2, 14), 2))}, "does not follow"},
		"entries of two logs":    {Reply{Entries: slices.Concat(run(at(2, 12), 2), run(at(3, 13), 3))}, "does not follow"},
		"gap after the snapshot": {Reply{Snapshot: sampleReply.Snapshot, Entries: run(at(2, 13), 2)}, "does not follow"},
		"index zero":             {Reply{Entries: []Entry{{}}}, "does not follow"},
		"too many entries":       {Reply{Entries: tooMany}, "exceed the limit"},
		"large snapshot":         {Reply{Snapshot: Snapshot{Sealed: make([]byte, MaxSnapshotSize+1)}}, "the maximum is"},
	} {
		if _, err := ReadReply(bytes.NewReader(encode(t, tt.reply))); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: ReadReply() = %v, want an error with %q", name, err, tt.want)
		}
	}
}

// FuzzReadReply checks that an accepted reply is within the limits, and survives another round trip.
func FuzzReadReply(f *testing.F) {
	f.Add(encode(f, sampleReply))
	f.Add(encode(f, Reply{}))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := ReadReply(bytes.NewReader(b))
		if err != nil {
			return
		}
		if size := (Backlog{Entries: r.Entries}).Size(); size > MaxSize || len(r.Snapshot.Sealed) > MaxSnapshotSize {
			t.Fatalf("ReadReply() accepted %d bytes of entries and a snapshot of %d, want an error",
				size, len(r.Snapshot.Sealed))
		}
		if again, err := ReadReply(bytes.NewReader(encode(t, r))); err != nil || !cmp.Equal(r, again) {
			t.Fatalf("ReadReply() of the re-encoded reply = %+v, %v; want %+v", again, err, r)
		}
	})
}

// FuzzEnvelopeOf checks that an envelope cannot change the number or the positions of the entries.
func FuzzEnvelopeOf(f *testing.F) {
	f.Add(Envelope{Floor: 9, Entries: sampleReply.Entries}.AttachTo(sampleRequest()).Leader)
	f.Fuzz(func(t *testing.T, b []byte) {
		a := sampleRequest()
		a.Leader = b
		e, _ := EnvelopeOf(a)
		if len(e.Entries) != 2 || e.Entries[0].Prev() != at(2, 12) || e.Entries[1].Position != at(3, 14) {
			t.Fatalf("EnvelopeOf() has the entries %+v, want those of the request", e.Entries)
		}
	})
}

// FuzzDecodeEntry checks that an accepted entry has only one encoding.
func FuzzDecodeEntry(f *testing.F) {
	f.Add(sampleReply.Entries[0].AppendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := DecodeEntry(b); err == nil && !bytes.HasPrefix(b, e.AppendTo(nil)) {
			t.Fatalf("DecodeEntry(%x) = %+v, which is encoded as %x", b, e, e.AppendTo(nil))
		}
	})
}
