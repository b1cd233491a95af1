// Package script parses the commands in a keepalived.conf and converts them for use in quorate's
// health checks and hooks. keepalived splits a command by its own rules and runs it without a
// shell, but many users write shell syntax anyway, so the package detects that as well.
package script

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/config"
)

// Command is the parsed argument of a script or notify keyword.
type Command struct {
	Text string   // the command as a shell command line
	Argv []string // the program and arguments as keepalived would run them
	// Trailing holds the words that follow the command and are outside its quotes. For a script
	// they are intended as arguments. For notify they are a user and a group.
	Trailing []string
	// InCurlyQuotes is true if the program's name is in typographic quotes, so that keepalived looks
	// for a program that does not exist.
	InCurlyQuotes bool
}

// Parse parses a line that consists of a keyword and a command. It returns false if the command is
// missing or has an unterminated quote.
func Parse(line string) (c Command, ok bool) {
	all, closed := split(quoteReplacer.Replace(line))
	if len(all) < 2 || !closed {
		return c, false
	}
	if written, _ := split(line); len(written) > 1 {
		program, _, _ := strings.Cut(written[1], " ")
		c.InCurlyQuotes = quoteReplacer.Replace(program) != program
	}
	c.Text = all[1]
	c.Trailing = all[2:]
	// c.Text came from splitting the line and is now split again into arguments. Double its
	// backslashes so that they are not interpreted as escapes a second time.
	c.Argv, closed = split(strings.ReplaceAll(c.Text, `\`, `\\`))
	return c, closed && len(c.Argv) > 0
}

// WithTrailingArgs returns the command with the words that followed its closing quote (c.Trailing)
// appended as arguments.
func (c Command) WithTrailingArgs() Command {
	for _, w := range c.Trailing {
		if !shellOperator.MatchString(w) {
			w = config.ShellQuote([]string{w})
		}
		c.Text += " " + w
	}
	return Command{Text: c.Text, Argv: slices.Concat(c.Argv, c.Trailing)}
}

// quoteReplacer converts the typographic quotes of word processors and web pages to ASCII quotes.
// keepalived treats them as ordinary characters.
var quoteReplacer = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "‟", `"`, "‘", "'", "’", "'", "‚", "'", "‛", "'")

// split splits s into words by keepalived's rules for commands: both ' and " quote, and backslash
// escapes work as in C. The closed result is false if a quote is unterminated.
func split(s string) (out []string, closed bool) {
	var b strings.Builder
	inWord := false
	quote := byte(0)
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch {
		case c == '\\' && i+1 < len(s) && quote != '\'':
			v, used := decodeEscape(s[i+1:])
			b.WriteByte(v)
			i += used
			inWord = true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
			inWord = true
		case quote == 0 && (c == ' ' || c == '\t'):
			if inWord {
				out = append(out, b.String())
				b.Reset()
			}
			inWord = false
		default:
			b.WriteByte(c)
			inWord = true
		}
	}
	if inWord {
		out = append(out, b.String())
	}
	return out, quote == 0
}

// numericEscape matches the text after the backslash of an octal, hexadecimal or control character
// escape.
var numericEscape = regexp.MustCompile(`^(?:[0-7]{1,3}|x[0-9A-Fa-f]{1,2}|c.)`)

// decodeEscape decodes the escape sequence at the start of s, which is the text after a backslash.
// It returns the resulting byte and the number of bytes consumed.
func decodeEscape(s string) (byte, int) {
	if i := strings.IndexByte("abEfnrtv", s[0]); i >= 0 {
		return "\a\b\x1b\f\n\r\t\v"[i], 1
	}
	m := numericEscape.FindString(s)
	if m == "" {
		return s[0], 1
	}
	v, err := strconv.ParseUint("0"+m, 0, 16)
	if err != nil {
		return m[1] & 0x1f, 2
	}
	return byte(v), len(m)
}
