package script

import (
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/slicesx"
)

var (
	// operator matches a word that only a shell understands, such as > or |.
	shellOperator = regexp.MustCompile(`^(?:\d*[<>]|[|&;])`)
	// quotedPart matches text in quotes that a shell would not change either.
	quotedPart = regexp.MustCompile(`'[^']*'|"(?:[^"\\` + "`" + `$]|\\.)*"|\\.`)
	// forShell matches what only a shell understands, in a text without its quoted parts. It does not
	// match an & inside a word, because that is usually part of a URL.
	shellSyntax = regexp.MustCompile("[|;<>`*]|&&|\\$\\(|(?:^|\\s)&|&(?:\\s|$)|^(?:!|\\(|exit|[A-Za-z_]\\w*=\\S*)(?:\\s|$)")
)

// ForShell reports whether the command was written for a shell, which keepalived does not use.
func (c Command) NeedsShell() bool {
	return shellSyntax.MatchString(quotedPart.ReplaceAllString(c.Text, "x"))
}

// Program returns the command with the absolute path of its program. That may be a shell, or env, which looks in PATH.
func (c Command) ExecArgs() []string {
	switch {
	case c.NeedsShell():
		return []string{"/bin/sh", "-c", c.Text}
	case !strings.HasPrefix(c.Argv[0], "/"):
		return append([]string{"/usr/bin/env"}, c.Argv...)
	}
	return c.Argv
}

var (
	// silent matches parts of a command that only hide its output, or that only repeat that it failed.
	ignorableSyntax = regexp.MustCompile(`\s*(?:(?:\d|&)?>>?\s*/dev/null|2>&1|\|\|\s*exit\s+[1-9]\d*|;\s*$)`)
	devTCP          = regexp.MustCompile(`^(?:\d*<|true\s*<|: *<|cat\s*<|exec \d*<>?)\s*/dev/tcp/([A-Za-z0-9.:_-]+)/(\d{1,5})$`)
	processProbe    = regexp.MustCompile(`^(?:/\S*/)?(?:killall -0|killall -s 0|pkill -0 -x|pidof|pgrep -x) ([A-Za-z0-9_.-]{1,15})$`)
)

// Asks recognises commands that only ask whether a port is open or whether a program runs. It returns
// the port or the program. Both are empty if the command does something else.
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

// With adds arguments to a command. This also works if the command is run by a shell.
func AppendArgs(argv []string, more ...string) []string {
	if len(argv) == 3 && argv[0] == "/bin/sh" && argv[1] == "-c" {
		return []string{argv[0], argv[1], argv[2] + " " + Quote(more)}
	}
	return slices.Concat(argv, more)
}

// InTurn returns one command that runs several commands one after the other.
func Chain(argvs [][]string) []string {
	switch len(argvs) {
	case 0:
		return nil
	case 1:
		return argvs[0]
	}
	return []string{"/bin/sh", "-c", strings.Join(slicesx.Map(argvs, Quote), "; ")}
}

// shellWord matches a word that a shell does not change, so that it needs no quotes.
var shellWord = regexp.MustCompile(`^[A-Za-z0-9/._+:=@%,-]+$`)

// Quote writes a command as one text. A shell splits that text into the same words again.
func Quote(argv []string) string {
	var out []string
	for _, a := range argv {
		if !shellWord.MatchString(a) {
			a = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		}
		out = append(out, a)
	}
	return strings.Join(out, " ")
}
