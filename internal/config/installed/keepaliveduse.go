package installed

import (
	"slices"
	"strings"
)

// This file finds the commands that control or test keepalived.

// processTools are the programs that take the name of a service or process, or list such names.
var processTools = []string{
	"systemctl", "rc-service", "supervisorctl", "killall", "pkill", "pidof", "pgrep", "ps",
}

// checkKeepalived reports whether s controls or tests keepalived, and warns if that no longer has the
// intended effect.
func (r *reviewer) checkKeepalived(s source) (found bool) {
	for _, p := range s.pipelines {
		if !usesKeepalived(p) {
			continue
		}
		found = true
		failsOver := r.isCheck && slices.ContainsFunc(p.commands, stopsProcess)
		switch {
		case failsOver && r.stopMovesGroups, !failsOver && r.keepalivedRuns:
		case !r.isCheck:
			r.warn(s.location(p.line)+" controls or tests keepalived, which no longer manages the VIPs",
				fixRemoveCommand)
		case failsOver:
			r.warn(s.location(p.line)+" fails over by stopping keepalived, which has no effect on quorate, "+
				"so the VIP would stay on a node whose service is down",
				fixReplaceStop)
		default:
			r.warn(s.location(p.line)+" tests keepalived, which will no longer be running", fixTestService)
		}
	}
	return found
}

// usesKeepalived reports whether p controls or looks for the keepalived process. Other paths with
// that name, such as /etc/keepalived/check.sh, do not count.
func usesKeepalived(p *pipeline) bool {
	hasList := false // an earlier command lists services or processes
	for _, c := range p.commands {
		args, isTool := c.argsOf(processTools...)
		if filter, ok := c.argsOf("grep", "egrep", "fgrep", "awk"); ok && hasList && !invertsMatch(c) {
			args = filter
		}
		hasList = hasList || isTool || c.has("service")
		namesKeepalived := slices.ContainsFunc(strings.FieldsFunc(strings.Join(args, " "), isPatternSyntax), isKeepalived)
		if namesKeepalived || callsInitScript(c) || c.has("keepalived.pid") {
			return true
		}
	}
	return command(p.inputs).has("keepalived.pid")
}

// invertsMatch reports whether c is a grep that drops the lines that match.
func invertsMatch(c command) bool {
	isInvert := func(arg string) bool { return hasOptionLetter(arg, "v") || arg == "--invert-match" }
	args, _ := c.argsOf("grep", "egrep", "fgrep")
	return slices.ContainsFunc(args, isInvert)
}

// isPatternSyntax reports whether r can surround a name in a pattern, as in grep -E "app|keepalived".
func isPatternSyntax(r rune) bool { return strings.ContainsRune(` |"'\()`, r) }

func isKeepalived(processOrUnit string) bool {
	return processOrUnit == "keepalived" || processOrUnit == "keepalived.service"
}

// callsInitScript reports whether c names keepalived's init script. The word "service" is common in
// prose, so the name must follow it immediately, unless a loop or a placeholder supplies it.
func callsInitScript(c command) bool {
	return slices.ContainsFunc(c.serviceCalls(), func(args []string) bool {
		_, words := splitOptions(args)
		if c[0] == "for" || hasPlaceholderName(words) { // see loopHeader
			return slices.ContainsFunc(words, isKeepalived)
		}
		if len(words) > 0 && words[0] == "=" { // service = "keepalived"
			words = words[1:]
		}
		return len(words) > 0 && isKeepalived(words[0])
	})
}

// hasPlaceholderName reports whether the arguments of service start with a variable or a format,
// and continue like a command, as in service %s stop.
func hasPlaceholderName(args []string) bool {
	isPlaceholder := func(word string) bool { return strings.IndexAny(word, "$%_") == 0 }
	return len(args) > 1 && isPlaceholder(args[0]) &&
		(isPlaceholder(args[1]) || isKeepalived(args[1]) || serviceVerb.MatchString(args[1]))
}

// stopsProcess reports whether c stops a service or process. Signal 0 only tests for one.
func stopsProcess(c command) bool {
	if args, ok := c.argsOf("kill", "killall", "pkill"); ok {
		return !slices.Contains(args, "-0") && !strings.Contains(strings.Join(args, " "), "-s 0 ")
	}
	return c.has("stop", "--stop", "restart", "--full-restart", "try-restart", "reload-or-restart", "try-reload-or-restart")
}
