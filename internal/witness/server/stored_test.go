package server

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/must"
)

var record = flag.String("record", "",
	"have TestStored write the directory of a witness with a cluster in it into `file`, for a release")

// TestStored opens the witness directories written by earlier releases. Each contains one two-host
// cluster at the format version of that release.
func TestStored(t *testing.T) {
	if *record != "" {
		keep(t, *record)
	}
	files, err := filepath.Glob("../../../tests/compat/testdata/*/witness.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("no directories: %v", err)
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
	writtenAt(t, dir, time.Now()) // as if it was not a copy
	was := must.Get(ReadToken(dir))(t)
	w, end := serve(t, dir, freePort(t), 9)
	defer end()
	now := w.Token()
	if now.Addr = was.Addr; now != was {
		t.Errorf("the witness is %s, and was %s", now, was)
	}
	all := w.Clusters()
	if len(all) != 1 || all[0].Name != "shop" || !slices.Equal(all[0].Hosts, []string{"n1", "n2"}) {
		t.Fatalf("it serves %+v", all)
	}
	site := w.tenants[all[0].ID]
	c := &fakeCluster{t, w.Token(), all[0].ID}
	if id, problem := c.says(witness.RegisterRequest{}, site.keys...); problem != "" || id != site.dir.Instance() {
		t.Errorf("the cluster is met as %s: %s", id, problem)
	}
	if _, problem := c.says(witness.RegisterRequest{}, peerlink.NewKey()); problem == "" {
		t.Error("a cluster with another key is taken for it")
	}
	if r, _ := w.store.load(c.id); r.Term < r.Last.Term || r.Last.Term < 2 || r.Last.Index < 9 {
		t.Errorf("of its votes it remembers %+v", r)
	}
}

// keep has a witness serve a cluster until that goes by this version's level, and packs its
// directory.
func keep(t *testing.T, file string) {
	t.Helper()
	dir := t.TempDir()
	w, end := serve(t, dir, freePort(t), 9)
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	s.await(t, "the witness to vote", func() bool {
		all := w.Clusters()
		return len(all) == 1 && all[0].Level == fsm.Level && len(s.hosts[0].raft().VoterLog().Last.Voters) == 3
	})
	s.kill()
	startAll(t, []*pair{s}) // from its second introduction on the witness's disk has the names of the hosts
	s.await(t, "the witness to write down who they are", func() bool {
		text, err := os.ReadFile(filepath.Join(w.clusterDir(w.Clusters()[0].ID), fileTenantMeta))
		return err == nil && strings.Contains(string(text), "n2")
	})
	end()
	s.kill()
	if out, err := exec.Command("tar", "-C", dir, "--exclude=control", "-czf", file, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
