package drift

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// version returns one of several different configurations. Version 0 is empty.
func version(t *testing.T, n int) fsm.Document {
	t.Helper()
	if n == 0 {
		return fsm.Document{}
	}
	text := fmt.Sprintf("vips: {web: {addresses: [10.0.0.%d/24], checks: [proxy]}, db: {addresses: [10.0.1.1/24]}}\n"+
		"checks: {proxy: {tcp: '127.0.0.1:80'}}", n)
	return must.Get(config.ParseDocument("quorate.yaml", []byte(text)))(t)
}

// cluster returns the state of a cluster that has applied the given versions in order. A negative
// version is a revision that is no longer retained.
func cluster(t *testing.T, versions ...int) *fsm.State {
	st := &fsm.State{Level: fsm.Level, Cluster: fsm.ClusterID{1}}
	for i, n := range versions {
		st.Document = version(t, max(n, -n))
		st.Document.Revision = uint64(i + 1)
		if n >= 0 {
			st.Revisions = append(st.Revisions, fsm.Revision{Revision: st.Document.Revision, Document: st.Document})
		}
	}
	return st
}

func TestCompare(t *testing.T) {
	for _, tc := range []struct {
		name     string
		applied  []int
		baseline uint64 // the revision that the file last agreed with
		file     int
		edited   bool
		next     uint64
	}{
		{"first agreement", []int{1}, 0, 1, false, 1},
		{"edited", []int{1}, 1, 2, true, 1},
		{"edited and applied", []int{1, 2}, 1, 2, false, 2},
		{"another file applied", []int{1, 2}, 1, 1, false, 1},
		{"another file applied long ago", []int{-1, 2}, 1, 1, false, 1},
		{"edited after another file was applied", []int{1, 2}, 1, 3, true, 1},
		{"applied and superseded while the node was down", []int{1, 2, 3}, 1, 2, false, 2},
		{"reverted without a rollback", []int{1, 2}, 2, 1, true, 2},
		{"edited again after a rollback", []int{1, 2, 1}, 3, 2, true, 3},
		{"upgraded node with an old file", []int{1, 2}, 0, 1, false, 1},
		{"joined with other groups", []int{1}, 0, 2, true, 0},
		{"joined without groups", []int{1}, 0, 0, false, 0},
		{"all groups deleted from the file", []int{1}, 1, 0, true, 1},
	} {
		st := cluster(t, tc.applied...)
		b := Baseline{}
		if tc.baseline > 0 {
			b = Baseline{st.Cluster, tc.baseline, cluster(t, tc.applied[:tc.baseline]...).Document}
		}
		if edited, next := Compare(version(t, tc.file), st, b); edited != tc.edited || next.Revision != tc.next {
			t.Errorf("%s: Compare() = edited %v, baseline revision %d; want %v, %d",
				tc.name, edited, next.Revision, tc.edited, tc.next)
		}
	}
}

// TestCompareDuringReplay checks that replaying the log at startup does not lower the baseline.
func TestCompareDuringReplay(t *testing.T) {
	st := cluster(t, 1)
	if _, next := Compare(version(t, 1), st, Baseline{st.Cluster, 2, version(t, 2)}); next.Revision != 2 {
		t.Errorf("Compare() during log replay lowered the baseline to revision %d, want it to stay at 2", next.Revision)
	}
}

func TestCompareIgnoresPartsOrderAndLease(t *testing.T) {
	st := cluster(t, -1, 1)
	doc := &st.Revisions[0].Document
	doc.Part = "app"
	doc.Groups = append(slices.Clone(doc.Groups), fsm.Group{Name: "app", Part: "app"})
	file := version(t, 1)
	slices.Reverse(file.Groups)
	file.MaxHold *= 2
	for _, b := range []Baseline{{}, {st.Cluster, 1, version(t, 1)}} {
		if edited, next := Compare(file, st, b); edited || next.IsZero() || !b.IsZero() && next.Revision != b.Revision {
			t.Errorf("Compare(reordered file, baseline %d) = edited %v, baseline %d; want unedited, with a baseline set and otherwise kept",
				b.Revision, edited, next.Revision)
		}
	}
}

func TestAdvice(t *testing.T) {
	if got := Advice("f", version(t, 2), version(t, 1)); !strings.Contains(got, "then `quorate apply f`") {
		t.Errorf("Advice(edited file) = %q, want the advice to run `quorate apply f`", got)
	}
	if got := Advice("f", version(t, 0), version(t, 1)); !strings.Contains(got, "add web, db to the file") {
		t.Errorf("Advice(file without groups) = %q, want the advice to add web and db to the file", got)
	}
}

func TestSaveAndLoad(t *testing.T) {
	dir := t.TempDir()
	if b, err := Load(dir); err != nil || !b.IsZero() {
		t.Errorf("Load(empty directory) = %+v, %v; want the zero baseline and no error", b, err)
	}
	must.Do(t, Baseline{fsm.ClusterID{1}, 3, version(t, 1)}.Save(dir))
	if b, err := Load(dir); err != nil || b.Revision != 3 || !b.Matches(version(t, 1)) || b.Matches(version(t, 2)) {
		t.Errorf("Load() after Save() = %+v, %v; want revision 3 with the saved configuration", b, err)
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, baselineFile), []byte("{"), 0o600))
	if b, err := Load(dir); err == nil || !b.IsZero() {
		t.Errorf("Load(damaged file) = %+v, %v; want the zero baseline and an error", b, err)
	}
}

// A cluster can have stored keep for a group with a role check although no file has the key, if an
// earlier version read the file.
func TestCompareWithStoredKeep(t *testing.T) {
	parse := func(keys string) fsm.Document {
		text := "vips: {db: {addresses: [10.0.0.1/24], checks: [primary]" + keys + "}}\n" +
			"checks: {primary: {process: a, selects_role: true}}"
		return must.Get(config.ParseDocument("quorate.yaml", []byte(text)))(t)
	}
	for _, stored := range []fsm.AllFailPolicy{0, fsm.AllFailKeep} {
		st := &fsm.State{Level: fsm.Level, Cluster: fsm.ClusterID{1}, Document: parse("")}
		st.Document.Revision = 1
		st.Document.Groups[0].WhenAllFail = stored
		baseline := Baseline{st.Cluster, 1, st.Document}
		for keys, want := range map[string]bool{"": true, ", when_all_fail: release": true, ", when_all_fail: keep": false} {
			if edited, _ := Compare(parse(keys), st, baseline); edited != want {
				t.Errorf("Compare(file with %q, stored value %d) = edited %v, want %v", keys, stored, edited, want)
			}
		}
	}
}
