package server

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/must"
)

var record = flag.String("record", "",
	"make TestStored archive a witness directory with one cluster in `file`, for a release")

// TestStored opens the witness directories written by earlier releases. Each contains one two-host
// cluster at the format version of that release.
func TestStored(t *testing.T) {
	if *record != "" {
		recordWitnessDir(t, *record)
	}
	files, err := filepath.Glob("../../../tests/compat/testdata/*/witness.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no tests/compat/testdata/*/witness.tar.gz (error %v), want at least one", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(filepath.Dir(file)), func(t *testing.T) { openStored(t, file) })
	}
}

func openStored(t *testing.T, file string) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-C", dir, "-xzf", file).CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", file, err, out)
	}
	disguiseCopy(t, dir)
	stored := must.Get(ReadToken(dir))(t)
	w, stop := serve(t, dir, freePort(t), 9)
	defer stop()
	current := w.Token()
	current.Addr = stored.Addr
	if current != stored {
		t.Errorf("Token() of the restored witness = %s, want the stored %s", current, stored)
	}
	all := w.Clusters()
	if len(all) != 1 || all[0].Name != "shop" || !slices.Equal(all[0].Hosts, []string{"n1", "n2"}) {
		t.Fatalf("Clusters() of the restored witness = %+v, want one cluster shop with hosts n1 and n2", all)
	}
	tn := w.tenants[all[0].ID]
	c := &fakeCluster{t, w.Token(), all[0].ID}
	if id, problem := c.register(witness.RegisterRequest{}, tn.keys...); problem != "" || id != tn.dir.Instance() {
		t.Errorf("registering the stored cluster = instance %s, error %q; want %s and no error",
			id, problem, tn.dir.Instance())
	}
	if _, problem := c.register(witness.RegisterRequest{}, peerlink.NewKey()); problem == "" {
		t.Error("registering the stored cluster's ID with another key succeeded, want an error")
	}
	if r, _ := w.store.load(c.id); r.Term < r.Last.Term || r.Last.Term < 2 || r.Last.Index < 9 {
		t.Errorf("restored record = %+v, want Term >= Last.Term >= 2 and Last.Index >= 9", r)
	}
}

// disguiseCopy makes a copy of the vote database pass for the original file.
func disguiseCopy(t *testing.T, dir string) {
	t.Helper()
	editDatabase(t, dir, func(tx *boltTx) error {
		if votes := tx.Bucket(bucketVotes); votes != nil {
			return votes.Delete(keyFile)
		}
		return nil
	})
}

// recordWitnessDir runs a witness until its cluster has reached the current format version, and
// archives the witness's directory in file.
func recordWitnessDir(t *testing.T, file string) {
	t.Helper()
	dir := t.TempDir()
	w, stop := serve(t, dir, freePort(t), 9)
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	s.await(t, "the witness becomes a voter at the current format version", func() bool {
		all := w.Clusters()
		return len(all) == 1 && all[0].Level == fsm.Level && len(s.hosts[0].raft().VoterLog().Last.Voters) == 3
	})
	s.kill()
	startAll(t, []*pair{s}) // the witness saves the host names at the second registration
	s.await(t, "the witness saves the host names", func() bool {
		text, err := os.ReadFile(filepath.Join(w.clusterDir(w.Clusters()[0].ID), fileTenantMeta))
		return err == nil && strings.Contains(string(text), "n2")
	})
	stop()
	s.kill()
	if out, err := exec.Command("tar", "-C", dir, "--exclude=control", "-czf", file, ".").CombinedOutput(); err != nil {
		t.Fatalf("tar failed: %v\n%s", err, out)
	}
}
