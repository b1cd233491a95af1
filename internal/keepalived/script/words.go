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
	After []string
}

// Read reads a line with a keyword and a command. It returns false if there is no command, or if a quote
// in it is not closed.
func Read(line string) (c Command, ok bool) {
	all, whole := split(straight.Replace(line))
	if len(all) < 2 || !whole {
		return c, false
	}
	c.Text, c.After = all[1], all[2:]
	// The text is split a second time here. Doubled backslashes make sure that they are kept.
	c.Argv, whole = split(strings.ReplaceAll(c.Text, `\`, `\\`))
	return c, whole && len(c.Argv) > 0
}

// Whole returns the command with the words of After as further arguments.
func (c Command) Whole() Command {
	for _, w := range c.After {
		if !operator.MatchString(w) {
			w = Quote([]string{w})
		}
		c.Text += " " + w
	}
	return Command{Text: c.Text, Argv: slices.Concat(c.Argv, c.After)}
}

// straight replaces the quotes that word processors and web pages write. keepalived takes them for
// ordinary letters.
var straight = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "‟", `"`, "‘", "'", "’", "'", "‚", "'", "‛", "'")

// split splits a text into words as keepalived does for commands. Both ' and " are quotes, and
// backslashes mean the same as in C. whole is false if a quote is not closed.
func split(s string) (out []string, whole bool) {
	var b strings.Builder
	in, quote := false, byte(0)
	for i := 0; i < len(s); i++ {
		c := s[i]
		switch {
		case c == '\\' && i+1 < len(s) && quote != '\'':
			v, used := escape(s[i+1:])
			b.WriteByte(v)
			i += used
			in = true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote, in = c, true
		case quote == 0 && (c == ' ' || c == '\t'):
			if in {
				out = append(out, b.String())
				b.Reset()
			}
			in = false
		default:
			b.WriteByte(c)
			in = true
		}
	}
	if in {
		out = append(out, b.String())
	}
	return out, quote == 0
}

// coded matches a letter that is written as a number in C, or as a control letter.
var coded = regexp.MustCompile(`^(?:[0-7]{1,3}|x[0-9A-Fa-f]{1,2}|c.)`)

// escape returns the byte that the text after a backslash stands for, and how long that text is.
func escape(s string) (byte, int) {
	if i := strings.IndexByte("abEfnrtv", s[0]); i >= 0 {
		return "\a\b\x1b\f\n\r\t\v"[i], 1
	}
	m := coded.FindString(s)
	if m == "" {
		return s[0], 1
	}
	v, err := strconv.ParseUint("0"+m, 0, 16)
	if err != nil {
		return m[1] & 0x1f, 2
	}
	return byte(v), len(m)
}
