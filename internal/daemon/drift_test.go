package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestDriftFollowsAppliedFile edits a node's file and applies it without ever reloading, while another
// host applies its own file in between.
func TestDriftFollowsAppliedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "quorate.yaml")
	version := func(fall, rise int) (string, fsm.Document) {
		text := fmt.Sprintf("cluster: c\nnode: n1\naddress: 10.0.0.1\npeers: [10.0.0.1]\nkey_file: /k\nvips: {}\n"+
			"checks: {app: {tcp: 'a:1', fall: %d, rise: %d}}", fall, rise)
		return text, must.Get(config.ParseDocument(path, []byte(text)))(t)
	}
	edit := func(fall, rise int) (string, fsm.Document) {
		text, doc := version(fall, rise)
		must.Do(t, os.WriteFile(path, []byte(text), 0o600))
		return text, doc
	}
	st := &fsm.State{Level: fsm.Level, Cluster: fsm.ClusterID{1}}
	commit := func(doc fsm.Document) {
		doc.Revision = st.Document.Revision + 1
		st.Document = doc
		st.Revisions = append(st.Revisions, fsm.Revision{Revision: doc.Revision, Document: doc})
	}
	_, doc := edit(1, 1)
	m := newDriftMonitor(must.Get(config.Load(path))(t))
	commit(doc)

	for _, fall := range []int{5, 1, 5} {
		text, doc := edit(fall, 1)
		if got := m.Undone(text, doc, st); got != nil {
			t.Errorf("Undone(fall: %d) = %q although only this file was applied, want none", fall, got)
		}
		commit(doc)
		m.OnApplied(text, doc)
		if unapplied, _ := m.compare(st); unapplied != nil {
			t.Errorf("compare() after applying fall: %d = %+v, want no unapplied edits", fall, unapplied)
		}
	}

	text, doc := version(5, 4)
	commit(doc)
	m.OnApplied(text, doc) // another file, which must not move the baseline
	text, doc = version(6, 1)
	if got := m.Undone(text, doc, st); got != nil {
		t.Errorf("Undone(a text that is not in the node's file) = %q, want none", got)
	}
	edit(6, 1)
	if got, want := m.Undone(text, doc, st), []string{"checks.app.rise"}; !slices.Equal(got, want) {
		t.Errorf("Undone(the node's stale file) = %q, want %q", got, want)
	}
}
