package yamlfile

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/util/humanize"
)

// A syntaxHelp gives a simpler text and a hint for the YAML parser errors whose message contains
// the string match. useContextPos is set for mistakes that the parser detects late; these are
// reported where the construct began.
type syntaxHelp struct {
	match, text, hint string
	useContextPos     bool
}

// syntaxHelpTable covers the most common mistakes. Other errors keep the parser's message.
var syntaxHelpTable = []syntaxHelp{
	{"found a tab character", "a tab where the line is indented", "indent with spaces", false},
	{"found mixed spaces and tabs", "spaces and tabs mixed where the line is indented",
		"indent with spaces", false},
	{"found tabs where space", "a tab where the line is indented", "indent with spaces", false},
	{"mapping values are not allowed", "a second `: ` in one value, or a line indented further than its neighbours",
		"put a value with `: ` in it in quotes, or indent the line as those beside it", false},
	{"could not find expected ':'", "a line without `: ` among keys and values",
		"write KEY: VALUE, with a space after the colon", true},
	{"did not find expected key", "a line that belongs to no key above it",
		"indent it as the keys beside it, or close the quote or bracket before it", false},
	{"did not find expected ',' or ']'", "a list in brackets is not closed, or lacks a comma",
		"write [first, second]", false},
	{"did not find expected ',' or '}'", "keys in braces are not closed, or lack a comma",
		"write {key: value, other: value}", false},
	{"did not find expected '-' indicator", "a line that is no item of the list above it",
		"begin each item with `- `, all indented alike", false},
	{"block sequence entries are not allowed", "an item of a list where none can be",
		"write the first item in a line of its own below the key", false},
	{"found unexpected end of stream", "a quote that is not closed",
		"close it with the quote that it began with", true},
	{"found unknown escape character", "a backslash in double quotes with a character that means nothing",
		`write two backslashes for one, or single quotes around the text`, false},
	{"found unexpected document indicator", "a quote that is not closed before the document ends",
		"close it with the quote that it began with", true},
	{"did not find expected node content", "a value is missing in brackets or braces, or they are not closed",
		"write [first, second] or {key: value}", false},
	{"unknown anchor", "a value that begins with *, which YAML takes for the name of another value", "put it in quotes", false},
	{"did not find expected comment or line break", "a value that begins with | or >, which YAML takes for a text in the lines below", "put it in quotes", false},
	{"exceeded max depth", "brackets or lines nested deeper than in any configuration",
		"see that it is the configuration", false},
}

// addSyntaxError records an error of the YAML parser, with the most specific explanation and
// position that it can determine.
func (r *Report) addSyntaxError(err error) {
	le, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		r.addFileError(Pos{}, "not YAML: "+err.Error(), "see that it is the configuration")
		return
	}
	pos := Pos{le.Mark.Line, le.Mark.Column}
	// Include the previous line in the search: a mistake there may only be detected on this line.
	from := min(cmp.Or(le.ContextMark.Line, pos.Line), pos.Line-1)
	if strings.Contains(le.Message, "<document start>") {
		from = 1 // the parser read everything before this point as one scalar
	}
	if r.reportFakeSpaceInLines(from, pos.Line) {
		return
	}
	text, hint := le.Message+humanize.Prefixed(" ", le.ContextMsg), "correct the indentation (spaces only), quotes or brackets before this place"
	for _, n := range syntaxHelpTable {
		if strings.Contains(le.Message, n.match) {
			text, hint = n.text, n.hint
			if n.useContextPos && le.ContextMark.Line > 0 {
				pos = Pos{le.ContextMark.Line, le.ContextMark.Column}
			}
			break
		}
	}
	if c := r.src.runeAt(pos); strings.Contains(le.Message, "cannot start any token") && c != 0 {
		text, hint = fmt.Sprintf("no value begins with %c", c), "put it in quotes"
		if c == '\t' {
			text, hint = "a tab where the line is indented", "indent with spaces"
		} else if c == '`' {
			hint = "remove it, and the one at the end of the value"
		}
	}
	if le.ContextMark.Line > 0 && le.ContextMark.Line != pos.Line {
		hint += fmt.Sprintf("; it began in line %d", le.ContextMark.Line)
	}
	if conflictMarker.MatchString(r.src.line(pos.Line)) {
		text, hint = "two versions of the file that were not merged", "keep one of the two sides, and remove the marks"
	}
	if strings.HasPrefix(strings.TrimSpace(r.src.line(pos.Line)), "```") {
		text, hint = "the mark of a block of code in Markdown", "remove this line, and the one that ends the block"
	}
	// Check the previous line too: a mistake there may only be detected on this line.
	for _, lineNum := range []int{pos.Line, pos.Line - 1} {
		line, _, _ := strings.Cut(r.src.line(lineNum), " #")
		if problem, cleaned := FindPasteArtifact(line); problem != "" {
			pos, text, hint = Pos{lineNum, 1 + utf8.RuneCountInString(line[:pasteArtifactIndex(line)])}, "the line "+problem, HintFillIn
			if cleaned != "" {
				hint = HintRetype
			}
			break
		}
	}
	if line := r.src.line(pos.Line); unquotedIPv6Port.MatchString(line) {
		m := unquotedIPv6Port.FindStringSubmatchIndex(line)
		pos.Column = 1 + utf8.RuneCountInString(line[:m[2]])
		text, hint = "an address in brackets, which YAML takes for a list", "write "+strconv.Quote(line[m[2]:m[3]])
	}
	if r.src.isKeepalivedConf() {
		hint = hintImport
	}
	r.addFileError(pos, "not YAML: "+text, hint)
}

// unquotedIPv6Port matches an unquoted [ADDRESS]:PORT, which YAML mistakes for a list.
var unquotedIPv6Port = regexp.MustCompile(`(?:^|[^"'])(\[[0-9A-Fa-f:]+\]:\d+)`)

// conflictMarker matches a merge conflict marker of a version control system.
var conflictMarker = regexp.MustCompile(`^(<<<<<<<|=======|>>>>>>>)`)

// hintImport is the hint for a file that is a keepalived configuration.
const hintImport = "it looks like a configuration of keepalived: quorate import FILE makes one of quorate of it"

var keepalivedBlock = regexp.MustCompile(`(?m)^\s*(global_defs|vrrp_instance|vrrp_sync_group|virtual_server)\b[^:\n]*\{`)

// isKeepalivedConf reports whether the file looks like a keepalived configuration.
func (s *source) isKeepalivedConf() bool {
	return keepalivedBlock.MatchString(strings.Join(s.lines, "\n"))
}

// line returns line n of the file, counting from 1, or "" if there is no such line.
func (s *source) line(n int) string {
	if n < 1 || n > len(s.lines) {
		return ""
	}
	return s.lines[n-1]
}
