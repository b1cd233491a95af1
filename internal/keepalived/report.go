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

// Class is the category of a finding.
type Class = grammar.Class

// The classes of findings. See package grammar for their meanings.
const (
	Changed  = grammar.Changed
	LVS      = grammar.LVS
	Lost     = grammar.Lost
	Trap     = grammar.Trap
	Decision = grammar.Decision
)

// classOrder lists the classes in report order, least important first.
var classOrder = []Class{Changed, LVS, Lost, Trap, Decision}

// Finding is a remark for the user about one statement of a keepalived file.
type Finding struct {
	filePos
	Class   Class
	Subject string // first words of the statement
	Text    string
}

// Report lists the findings that a user must review when migrating from keepalived. It omits the
// statements that were translated without a change in meaning.
type Report struct {
	Findings []Finding
	// HasUnknown is true if the files contain keywords or syntax that keepalived does not recognize
	// either. The output may then lack settings that the author intended.
	HasUnknown bool

	dropsSetting bool     // a finding that needs a decision concerns a setting that the output lacks
	unneeded     []string // keywords omitted because quorate does not need them
	overflow     *filePos // position of the first finding beyond maxFindings, if any
}

// IsLossy reports whether the output lacks, or may lack, any setting of the keepalived files.
func (r *Report) IsLossy() bool {
	return r.HasUnknown || r.dropsSetting || slices.ContainsFunc(r.Findings, func(f Finding) bool {
		return f.Class == Lost || f.Class == LVS
	})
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
	if len(text) > maxMessageLen { // keep one extra byte so that printable adds an ellipsis
		text = strings.Clone(text[:maxMessageLen+1])
	}
	r.Findings = append(r.Findings, Finding{pos, c, subject, text})
}

// report adds a finding about a statement. It does nothing if s is nil.
func (r *Report) report(s *statement, c Class, text string, values ...any) {
	if s != nil {
		r.addFinding(s.pos, c, s.subject(), text, values...)
	}
}

// maxLocations is the maximum number of locations listed for a finding that occurs repeatedly.
const maxLocations = 4

// WriteTo writes the report in human-readable form, with the most important findings last.
// Identical findings at several locations share one line.
func (r *Report) WriteTo(w io.Writer) (int64, error) {
	all := slices.Clone(r.Findings)
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(
			slices.Index(classOrder, a.Class)-slices.Index(classOrder, b.Class),
			cmp.Compare(a.File, b.File),
			a.Line-b.Line,
			cmp.Compare(a.Subject+a.Text, b.Subject+b.Text),
		)
	})
	locations := map[Finding][]string{} // keyed by the finding with its file position cleared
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
		b.WriteString("not needed by quorate: " +
			humanize.Join(slices.Compact(slices.Sorted(slices.Values(r.unneeded)))) + "\n")
	}
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// maxMessageLen is the length in bytes at which text in a message is truncated.
const maxMessageLen = 600

// printable makes s safe for a one-line message by truncating it, and quoting it if it contains
// unprintable characters.
func printable(s string) string {
	if len(s) > maxMessageLen {
		s = strings.ToValidUTF8(s[:maxMessageLen], "") + "…"
	}
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(s)
	}
	return s
}
