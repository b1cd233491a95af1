package preflight

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/vipctl/fence"
)

// warnProblems adds a warning for each problem, with its position in the file.
func (r *Report) warnProblems(cfg *config.Config, problems []config.Problem) {
	for _, p := range problems {
		r.Warnings = append(r.Warnings, cfg.ErrorFor(p).Error())
	}
}

// checkPrograms warns about health checks and hooks that are missing on this host, or that will not
// work under the daemon. A witness runs neither.
func (r *Report) checkPrograms(cfg *config.Config) {
	if cfg.Role == fsm.Member {
		r.warnProblems(cfg, installed.Missing(cfg.Document))
		r.warnProblems(cfg, installed.ReviewOnHost(cfg.Document))
	}
}

// checkContainer adds an error if the daemon cannot start because this host is an unprivileged
// container, in which the BPF fence cannot be loaded.
func (r *Report) checkContainer(cfg *config.Config) {
	if cfg.Fence != config.BPF {
		return
	}
	if err := fence.CheckUserNamespace(); err != nil {
		r.Errors = append(r.Errors, cfg.ErrorFor(config.Problem{Path: "fence", Text: err.Error()}))
	}
}
