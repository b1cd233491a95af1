package preflight

import (
	"os"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/keepalived"
	"github.com/quorate/quorate/vipctl/fence"
)

// checkPrograms warns about health checks and hooks that are missing on this host, or that will not
// work under the daemon. A witness runs neither.
func (r *Result) checkPrograms(cfg *config.Config) {
	if cfg.Role == fsm.Member {
		root := os.DirFS("/")
		host := installed.Host{Root: root, KeepsKeepalived: keepalived.BalancesLoad(root)}
		review := host.ReviewOnHost(config.WithCommandsOf(cfg.Node, cfg.Document))
		r.warnProblems(finding.Program, cfg, review.Unusable...)
		r.warnProblems(finding.Unknown, cfg, review.Unverified...)
		r.warnProblems(finding.Script, cfg, review.Suspect...)
	}
}

// checkRouting warns about VIPs whose subnet is only partly routed on this host, and about routes
// that the host's own routes hide.
func (r *Result) checkRouting(cfg *config.Config, links []config.Link) {
	if cfg.Role != fsm.Member {
		return
	}
	for _, w := range config.WiderPrefixes(cfg.Document, links) {
		r.warnProblems(finding.ConfigWarning, cfg, w.Problem)
	}
	r.warnProblems(finding.ConfigWarning, cfg, config.HiddenRoutes(cfg, cfg.Document, links)...)
}

// checkContainer adds an error if the daemon cannot start because this host is an unprivileged
// container, in which the BPF fence cannot be loaded.
func (r *Result) checkContainer(cfg *config.Config) {
	if cfg.Fence != config.BPF {
		return
	}
	if err := fence.CheckUserNamespace(); err != nil {
		r.addErrors(finding.Fence, cfg.ErrorFor(config.Problem{Path: "fence", Text: err.Error()}))
	}
}
