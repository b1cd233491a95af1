package server

import (
	"bytes"
	"encoding/json"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/internal/witness/raftvoter"
	"github.com/quorate/quorate/tests/testutil/must"
)

// sampleRecordText is the stored form of sampleRecord for the cluster ID {1}.
const sampleRecordText = `{"Term":17,"Vote":"10.0.0.1:7950","Last":{"Term":16,"Index":230},"Checksum":2236488132}`

var sampleRecord = raftvoter.Record{Term: 17, Vote: "10.0.0.1:7950", Last: raftvoter.Position{Term: 16, Index: 230}}

func TestFlippedBitInRecord(t *testing.T) {
	for bit := range 8 * len(sampleRecordText) {
		text := []byte(sampleRecordText)
		text[bit/8] ^= 1 << (bit % 8)
		if got, err := decodeRecord(fsm.ClusterID{1}, text); err == nil && got.Record != sampleRecord {
			t.Errorf("decodeRecord(%q) = %+v, want an error or %+v", text, got.Record, sampleRecord)
		}
	}
	if _, err := decodeRecord(fsm.ClusterID{3}, []byte(sampleRecordText)); err == nil {
		t.Error("decodeRecord() accepted the record of another cluster, want an error")
	}
}

// A record without a checksum gets one, and remains readable for a version without checksums.
func TestRecordAfterDowngrade(t *testing.T) {
	dir := t.TempDir()
	id := fsm.ClusterID{1}
	store := openTestStore(t, dir)
	plain := must.Get(json.Marshal(sampleRecord))(t)
	must.Do(t, store.write(func(votes *bbolt.Bucket) error { return votes.Put(id[:], plain) }))
	must.Do(t, store.close())
	store = openTestStore(t, dir)
	defer store.close()
	must.Do(t, store.db.View(func(tx *boltTx) error {
		text := tx.Bucket(bucketVotes).Get(id[:])
		var old raftvoter.Record
		err := json.Unmarshal(text, &old)
		if string(text) != sampleRecordText || old != sampleRecord {
			t.Errorf("stored record = %s, which decodes as %+v; want %s", text, old, sampleRecordText)
		}
		return err
	}))
}

// A corrupt record gives the witness a new identity in that cluster only, whether the witness finds
// the record at startup or when a host connects.
func TestCorruptRecordAffectsOneCluster(t *testing.T) {
	for _, restart := range []bool{true, false} {
		dir, at, key := t.TempDir(), freePort(t), peerlink.NewKey()
		w, stopWitness := serve(t, dir, at, 9)
		register := func(id fsm.ClusterID) fsm.InstanceID {
			instance, problem := (&fakeCluster{t, w.Token(), id}).register(witness.RegisterRequest{}, key)
			if problem != "" {
				t.Fatalf("restart = %v: registering cluster %s failed: %s", restart, id.Short(), problem)
			}
			return instance
		}
		damaged, intact := fsm.ClusterID{1}, fsm.ClusterID{2}
		before := map[fsm.ClusterID]fsm.InstanceID{damaged: register(damaged), intact: register(intact)}
		must.Do(t, w.store.write(func(votes *bbolt.Bucket) error {
			return votes.Put(damaged[:], bytes.Replace(votes.Get(damaged[:]), []byte(":0"), []byte(":1"), 1))
		}))
		if restart {
			stopWitness()
			w, stopWitness = serve(t, dir, at, 9)
		} else {
			w.tenants[damaged].storedPosition(w.store, damaged)
			<-w.tenants[damaged].done
		}
		for id, old := range before {
			if got, want := register(id) != old, id == damaged; got != want {
				t.Errorf("restart = %v: new identity in cluster %s = %v, want %v", restart, id.Short(), got, want)
			}
		}
		stopWitness()
	}
}
