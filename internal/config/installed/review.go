package installed

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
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

func isKeepalived(processOrUnit string) bool {
	return processOrUnit == "keepalived" || processOrUnit == "keepalived.service"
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
	usesKeepalived := false
	for _, s := range sources {
		usesKeepalived = r.checkKeepalived(s) || usesKeepalived
	}
	if r.isCheck && !usesKeepalived {
		r.checkCanFail(c.Argv, sources)
		r.checkFindsOwnShell(c.Argv)
	}
}

var (
	// keepalivedUse matches a command that controls or looks for the keepalived process. It does
	// not match other paths with that name, such as /etc/keepalived/check.sh.
	keepalivedUse = regexp.MustCompile(`\b(?:systemctl|service|rc-service|supervisorctl|killall|pkill|pidof|pgrep|ps)(?:\s[^>]*?)?` +
		`[\s"']keepalived(?:\.service)?(?:$|[\s"';&|)` + "`" + `])|/init\.d/keepalived\b|/keepalived\.pid\b`)
	commandSeparator = regexp.MustCompile(`;|&&|\|\|`)
	stopsProcess     = regexp.MustCompile(`\b(?:stop|restart|kill|killall|pkill)\b`)
	nullSignal       = regexp.MustCompile(`\s(?:-0|-s 0)\s`)
)

// checkKeepalived reports whether s controls or tests keepalived, and warns if that no longer has the
// intended effect.
func (r *reviewer) checkKeepalived(s source) (found bool) {
	for _, l := range s.lines {
		command, ok := slicesx.Find(commandSeparator.Split(l.text, -1), keepalivedUse.MatchString)
		if !ok {
			continue
		}
		found = true
		failsOver := r.isCheck && stopsProcess.MatchString(command) && !nullSignal.MatchString(command)
		switch {
		case failsOver && r.stopMovesGroups, !failsOver && r.keepalivedRuns:
		case !r.isCheck:
			r.warn(s.location(l)+" controls or tests keepalived, which no longer manages the VIPs",
				fixRemoveCommand)
		case failsOver:
			r.warn(s.location(l)+" fails over by stopping keepalived, which has no effect on quorate, "+
				"so the VIP would stay on a node whose service is down",
				fixReplaceStop)
		default:
			r.warn(s.location(l)+" tests keepalived, which will no longer be running", fixTestService)
		}
	}
	return found
}

var (
	// alwaysSucceeds matches a line whose last command cannot fail.
	alwaysSucceeds = regexp.MustCompile(`(?:(?:^|;|\|\|)\s*(?:exit 0|(?:/usr)?(?:/bin/)?true|:)|^[^&]*\|\s*wc(?: -\w+)?)\s*;?$`)
	// exitsEarly matches anything with which a script could fail before its last command.
	exitsEarly = regexp.MustCompile(`\b(?:exit|exec|kill|source|trap|eval|errexit|pipefail)\b|\bset\s+-\w*[eu]|` +
		`(?:^|[;&|]\s*)\.\s|\$\{\w+:?\?`)
	// grepsItself matches a search of the full process list, which always finds the grep process.
	grepsItself = regexp.MustCompile(`^(?:/\S*/)?ps\s+(?:-ef|-?aux|ax)\w*\s*\|\s*` +
		`(?:/\S*/)?grep\s+(?:-[qic]+\s+)?["']?\w[\w-]*["']?\s*(?:>\s*/dev/null)?$`)
)

// checkCanFail warns about a health check that passes whatever the state of the service.
func (r *reviewer) checkCanFail(argv []string, sources []source) {
	s := sources[0]
	switch {
	case len(sources) > 1 && sources[1].file == argv[0] && sources[1].isShell():
		s = sources[1]
	case !isShellCommand(argv) && path.Base(argv[0]) != "true":
		return
	}
	if len(s.lines) == 0 || strings.Contains(s.shebang, " -") { // options such as -e
		return
	}
	last := s.lines[len(s.lines)-1]
	reason := "always exits with status 0"
	if grepsItself.MatchString(last.text) {
		reason = "always finds its own grep process"
	} else if !alwaysSucceeds.MatchString(last.text) {
		return
	}
	for _, l := range s.lines {
		if exitsEarly.MatchString(strings.ReplaceAll(l.text, "exit 0", "")) {
			return
		}
	}
	r.warn(s.location(last)+" "+reason+", so the health check can never move a group",
		fixExitStatus)
}

// searchesCommandLines matches pgrep -f with a plain name, followed by another command. The shell
// cannot replace itself with such a pgrep, so it is still there to be found.
var searchesCommandLines = regexp.MustCompile(`\bpgrep\s+-[acil]*f[acil]*\s+["']?[\w/][\w./ -]*["']?` +
	`(?:\s*\d?>\S*\s*\S*)*\s*(?:\||&&|;\s*\S)`)

// checkFindsOwnShell warns about sh -c with a pgrep that matches the arguments of that shell.
func (r *reviewer) checkFindsOwnShell(argv []string) {
	if isShellCommand(argv) && argv[1] == "-c" && searchesCommandLines.MatchString(argv[2]) {
		r.warn("pgrep -f finds the shell that runs the command, even if the service is down",
			fixNoShell)
	}
}
