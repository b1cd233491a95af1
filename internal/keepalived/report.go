package keepalived

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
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

// rank returns the position of the finding's section in the report.
func (f Finding) rank() int {
	rank := slices.Index(classOrder, f.Class)
	if f.Subject == subjectGradual {
		rank += len(classOrder)
	}
	return rank
}

// Report lists the findings that a user must review when migrating from keepalived. It omits the
// statements that were translated without a change in meaning.
type Report struct {
	Findings []Finding
	// HasUnknown is true if the files contain keywords or syntax that keepalived does not recognize
	// either. The output may then lack settings that the author intended.
	HasUnknown bool

	dropsSetting bool     // a finding that needs a decision concerns a setting that the output lacks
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

// WriteTo writes the report in human-readable form, with the most important findings last. Only
// those that concern just the gradual migration, which few users take, follow them. Findings of one
// class with the same text share one note.
func (r *Report) WriteTo(w io.Writer) (int64, error) {
	all := slices.Clone(r.Findings)
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(
			a.rank()-b.rank(),
			cmp.Compare(a.File, b.File),
			a.Line-b.Line,
			cmp.Compare(a.Subject+a.Text, b.Subject+b.Text),
		)
	})
	var b strings.Builder
	for _, same := range slicesx.GroupBy(all, func(f Finding) Finding { return Finding{Class: f.Class, Text: f.Text} }) {
		f := same[0]
		// The further locations identify their subjects, but one line can have several.
		onLine := slices.DeleteFunc(slices.Clone(same), func(o Finding) bool { return o.filePos != f.filePos })
		subjects := dedupe(slicesx.Map(onLine, func(o Finding) string { return o.Subject }))
		text := humanize.JoinNonEmpty(": ", printable(humanize.JoinTruncated(subjects)), printable(f.Text))
		if others := dedupe(slicesx.Map(same, func(f Finding) filePos { return f.filePos }))[1:]; len(others) > 0 {
			text += " (also " + formatLocations(others) + ")"
		}
		b.WriteString(wrap(humanize.JoinNonEmpty(": ", f.filePos.String(), string(f.Class))+":", text))
	}
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// maxLocations is the maximum number of further locations that one note lists.
const maxLocations = 20

// formatLocations lists sorted positions, and names each file once: "a.conf:3, 7; b.conf:3".
func formatLocations(all []filePos) string {
	text := all[0].String()
	for i := 1; i < min(len(all), maxLocations); i++ {
		if all[i].File == all[i-1].File {
			text += fmt.Sprint(", ", all[i].Line)
		} else {
			text += "; " + all[i].String()
		}
	}
	if len(all) > maxLocations {
		text += fmt.Sprintf("; %d more", len(all)-maxLocations)
	}
	return text
}

const (
	reportWidth  = 100 // columns
	reportIndent = "    "
)

// unbreakable matches the next word, or more if a reader would copy that text or search for it.
var unbreakable = regexp.MustCompile(
	"(?:`[^`]*`|routes: \\[[^]]*]|" + phraseCanBeMaster + "|" + phraseBothMaster + `|\S)+`)

// wrap returns head and text as lines of reportWidth, of which all but the first are indented.
func wrap(head, text string) string {
	lines := []string{head}
	for _, word := range unbreakable.FindAllString(text, -1) {
		last := &lines[len(lines)-1]
		if utf8.RuneCountInString(*last+" "+word) <= reportWidth {
			*last += " " + word
		} else {
			lines = append(lines, reportIndent+word)
		}
	}
	return strings.Join(lines, "\n") + "\n"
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
