package preflight

import (
	"os"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/finding"
)

// checkPermissions warns about the files that another user can replace, for `quorate check`. file is the
// argument of that command. Unless the daemon runs from it, it is a draft, whose location does not matter.
func (r *Result) checkPermissions(d installed.Daemon, cfg *config.Config, file string) {
	if file == "-" || !isSameFile(file, d.ConfigFile) {
		d.ConfigFile = ""
	}
	problems := replaceableFiles(d, cfg, cfg.Document)
	if omitted := len(problems) - maxFindingsPerKind; omitted > 0 {
		problems = problems[:maxFindingsPerKind]
		problems[maxFindingsPerKind-1].Text += describeOmitted(omitted)
	}
	r.warnProblems(finding.FilePermissions, cfg, problems...)
}

// examinePermissions returns the doctor's findings about the files that another user can replace: the
// file of cfg, and the programs of the groups that the node may hold.
func examinePermissions(d installed.Daemon, cfg *config.Config) (found []Finding) {
	d.ConfigFile = cfg.Path()
	for _, p := range replaceableFiles(d, cfg, installed.UsedBy(cfg.Node, cfg.Document)) {
		found = append(found, newFinding(finding.FilePermissions, &config.Error{Path: p.Path, Text: p.Text, Hint: p.Hint}))
	}
	return found
}

func replaceableFiles(d installed.Daemon, cfg *config.Config, doc fsm.Document) []config.Problem {
	if cfg.Role != fsm.Member {
		doc = fsm.Document{} // a witness runs no programs
	}
	return d.Replaceable(config.WithCommandsOf(cfg.Node, doc))
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
