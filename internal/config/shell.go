package config

import (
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
