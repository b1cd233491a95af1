package installed

import (
	"regexp"
	"strings"
)

// This file finds the shell commands in Python, Perl, Ruby and PHP, one line at a time.

var (
	// stringLiteral matches a string that is on one line, which is in one of its groups. It also matches
	// what must be skipped: a comment, the key of a dictionary, and "trap", which a list cannot run.
	stringLiteral = regexp.MustCompile(`\s#.*|["']\w+["']\s*(?::|=>)|["']trap["']|` +
		`"([^"]*)"|'([^']*)'|\x60([^\x60]*)\x60|(?:\bqx|%x)(?:\(([^)]*)|\{([^}]*))`)
	// commentOrMessage matches a line that is a comment or prints a message.
	commentOrMessage = regexp.MustCompile(`^\s*(?:#|//|(?:print|puts|echo|warn|die|raise|log|syslog)\w*\b)`)
	tripleQuote      = regexp.MustCompile(`"""|'''`)
)

// commandLinesIn returns the texts in code that may be command lines. These are the strings of each
// line, and the line itself, which may be a part of a longer string.
func commandLinesIn(code string) (texts []string) {
	for line := range strings.Lines(code) {
		if commentOrMessage.MatchString(line) {
			continue
		}
		for _, part := range tripleQuote.Split(line, -1) {
			texts = append(texts, part, stringsIn(part))
		}
	}
	return texts
}

// stringsIn returns the strings of a line as one command line. That covers both
// system("service app stop") and run(["service", "app", "stop"]).
func stringsIn(line string) string {
	var words []string
	for _, match := range stringLiteral.FindAllStringSubmatch(line, -1) {
		if text := strings.Join(match[1:], ""); text != "" {
			words = append(words, text)
		}
	}
	return strings.Join(words, " ")
}
