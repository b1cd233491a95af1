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
	for _, p := range s.pipelines {
		for _, name := range awaitedUnits(p, verbs) {
			isNamed := func(listed string) bool { return listed == name || listed == name+".service" }
			if i := slices.IndexFunc(after, isNamed); i >= 0 {
				r.warn(fmt.Sprintf("%s waits for systemctl, but %s has After=%s, so the hook can hang while the daemon stops",
					s.location(p.line), unitfile.Daemon, after[i]), fixJobMode)
			}
		}
	}
}

// awaitedUnits returns the arguments that follow one of the verbs in each call of systemctl that waits
// for an ordered job.
func awaitedUnits(p *pipeline, verbs []string) (names []string) {
	for _, c := range p.commands {
		for _, call := range c.serviceCalls() { // these call systemctl
			if len(call) > 1 && slices.Contains(verbs, call[1]) {
				names = append(names, call[0])
			}
		}
		args, _ := c.argsOf("systemctl")
		verb := slices.IndexFunc(args, func(arg string) bool { return slices.Contains(verbs, arg) })
		if verb >= 0 && !slices.ContainsFunc(args, skipsOrdering) {
			names = append(names, args[verb+1:]...)
		}
	}
	return names
}

// skipsOrdering reports whether systemctl does not wait for other jobs if it has this argument.
func skipsOrdering(arg string) bool {
	return arg == "--no-block" || strings.HasSuffix(arg, "ignore-dependencies")
}
