package fsm

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A Problem is one validation error in a cluster configuration.
type Problem struct {
	// Path is the offending key as written in a configuration file, such as vips.web.routes[0].via.
	Path  string
	Text  string // description of the error
	Value string // offending value; empty if there is none to show
	First string // for a duplicate, the key of the first occurrence
}

// String formats the problem as a single line.
func (p Problem) String() string {
	s := p.Path + ": " + p.Text + humanize.Prefixed(", first at ", p.First)
	if p.Value != "" {
		s += fmt.Sprintf(", got %.100q", p.Value)
	}
	return s
}

// A section is the position in the configuration that is being validated. All sections append to
// the same list of problems.
type section struct {
	path     string
	problems *[]Problem
}

// child returns the section for a key below s, or s itself if the key is empty.
func (s section) child(key string) section {
	return section{strings.Trim(s.path+"."+key, "."), s.problems}
}

func (s section) item(key string, i int) section { return s.child(fmt.Sprintf("%s[%d]", key, i)) }

// addProblem records that the value at key is invalid.
func (s section) addProblem(key string, value any, format string, args ...any) {
	*s.problems = append(*s.problems, Problem{Path: s.child(key).path, Text: fmt.Sprintf(format, args...), Value: fmt.Sprint(value)})
}

// seenPaths maps each value that must be unique to the path of its first occurrence.
type seenPaths map[any]string

// checkUnique reports a problem if value is already in seen, and adds it otherwise.
func (s section) checkUnique(seen seenPaths, value any, text string) {
	if first, dup := seen[value]; dup {
		*s.problems = append(*s.problems, Problem{Path: s.path, Text: text, Value: fmt.Sprint(value), First: first})
		return
	}
	seen[value] = s.path
}
