// Package drift detects edits to the vips, checks and hooks in a node's configuration file that
// have not been applied to the cluster.
//
// Once a cluster has formed, only `quorate apply` changes these sections, so a file can differ from
// the cluster configuration for two reasons. Either the file was edited, and the operator wrongly
// expects a restart or reload to activate the edit. Or the cluster configuration was deliberately
// changed from another file, which needs no attention. To tell them apart, each node keeps a
// Baseline: the contents of its file when that last agreed with the cluster.
package drift

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A Baseline is the latest cluster configuration that a node's file is known to have agreed with.
// The zero value means that none is known.
type Baseline struct {
	Cluster  fsm.ClusterID
	Revision uint64
	Document fsm.Document
}

// IsZero reports whether no agreement is known.
func (b Baseline) IsZero() bool { return b.Revision == 0 }

// Matches reports whether a file's vips, checks and hooks are those of the baseline.
func (b Baseline) Matches(file fsm.Document) bool { return !b.IsZero() && Equal(b.Document, file) }

// Compare reports whether file has edits that were never applied to the cluster with the state st.
// It also returns the new baseline, which is b unless file agrees with a later revision.
func Compare(file fsm.Document, st *fsm.State, b Baseline) (edited bool, next Baseline) {
	// Revisions before the baseline do not count: a file that is reverted to one of them is an
	// edit.
	oldest := uint64(0)
	if b.Cluster == st.Cluster {
		oldest = b.Revision
	}
	want := render(file)
	for _, doc := range ownRevisions(st) {
		if doc.Revision < oldest {
			break
		}
		if !bytes.Equal(render(doc), want) {
			continue
		}
		if doc.Part != "" && oldest > 0 && b.Matches(file) {
			return false, b // only a named part has changed
		}
		return false, Baseline{Cluster: st.Cluster, Revision: doc.Revision, Document: doc.OnlyPart("")}
	}
	if b.IsZero() {
		// A file without these sections leaves them to `quorate apply`.
		return !Equal(file, fsm.Document{}), b
	}
	return !b.Matches(file), b
}

// ownRevisions returns the retained configurations, newest first, that can differ outside the named
// parts: those that were not the result of applying a part, and the oldest one.
func ownRevisions(st *fsm.State) []fsm.Document {
	if len(st.Revisions) == 0 { // the cluster predates the revision history
		return []fsm.Document{st.Document}
	}
	var docs []fsm.Document
	for i, r := range slices.Backward(st.Revisions) {
		if r.Document.Part == "" || i == 0 {
			r.Document.Revision = r.Revision
			docs = append(docs, r.Document)
		}
	}
	return docs
}

// Equal reports whether two configurations have the same groups, health checks and hooks outside
// their named parts, in any order.
func Equal(a, b fsm.Document) bool { return bytes.Equal(render(a), render(b)) }

func render(doc fsm.Document) []byte {
	doc = doc.OnlyPart("")
	return config.RenderDocument(fsm.Document{
		Groups: slices.SortedFunc(slices.Values(doc.Groups), func(a, b fsm.Group) int {
			return cmp.Compare(a.Name, b.Name)
		}),
		Checks: slices.SortedFunc(slices.Values(doc.Checks), func(a, b fsm.Check) int {
			return cmp.Compare(a.Name, b.Name)
		}),
		Hooks: doc.Hooks,
	})
}

// Advice tells the operator how to activate the edits in the file at path. It warns against
// applying a file that lacks some of the groups in current, the cluster configuration.
func Advice(path string, file, current fsm.Document) string {
	var missing []string
	for _, g := range current.OnlyPart("").Groups {
		if _, ok := file.Group(g.Name); !ok {
			missing = append(missing, g.Name)
		}
	}
	if len(missing) > 0 {
		return fmt.Sprintf("run `quorate diff %s`, and add %s to the file, because `quorate apply` would remove "+
			"that from the cluster", path, humanize.JoinTruncated(missing))
	}
	return fmt.Sprintf("run `quorate diff %s`, then `quorate apply %[1]s`; a restart or reload does not apply them",
		path)
}

// baselineFile is the name of the file in data_dir that stores the Baseline.
const baselineFile = "config-baseline.json"

// Load reads the baseline from a data directory. It returns the zero Baseline if there is none.
func Load(dataDir string) (b Baseline, err error) {
	text, err := os.ReadFile(filepath.Join(dataDir, baselineFile))
	if errors.Is(err, fs.ErrNotExist) {
		return b, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &b)
	}
	if err == nil {
		err = b.Document.Check()
	}
	if err != nil {
		return Baseline{}, fmt.Errorf("read %s in %s: %w", baselineFile, dataDir, err)
	}
	return b, nil
}

// Save writes the baseline to a data directory. Only its owner can read the file, because the
// configuration can contain passwords.
func (b Baseline) Save(dataDir string) error {
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dataDir, baselineFile), text, 0o600)
}
