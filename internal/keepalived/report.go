package keepalived

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A Class says why a person has to know of a statement.
type Class = grammar.Class

// The classes.
const (
	Changed  = grammar.Changed
	LVS      = grammar.LVS
	Lost     = grammar.Lost
	Trap     = grammar.Trap
	Decision = grammar.Decision
)

// classes has the order of the report, with the least important class first.
var classOrder = []Class{Changed, LVS, Lost, Trap, Decision}

// A Finding is what a person has to know of one statement.
type Finding struct {
	filePos
	Class   Class
	Subject string // the statement's first words
	Text    string
}

// A Report has what a person has to know who moves over. It has nothing of what means the same in the new file.
type Report struct {
	Findings []Finding
	// Unknown is true if the files have words that keepalived does not know either. Then nobody can
	// say whether the new file has everything that was meant.
	HasUnknown bool

	unneeded []string // the keywords that were left out because nothing here needs them
	overflow *filePos // the place of the first finding beyond maxFindings, if any
}

// Loses reports whether anything in the old files is not in the new one.
func (r *Report) IsLossy() bool {
	return r.HasUnknown || slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Class == Lost || f.Class == LVS })
}

func (r *Report) addFinding(pos filePos, c Class, subject, text string, values ...any) {
	if len(r.Findings) == maxFindings {
		if r.overflow == nil {
			r.overflow = new(pos)
		}
		return
	}
	if len(values) > 0 {
		text = fmt.Sprintf(text, values...)
	}
	if len(text) > maxMessageLen { // keep one byte more, so that printable marks the cut
		text = strings.Clone(text[:maxMessageLen+1])
	}
	r.Findings = append(r.Findings, Finding{pos, c, subject, text})
}

// say adds a finding about a statement. It does nothing if s is nil.
func (r *Report) report(s *statement, c Class, text string, values ...any) {
	if s != nil {
		r.addFinding(s.pos, c, s.subject(), text, values...)
	}
}

// maxPlaces is how many places are listed for a finding that was made in several.
const maxLocations = 4

// WriteTo writes the report for people. The important findings come last. A finding that was made in several places has one line.
func (r *Report) WriteTo(w io.Writer) (int64, error) {
	all := slices.Clone(r.Findings)
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(slices.Index(classOrder, a.Class)-slices.Index(classOrder, b.Class), cmp.Compare(a.File, b.File), a.Line-b.Line,
			cmp.Compare(a.Subject+a.Text, b.Subject+b.Text))
	})
	locations := map[Finding][]string{} // the key has no place
	var unique []Finding
	for _, f := range slices.Compact(all) {
		loc := f.filePos.String()
		f.filePos = filePos{}
		if locations[f] == nil {
			unique = append(unique, f)
		}
		locations[f] = append(locations[f], loc)
	}
	var b strings.Builder
	for _, f := range unique {
		loc := locations[f]
		head := humanize.JoinNonEmpty(": ", loc[0], string(f.Class), printable(f.Subject))
		if len(loc) > maxLocations {
			loc = append(loc[:maxLocations:maxLocations], fmt.Sprint(len(loc)-maxLocations, " more"))
		}
		b.WriteString(head + ": " + printable(f.Text))
		if len(loc) > 1 {
			b.WriteString(" (also " + humanize.Join(loc[1:]) + ")")
		}
		b.WriteString("\n")
	}
	if len(r.unneeded) > 0 {
		b.WriteString("not needed here: " + humanize.Join(slices.Compact(slices.Sorted(slices.Values(r.unneeded)))) + "\n")
	}
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// maxShown is how many bytes of a text a message shows.
const maxMessageLen = 600

// printable makes a text safe for a message: it is short, stands on one line, and has no unreadable letters.
func printable(s string) string {
	if len(s) > maxMessageLen {
		s = strings.ToValidUTF8(s[:maxMessageLen], "") + "…"
	}
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(s)
	}
	return s
}
