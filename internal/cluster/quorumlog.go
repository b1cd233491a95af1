package cluster

import (
	"log/slog"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A quorumLogger logs once when a running node loses its quorum, and once when it regains it.
type quorumLogger struct{ lost bool }

func (q *quorumLogger) update(log *slog.Logger, s nodestatus.Status) {
	if s.State != nodestatus.NodeRunning || s.Starting || q.lost != s.Quorum {
		return
	}
	q.lost = !s.Quorum
	if s.Quorum {
		log.Info("quorum restored")
		return
	}
	var unreachable []string
	for _, m := range s.Members {
		if m.Voter && !m.Alive {
			unreachable = append(unreachable, m.Name)
		}
	}
	if connErrors := diagnose.ConnectionErrors(s, unreachable...); connErrors != "" {
		log = log.With("error", connErrors)
	}
	log.Error("lost quorum: this node cannot reach a majority of voters", "unreachable", unreachable)
}
