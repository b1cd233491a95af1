package installed

import (
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/unitfile"
)

// This file warns of a deadlock. If the daemon's unit is ordered after another unit, systemd runs no job
// for that unit while the daemon is stopping. A stopping daemon waits for its backup, fault and stop
// hooks, so those must not wait for such a job.

var (
	// runsAtStop matches the keys of the hooks that a stopping daemon runs.
	runsAtStop = regexp.MustCompile(`hooks\.(?:backup|fault|stop)$`)
	// systemctlCall matches a call of systemctl. Its group holds the arguments.
	systemctlCall = regexp.MustCompile(`\bsystemctl\s([^;&|()<>]*)`)
	// skipsOrdering matches the options with which systemctl does not wait for other jobs.
	skipsOrdering = regexp.MustCompile(`--no-block|ignore-dependencies`)
	// serviceCall matches the older commands that call systemctl. Its groups hold the unit and the verb.
	serviceCall = regexp.MustCompile(`(?:(?:^|[\s/;&|(])service\s+|/init\.d/)([\w@.-]+)\s+([a-z-]+)`)
	// jobVerbs lists the systemctl commands that queue a job, except for start.
	jobVerbs = []string{"stop", "reload", "restart", "try-restart", "reload-or-restart", "try-reload-or-restart"}
)

// reviewOrdering warns about each backup, fault or stop hook that waits for a job of a systemd unit which
// is ordered before the daemon. It reads the scripts from root.
func reviewOrdering(root fs.FS, doc fsm.Document, daemon unitfile.Unit) []config.Problem {
	after := strings.Fields(strings.Join(daemon.Values("After"), " "))
	if len(after) == 0 {
		return nil
	}
	var p problemList
	seen := map[string]bool{}
	for _, a := range doc.Actions() {
		c, ok := a.Does.(fsm.CommandCheck)
		if !ok || !runsAtStop.MatchString(a.Path) {
			continue
		}
		r := reviewer{problems: &p, key: a.Path}
		for _, s := range loadSources(root, c.Argv, seen) {
			r.checkOrdering(s, after)
		}
	}
	return p
}

// checkOrdering warns if s waits for a job of a unit in after, the daemon's After= list.
func (r *reviewer) checkOrdering(s source, after []string) {
	verbs := jobVerbs
	if s.file == "" { // a script may serve all states, and start the service only on the owner
		verbs = append([]string{"start"}, verbs...)
	}
	for _, l := range s.lines {
		for _, name := range awaitedUnits(l.text, verbs) {
			isNamed := func(listed string) bool { return listed == name || listed == name+".service" }
			if i := slices.IndexFunc(after, isNamed); i >= 0 {
				r.warn(fmt.Sprintf("%s waits for systemctl, but %s has After=%s, so the hook can hang while the daemon stops",
					s.location(l), unitfile.Daemon, after[i]), fixJobMode)
			}
		}
	}
}

// awaitedUnits returns the arguments that follow one of the verbs in each call of systemctl that waits
// for an ordered job.
func awaitedUnits(line string, verbs []string) (names []string) {
	line = serviceCall.ReplaceAllString(line, ";systemctl $2 $1")
	for _, call := range systemctlCall.FindAllStringSubmatch(line, -1) {
		args := strings.FieldsFunc(call[1], func(r rune) bool { return strings.ContainsRune(" \t\"'", r) })
		verb := slices.IndexFunc(args, func(arg string) bool { return slices.Contains(verbs, arg) })
		if verb >= 0 && !skipsOrdering.MatchString(call[1]) {
			names = append(names, args[verb+1:]...)
		}
	}
	return names
}
