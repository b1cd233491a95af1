package daemon

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/drift"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

// driftSettleTime is how long the drift task waits after a change. A node that has just started
// may still be catching up with the revision that its file agrees with.
const driftSettleTime = 2 * time.Second

// A driftMonitor compares the configuration file, as it was last loaded or applied, with the cluster
// configuration. See package drift.
type driftMonitor struct {
	path    string
	changed syncx.Signal // the file or the cluster configuration has changed

	mu       sync.Mutex // guards the fields below
	file     fsm.Document
	baseline drift.Baseline
	// The comparison renders all groups, so its result is cached for one revision; 0 means none.
	revision uint64
	result   *nodestatus.UnappliedFile
	warned   bool // result was logged since the file was last loaded
}

func newDriftMonitor(cfg *config.Config) *driftMonitor {
	m := &driftMonitor{path: cfg.Path(), changed: syncx.NewSignal()}
	m.setFile(cfg.Document)
	return m
}

// setFile replaces the contents of the file that are compared.
func (m *driftMonitor) setFile(doc fsm.Document) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.file = doc
	m.revision = 0
	m.warned = false
	m.changed.Notify()
}

// fileContains reports whether text is what the file contains now. That identifies the file in a
// request to apply it, whatever name the operator has used.
func (m *driftMonitor) fileContains(text string) bool {
	// Opening a pipe could block.
	if info, err := os.Stat(m.path); err != nil || !info.Mode().IsRegular() {
		return false
	}
	contents, err := config.ReadFile(nil, "configuration", m.path, config.MaxFile)
	return err == nil && string(contents) == text
}

// Undone implements admin.FileTracker.
func (m *driftMonitor) Undone(text string, doc fsm.Document, st *fsm.State) []string {
	if !m.fileContains(text) {
		return nil
	}
	_, baseline := m.compare(st)
	return drift.Undone(doc, st, baseline)
}

// OnApplied implements admin.FileTracker. The next comparison advances the baseline, so that the
// operator can take the change back without a question.
func (m *driftMonitor) OnApplied(text string, doc fsm.Document) {
	if m.fileContains(text) {
		m.setFile(doc)
	}
}

// takeWarning returns the result of the last comparison if it has yet to be logged, and otherwise nil.
func (m *driftMonitor) takeWarning() *nodestatus.UnappliedFile {
	m.mu.Lock()
	defer m.mu.Unlock()
	isOutdated := m.revision == 0
	if isOutdated || m.warned && m.result != nil {
		return nil
	}
	m.warned = m.result != nil
	return m.result
}

// compare returns a description of the file if it has unapplied edits, and the current baseline.
func (m *driftMonitor) compare(st *fsm.State) (*nodestatus.UnappliedFile, drift.Baseline) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !st.Formed() {
		return nil, m.baseline
	}
	if m.revision != st.Document.Revision {
		edited, baseline := drift.Compare(m.file, st, m.baseline)
		m.revision = st.Document.Revision
		m.baseline = baseline
		m.result = nil
		if edited {
			m.result = &nodestatus.UnappliedFile{Path: m.path, Hint: drift.Advice(m.path, m.file, st.Document)}
		}
	}
	return m.result, m.baseline
}

// loadDriftBaseline restores the baseline of the previous run. It must be called before the first
// comparison.
func (m *membership) loadDriftBaseline() {
	baseline, err := drift.Load(m.node.cfg.DataDir)
	if err != nil {
		m.node.log.Warn("ignoring the saved configuration baseline", "error", err)
	}
	m.drift.baseline = baseline
}

// watchDrift logs unapplied edits and saves each new baseline, until ctx is done.
func (m *membership) watchDrift(ctx context.Context) error {
	saved, _ := drift.Load(m.node.cfg.DataDir) // loadDriftBaseline has logged any error
	for ctx.Err() == nil {
		select {
		case <-m.drift.changed:
			syncx.Sleep(ctx, driftSettleTime)
		case <-ctx.Done():
		}
		_, baseline := m.drift.compare(m.node.member.Raft().State())
		if baseline.Cluster != saved.Cluster || baseline.Revision != saved.Revision {
			if err := baseline.Save(m.node.cfg.DataDir); err != nil {
				m.node.log.Warn("cannot save the configuration baseline", "error", err)
			} else {
				saved = baseline
			}
		}
		if unapplied := m.drift.takeWarning(); unapplied != nil {
			m.node.log.Warn(diagnose.DescribeUnappliedFile(unapplied))
		}
	}
	return nil
}
