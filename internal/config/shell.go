package config

import (
	"regexp"
	"slices"
	"strings"
)

// shellVariable is the environment variable in which ShellArgs passes a command line to the shell.
const shellVariable = "QUORATE_SCRIPT"

// ShellArgs returns an argument vector for a health check or hook that runs text in /bin/sh. The
// text is not an argument of the shell, where pgrep -f, pkill -f and ps would mistake the shell for
// the process in text.
func ShellArgs(text string) []string {
	return []string{"/usr/bin/env", shellVariable + "=" + text, "/bin/sh", "-c", `eval "$` + shellVariable + `"`}
}

// ShellText returns the command line that argv runs, if argv is a result of ShellArgs.
func ShellText(argv []string) (text string, ok bool) {
	if len(argv) < 2 {
		return "", false
	}
	text = strings.TrimPrefix(argv[1], shellVariable+"=")
	if !slices.Equal(argv, ShellArgs(text)) {
		return "", false
	}
	return text, true
}

// plainChar matches a character that needs no quoting in a shell.
const plainChar = `[A-Za-z0-9/._+:=@%,-]`

var shellWord = regexp.MustCompile(`^` + plainChar + `+$`)

// ShellQuote joins argv into a command line that a shell splits back into the same words.
func ShellQuote(argv []string) string {
	var out []string
	for _, a := range argv {
		if !shellWord.MatchString(a) {
			a = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		}
		out = append(out, a)
	}
	return strings.Join(out, " ")
}
