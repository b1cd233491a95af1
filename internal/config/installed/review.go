package installed

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// A Host is the machine on which health checks and hooks are reviewed.
type Host struct {
	Root fs.FS // its file system
	// KeepsKeepalived is true if keepalived keeps running beside quorate, as a load balancer.
	KeepsKeepalived bool
}

// Review returns warnings about health checks and hooks that depend on keepalived, and about health
// checks that cannot fail. It reads scripts from h.Root, skips those that are missing, and executes
// nothing.
func (h Host) Review(doc fsm.Document) []config.Problem {
	var p problemList
	unwatched := checksOfUnwatchedGroups(doc)
	// Thousands of groups can share a script, so it is examined once as a check and once as a hook.
	seen := map[bool]map[string]bool{true: {}, false: {}}
	for _, a := range doc.Actions() {
		r := reviewer{problems: &p, key: a.Path, isCheck: strings.HasPrefix(a.Path, "checks.")}
		r.keepalivedRuns = h.KeepsKeepalived
		r.stopMovesGroups = h.KeepsKeepalived && !unwatched[checkName(a.Path)]
		switch action := a.Does.(type) {
		case fsm.CommandCheck:
			_, action.Argv, _ = setpriv.Unwrap(action.Argv)
			r.reviewCommand(action, loadSources(h.Root, action.Argv, seen[r.isCheck]))
		case fsm.ProcessOrUnit:
			if isKeepalived(string(action)) && !h.KeepsKeepalived {
				r.warn("the health check tests keepalived, so it fails on every node once keepalived is stopped",
					fixTestService)
			}
		}
	}
	return p
}

// checkName returns the name of the health check in a key such as checks.web.command.
func checkName(key string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(key, "checks."), ".")
	return name
}

// checksOfUnwatchedGroups returns the names of the health checks of all groups that stay on their
// owner when keepalived stops there.
func checksOfUnwatchedGroups(doc fsm.Document) map[string]bool {
	watches := map[string]bool{}
	for _, c := range doc.Checks {
		watches[c.Name] = c.Weight == 0 && (isKeepalived(c.Process) || isKeepalived(c.Systemd))
	}
	names := map[string]bool{}
	for _, g := range doc.Groups {
		if slices.ContainsFunc(g.Checks, func(name string) bool { return watches[name] }) {
			continue
		}
		for _, name := range g.Checks {
			names[name] = true
		}
	}
	return names
}

// A reviewer collects the warnings about one health check or hook.
type reviewer struct {
	problems *problemList
	key      string // configuration key of the health check or hook
	isCheck  bool
	advised  []remedy // the remedies given so far

	keepalivedRuns  bool // keepalived keeps running as a load balancer
	stopMovesGroups bool // all groups with this health check move when keepalived stops
}

// warn adds a warning, unless an earlier one for this key has the same remedy.
func (r *reviewer) warn(text string, fix remedy) {
	if !slices.Contains(r.advised, fix) {
		r.advised = append(r.advised, fix)
		r.problems.add(r.key, text, "", hints[fix])
	}
}

func (r *reviewer) reviewCommand(c fsm.CommandCheck, sources []source) {
	needsKeepalived := false
	for _, s := range sources {
		needsKeepalived = r.checkKeepalived(s) || needsKeepalived
	}
	if r.isCheck && !needsKeepalived {
		r.checkCanFail(c.Argv, sources)
		r.checkFindsOwnShell(c.Argv, sources[0])
	}
}
