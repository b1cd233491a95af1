package backlogclient

import (
	"bytes"
	"compress/flate"
	"encoding/hex"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/backlog"
	"github.com/quorate/quorate/tests/testutil/must"
)

func testKey(n byte) []byte { return bytes.Repeat([]byte{n}, 32) }

func testSealer(t testing.TB, cluster byte, keys ...[]byte) sealer {
	return must.Get(newSealer(fsm.ClusterID{cluster}, keys))(t)
}

var (
	sampleLog      = &raft.Log{Index: 7, Term: 3, Type: raft.LogConfiguration, Data: []byte("password")}
	sampleEntry    = backlog.Entry{Position: position{Term: 3, Index: 7}, PrevTerm: 2}
	sampleSnapshot = plainSnapshot{
		position: position{Term: 2, Index: 6}, configurationIndex: 4, configuration: []byte("servers"), state: []byte("{}"),
	}
)

// TestStoredSeals opens what a witness may have stored at format level 11.
func TestStoredSeals(t *testing.T) {
	const (
		storedEntry    = "b9984622e36e9eceddba0c97c34c5301499758d1a65f5aeaeb7cd21559d894f71bea0d630e"
		storedSnapshot = "b3391bae086d8f8696d339541b4596d9e97ac48b2764087a280334f231ed" +
			"60fc71b79b3db0f7cf0e2ffd8acaacb4a44290e332a8c0e2be5af403fe"
	)
	s := testSealer(t, 99, testKey(2), testKey(1)) // sealed before a key rotation
	e := sampleEntry
	e.Sealed = must.Get(hex.DecodeString(storedEntry))(t)
	if diff := cmp.Diff(sampleLog, must.Get(s.openEntry(e))(t)); diff != "" {
		t.Errorf("openEntry() differs (-want +got):\n%s", diff)
	}
	sealed := backlog.Snapshot{Position: sampleSnapshot.position, Sealed: must.Get(hex.DecodeString(storedSnapshot))(t)}
	got := must.Get(s.openSnapshot(sealed))(t)
	if diff := cmp.Diff(&sampleSnapshot, got, cmp.AllowUnexported(plainSnapshot{})); diff != "" {
		t.Errorf("openSnapshot() differs (-want +got):\n%s", diff)
	}
}

// TestSealCoversContext checks that a seal hides the data, and is valid only for its place in its cluster.
func TestSealCoversContext(t *testing.T) {
	s := testSealer(t, 99, testKey(1))
	e := sampleEntry
	e.Sealed = s.sealEntry(e, sampleLog)
	if bytes.Contains(e.Sealed, sampleLog.Data) {
		t.Errorf("the sealed entry %q contains its data, want it encrypted", e.Sealed)
	}
	snapshot := must.Get(s.sealSnapshot(sampleSnapshot))(t)
	openEntry := func(s sealer, change func(*backlog.Entry)) error {
		changed := e
		change(&changed)
		_, err := s.openEntry(changed)
		return err
	}
	openSnapshot := func(p position, sealed []byte) error {
		_, err := s.openSnapshot(backlog.Snapshot{Position: p, Sealed: sealed})
		return err
	}
	for name, err := range map[string]error{
		"another cluster":          openEntry(testSealer(t, 98, testKey(1)), func(*backlog.Entry) {}),
		"another key":              openEntry(testSealer(t, 99, testKey(2)), func(*backlog.Entry) {}),
		"another index":            openEntry(s, func(e *backlog.Entry) { e.Index++ }),
		"another term":             openEntry(s, func(e *backlog.Entry) { e.Term++ }),
		"another previous term":    openEntry(s, func(e *backlog.Entry) { e.PrevTerm++ }),
		"no data":                  openEntry(s, func(e *backlog.Entry) { e.Sealed = nil }),
		"an entry as a snapshot":   openSnapshot(e.Position, e.Sealed),
		"another snapshot's index": openSnapshot(position{Term: 2, Index: 7}, snapshot.Sealed),
		"another snapshot's term":  openSnapshot(position{Term: 3, Index: 6}, snapshot.Sealed),
	} {
		if err == nil {
			t.Errorf("opening a seal with %s succeeded, want an error", name)
		}
	}
}

// FuzzOpenSnapshot gives any content a valid seal. An accepted snapshot must have exactly that content.
func FuzzOpenSnapshot(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x07servers{}"))
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x04\xff\xff\xff\xff"))
	s := testSealer(f, 99, testKey(1))
	f.Fuzz(func(t *testing.T, plain []byte) {
		var compressed bytes.Buffer
		w := must.Get(flate.NewWriter(&compressed, flate.NoCompression))(t)
		must.Get(w.Write(plain))(t)
		must.Do(t, w.Close())
		at := sampleSnapshot.position
		sealed := s.ciphers[0].Seal(nil, nil, compressed.Bytes(), s.snapshotContext(at))
		got, err := s.openSnapshot(backlog.Snapshot{Position: at, Sealed: sealed})
		if err == nil && string(got.configuration)+string(got.state) != string(plain[snapshotHeaderSize:]) {
			t.Fatalf("openSnapshot() of %q = %+v, want all bytes after the header", plain, got)
		}
	})
}
