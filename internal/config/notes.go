package config

import (
	"fmt"
	"slices"
)

// maxNotes is the maximum number of warnings, and of notes about non-canonical values, that are listed
// for one file. It allows a few for each of MaxGroups groups.
const maxNotes = 5000

// A noteList collects messages that do not make a file invalid. Beyond maxNotes it only counts them.
type noteList struct {
	listed  Errors
	omitted int
}

func (l *noteList) add(e *Error) {
	if len(l.listed) == maxNotes {
		l.omitted++
		return
	}
	l.listed = append(l.listed, e)
}

// all returns the messages about the named file. If some were omitted, the last entry counts them,
// with the given plural noun.
func (l *noteList) all(file, noun string) Errors {
	if l.omitted == 0 {
		return l.listed
	}
	rest := omittedNotes(l.omitted, noun)
	return append(slices.Clip(l.listed), &Error{File: file, Text: rest.Text, Hint: rest.Hint})
}

// lines is like all, but formats each message as one line.
func (l *noteList) lines(file, noun string) (out []string) {
	for _, e := range l.all(file, noun) {
		out = append(out, e.Error())
	}
	return out
}

// WarningDetails returns the parser's Warnings with their positions, keys and values as fields.
func (c *Config) WarningDetails() Errors { return c.warnings }

func omittedNotes(count int, noun string) Problem {
	return Problem{Text: fmt.Sprintf("%d more %s", count, noun), Hint: "address those above first"}
}
