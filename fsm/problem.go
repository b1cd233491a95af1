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
	s := p.Path + ": " + p.Text + humanize.With(", first at ", p.First)
	if p.Value != "" {
		s += fmt.Sprintf(", got %.100q", p.Value)
	}
	return s
}

// A section is a part of a document that is looked at, with all that was found so far.
type section struct {
	path  string
	found *[]Problem
}

// at is the section or value of a key; empty: the section itself.
func (s section) at(key string) section { return section{strings.Trim(s.path+"."+key, "."), s.found} }

func (s section) item(key string, i int) section { return s.at(fmt.Sprintf("%s[%d]", key, i)) }

// bad notes that what stands at a key breaks a rule.
func (s section) bad(key string, value any, text string, args ...any) {
	*s.found = append(*s.found, Problem{Path: s.at(key).path, Text: fmt.Sprintf(text, args...), Value: fmt.Sprint(value)})
}

// written has what may be in a document, or in a list, only once, with the path where it is.
type written map[any]string

// once notes what a section has, which must not be anywhere before.
func (s section) once(before written, what any, text string) {
	if first, twice := before[what]; twice {
		*s.found = append(*s.found, Problem{Path: s.path, Text: text, Value: fmt.Sprint(what), First: first})
		return
	}
	before[what] = s.path
}
