// Package script reads the commands of a keepalived.conf, and says how to run them here. keepalived
// splits a command by its own rules and starts the program without a shell. But many people write
// commands for a shell.
package script

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A Command is the value of a script keyword.
type Command struct {
	Text string   // the command for a shell
	Argv []string // the program and the arguments that keepalived would start
	// After has the words that follow a command in quotes. For a check they are arguments. For notify
	// they are a user and a group.
	Trailing []string
}

// Read reads a line with a keyword and a command. It returns false if there is no command, or if a quote
// in it is not closed.
func Parse(line string) (c Command, ok bool) {
	all, closed := split(quoteReplacer.Replace(line))
	if len(all) < 2 || !closed {
		return c, false
	}
	c.Text, c.Trailing = all[1], all[2:]
	// The text is split a second time here. Doubled backslashes make sure that they are kept.
	c.Argv, closed = split(strings.ReplaceAll(c.Text, `\`, `\\`))
	return c, closed && len(c.Argv) > 0
}

// Whole returns the command with the words of After as further arguments.
func (c Command) WithTrailingArgs() Command {
	for _, w := range c.Trailing {
		if !shellOperator.MatchString(w) {
			w = Quote([]string{w})
		}
		c.Text += " " + w
	}
	return Command{Text: c.Text, Argv: slices.Concat(c.Argv, c.Trailing)}
}

// straight replaces the quotes that word processors and web pages write. keepalived takes them for
// ordinary letters.
var quoteReplacer = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "‟", `"`, "‘", "'", "’", "'", "‚", "'", "‛", "'")

// split splits a text into words as keepalived does for commands. Both ' and " are quotes, and
// backslashes mean the same as in C. whole is false if a quote is not closed.
func split(s string) (out []string, closed bool) {
	var b strings.Builder
	inWord, quote := false, byte(0)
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
			quote, inWord = c, true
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

// coded matches a letter that is written as a number in C, or as a control letter.
var numericEscape = regexp.MustCompile(`^(?:[0-7]{1,3}|x[0-9A-Fa-f]{1,2}|c.)`)

// escape returns the byte that the text after a backslash stands for, and how long that text is.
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
