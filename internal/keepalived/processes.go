package keepalived

import (
	"path"
	"regexp"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
)

// A processMatch is the way in which a vrrp_track_process compares a process with its words.
type processMatch uint8

const (
	matchName    processMatch = iota // the process name
	matchExact                       // the whole command line
	matchPartial                     // the first words of the command line
	matchInitial                     // like matchPartial, but the last argument may be longer
)

// replacesArguments matches the servers whose command line shows a title once they have started.
// keepalived remembers the original one if it has seen the start, but pgrep cannot.
var replacesArguments = regexp.MustCompile(`^(?:(?:redis|valkey|keydb)-(?:server|sentinel)|php-fpm[\d.]*)$`)

// loadProcess reads what a vrrp_track_process looks for. A process health check knows only names, so
// anything more becomes a pgrep command.
func (t *tracker) loadProcess(n *node) {
	var process *statement
	match := matchName
	isFullCommand := false
	for _, s := range t.lines {
		switch keyword := s.keyword(); {
		case keyword == "process" && process != nil:
			n.report(s, Trap, "has no effect: keepalived uses line %d instead", process.pos.Line)
		case keyword == "process":
			process = s
		case keyword == "full_command":
			isFullCommand = true
		case keyword != "param_match":
		case s.arg(0) == "":
			match = matchExact
		case s.arg(0) == "partial":
			match = matchPartial
		case s.arg(0) == "initial":
			match = matchInitial
		default:
			n.report(s, Trap, "must be initial, partial or nothing, so keepalived ignores it")
		}
	}
	if process.arg(0) == "" {
		return
	}
	words := process.words[1:]
	if (len(words) > 1 || match != matchName || isFullCommand) && replacesArguments.MatchString(path.Base(words[0])) {
		n.report(process, Lost, "imported by name alone, because this program replaces its arguments with a title. If "+
			"the host runs several instances, use a tcp or systemd health check instead")
		words, match, isFullCommand = words[:1], matchName, false
	}
	switch {
	case match != matchName:
	case len(words) > 1:
		match = matchExact
	case isFullCommand:
		match = matchPartial
	default:
		t.check.Process = path.Base(words[0])
		problem, _ := values.CheckProcessName(t.check.Process)
		t.usable = problem == "" && t.check.Process != "."
		return
	}
	t.usable = true
	t.argv = []string{"/usr/bin/pgrep", "-f", commandLinePattern(words, match)}
	t.check.Command = &fsm.CommandCheck{Argv: t.argv}
	t.check.Timeout = builtinTimeout
	n.report(process, Changed, "imported as a command health check. Verify that `%s` finds the running service: unlike "+
		"keepalived, it misses a program that has rewritten its command line", config.ShellQuote(t.argv))
}

// nonASCII matches the characters that pgrep replaces, or counts as several, in some locales.
var nonASCII = regexp.MustCompile(`[^ -~]+`)

// commandLinePattern returns the POSIX extended regular expression for a program and its arguments. It is
// anchored, so it matches neither another pgrep nor a wrapper that has the program among its arguments.
func commandLinePattern(words []string, match processMatch) string {
	quote := func(text string) string { return nonASCII.ReplaceAllString(regexp.QuoteMeta(text), ".+") }
	// nginx and sshd put a title before their command line, as in "nginx: master process /usr/sbin/nginx".
	title := "(" + quote(path.Base(words[0])) + ": (.* )?)?"
	pattern := "^" + title + quote(strings.Join(words, " "))
	switch {
	case match == matchExact:
		return pattern + " *$"
	case match == matchInitial && len(words) > 1:
		return pattern
	}
	return pattern + "( |$)"
}
