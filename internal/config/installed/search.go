package installed

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
)

// A Match is a line of a health check or hook, or of a script that it names.
type Match struct {
	Path     string // configuration key of the health check or hook
	Location string // the subject for a message, such as "/opt/check.sh (line 3)"
}

// An Idiom is something that a script does.
type Idiom func(*pipeline) bool

var (
	// StartsInBackground is a command that leaves a process running.
	StartsInBackground Idiom = func(p *pipeline) bool {
		return p.background || p.has("nohup", "setsid", "start-stop-daemon")
	}
	// StartsService is a command that starts or restarts a service.
	StartsService Idiom = func(p *pipeline) bool {
		return slices.ContainsFunc(p.commands, func(c command) bool {
			args, _ := c.argsOf("systemctl", "rc-service")
			serviceArgs := slices.Concat(c.serviceCalls()...)
			return slices.ContainsFunc(args, isStartVerb) || slices.ContainsFunc(serviceArgs, isStartVerb)
		})
	}
	// TrapsTermination is a command that installs a handler which SIGTERM would run.
	TrapsTermination Idiom = func(p *pipeline) bool {
		return slices.ContainsFunc(p.commands, func(c command) bool {
			args, _ := c.argsOf("trap")
			return len(args) > 1 && command(args[1:]).has("SIGTERM", "TERM", "15", "EXIT", "0")
		})
	}
)

// isStartVerb reports whether word is start, restart, or a variant such as try-restart.
func isStartVerb(word string) bool {
	return word == "start" || word == "restart" || strings.HasSuffix(word, "-restart") && word != "--no-restart"
}

// Search returns the first line with the idiom in each command of doc, and in each script in root
// that the commands name. It ignores the scripts of packages.
func Search(root fs.FS, doc fsm.Document, idiom Idiom) (matches []Match) {
	seen := map[string]bool{}
	for _, a := range doc.Actions() {
		c, ok := a.Does.(fsm.CommandCheck)
		if !ok {
			continue
		}
		for _, s := range loadSources(root, c.Argv, seen) {
			if i := slices.IndexFunc(s.pipelines, idiom); i >= 0 && !s.isSystemScript() {
				matches = append(matches, Match{a.Path, s.location(s.pipelines[i].line)})
			}
		}
	}
	return matches
}
