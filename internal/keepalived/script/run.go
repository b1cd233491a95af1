package script

import (
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
)

var (
	// shellOperator matches a word that starts with a shell operator, such as > or |.
	shellOperator = regexp.MustCompile(`^(?:\d*[<>]|[|&;])`)
	// quotedPart matches quoted or escaped text in which a shell would expand nothing.
	quotedPart = regexp.MustCompile(`'[^']*'|"(?:[^"\\` + "`" + `$]|\\.)*"|\\.`)
	// shellSyntax matches syntax that requires a shell, in a command whose quoted parts have been
	// removed. It does not match an & inside a word, because that is usually part of a URL.
	shellSyntax = regexp.MustCompile("[|;<>`*]|&&|\\$\\(|(?:^|\\s)&|&(?:\\s|$)|^(?:!|\\(|exit|[A-Za-z_]\\w*=\\S*)(?:\\s|$)")
)

// NeedsShell reports whether the command uses shell syntax, even though keepalived runs commands
// without a shell.
func (c Command) NeedsShell() bool {
	return shellSyntax.MatchString(quotedPart.ReplaceAllString(c.Text, "x"))
}

// ExecArgs returns an argument vector that runs the command and starts with an absolute path. It
// wraps the command in /bin/sh if it needs a shell, or in env if the program must be looked up in
// PATH.
func (c Command) ExecArgs() []string {
	switch {
	case c.NeedsShell():
		return config.ShellArgs(c.Text)
	case !strings.HasPrefix(c.Argv[0], "/"):
		return append([]string{"/usr/bin/env"}, c.Argv...)
	}
	return c.Argv
}

var (
	// ignorableSyntax matches the parts of a command that only discard its output or propagate its
	// failure.
	ignorableSyntax = regexp.MustCompile(`\s*(?:(?:\d|&)?>>?\s*/dev/null|2>&1|\|\|\s*exit\s+[1-9]\d*|;\s*$)`)
	devTCP          = regexp.MustCompile(`^(?:\d*<|true\s*<|: *<|cat\s*<|exec \d*<>?)\s*/dev/tcp/([A-Za-z0-9.:_-]+)/(\d{1,5})$`)
	processProbe    = regexp.MustCompile(
		`^(?:/\S*/)?(?:killall -0|killall -s 0|pkill -0 -x|pidof|pgrep -x) ([A-Za-z0-9_.-]{1,15})$`)
)

// ProbeTarget recognizes commands that only test whether a TCP port is open or a process is
// running, and returns the host:port or the process name. Both results are empty for any other
// command.
func (c Command) ProbeTarget() (tcp, process string) {
	line := ignorableSyntax.ReplaceAllString(strings.Join(c.Argv, " "), "")
	if m := devTCP.FindStringSubmatch(line); m != nil {
		return net.JoinHostPort(m[1], m[2]), ""
	}
	if m := processProbe.FindStringSubmatch(line); m != nil {
		return "", m[1]
	}
	return "", ""
}

// AppendArgs returns argv with additional arguments. For a command that is wrapped in a shell, it
// appends them in quoted form to the command line.
func AppendArgs(argv []string, more ...string) []string {
	if text, ok := config.ShellText(argv); ok {
		return config.ShellArgs(text + " " + config.ShellQuote(more))
	}
	return slices.Concat(argv, more)
}

// Chain returns one command that runs all of the given commands in order, and fails if any of them
// does. It returns nil if there are none.
func Chain(argvs [][]string) []string {
	switch len(argvs) {
	case 0:
		return nil
	case 1:
		return argvs[0]
	}
	lines := slicesx.Map(argvs, func(argv []string) string { return config.ShellQuote(argv) + " || s=$?" })
	return config.ShellArgs("s=0; " + strings.Join(lines, "; ") + "; exit $s")
}
