package fsm

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A Problem is a rule that a document breaks.
type Problem struct {
	// Path is the key that breaks it, as a configuration file has it: vips.web.routes[0].via.
	Path  string
	Text  string // what is wrong
	Value string // what the document has there; empty where there is none to show
	First string // the key that has the same before, where nothing may be there twice
}

// String is the problem on one line.
func (p Problem) String() string {
	s := p.Path + ": " + p.Text + humanize.Prefixed(", first at ", p.First)
	if p.Value != "" {
		s += fmt.Sprintf(", got %.100q", p.Value)
	}
	return s
}

// A section is a part of a document that is looked at, with all that was found so far.
type section struct {
	path     string
	problems *[]Problem
}

// at is the section or value of a key; empty: the section itself.
func (s section) child(key string) section {
	return section{strings.Trim(s.path+"."+key, "."), s.problems}
}

func (s section) item(key string, i int) section { return s.child(fmt.Sprintf("%s[%d]", key, i)) }

// bad notes that what stands at a key breaks a rule.
func (s section) addProblem(key string, value any, format string, args ...any) {
	*s.problems = append(*s.problems, Problem{Path: s.child(key).path, Text: fmt.Sprintf(format, args...), Value: fmt.Sprint(value)})
}

// written has what may be in a document, or in a list, only once, with the path where it is.
type seenPaths map[any]string

// once notes what a section has, which must not be anywhere before.
func (s section) checkUnique(seen seenPaths, value any, text string) {
	if first, dup := seen[value]; dup {
		*s.problems = append(*s.problems, Problem{Path: s.path, Text: text, Value: fmt.Sprint(value), First: first})
		return
	}
	seen[value] = s.path
}
