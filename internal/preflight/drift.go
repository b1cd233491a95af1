package preflight

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/drift"
	"github.com/quorate/quorate/internal/finding"
)

// CompareWithCluster adds a warning if the file has vips, checks or hooks that a restart would not
// activate, because the cluster has a different configuration. It calls fetchState to get the state
// from the daemon at the file's socket. If that fails, it uses the baseline in data_dir instead.
func (r *Result) CompareWithCluster(fetchState func(socket string) (*fsm.State, error)) {
	cfg := r.Config
	if !r.OK || cfg.Election != config.ElectRaft {
		return
	}
	baseline, _ := drift.Load(cfg.DataDir) // only the daemon's user can read it
	st, err := fetchState(cfg.Socket)
	if err != nil || st.Name != cfg.Cluster {
		if !baseline.IsZero() && !baseline.Matches(cfg.Document) {
			r.warnf(finding.NotApplied, "vips, checks or hooks have changed since the file last agreed with the "+
				"cluster, and may not be active. When the daemon is running, %s",
				drift.Advice(r.File, cfg.Document, baseline.Document))
		}
		return
	}
	switch edited, _ := drift.Compare(cfg.Document, st, baseline); {
	case edited:
		r.warnf(finding.NotApplied,
			"vips, checks or hooks differ from the cluster configuration and are not active: %s",
			drift.Advice(r.File, cfg.Document, st.Document))
	case !drift.Equal(cfg.Document, st.Document):
		r.Notes = append(r.Notes, "the cluster uses vips, checks and hooks that were applied from another file; "+
			"`quorate diff "+r.File+"` shows the difference")
	}
}
