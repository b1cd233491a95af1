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
	{"found a tab character", "tab in the indentation", "indent with spaces", false},
	{"found mixed spaces and tabs", "mixed spaces and tabs in the indentation",
		"indent with spaces", false},
	{"found tabs where space", "tab in the indentation", "indent with spaces", false},
	{"mapping values are not allowed", "a value contains `: `, or the line is indented too far",
		"quote a value that contains `: `, or align the line with the surrounding keys", false},
	{"could not find expected ':'", "missing `: ` after a key",
		"use KEY: VALUE, with a space after the colon", true},
	{"did not find expected key", "the line does not belong to any key above it",
		"align it with the surrounding keys, or close the preceding quote or bracket", false},
	{"did not find expected ',' or ']'", "missing comma or closing bracket in a list",
		"use [first, second]", false},
	{"did not find expected ',' or '}'", "missing comma or closing brace in a mapping",
		"use {key: value, other: value}", false},
	{"did not find expected '-' indicator", "the line is not an item of the list above it",
		"start each item with `- ` at the same indentation", false},
	{"block sequence entries are not allowed", "a list item is not allowed here",
		"put the first item on its own line below the key", false},
	{"found unexpected end of stream", "unterminated quoted string",
		"add the closing quote", true},
	{"found unknown escape character", "unknown escape sequence in double quotes",
		`double the backslash, or use single quotes`, false},
	{"found unexpected document indicator", "unterminated quoted string at the end of the YAML document",
		"add the closing quote", true},
	{"did not find expected node content", "missing value or closing bracket or brace",
		"use [first, second] or {key: value}", false},
	{"unknown anchor", "a value that starts with * is read as a YAML alias, but no such anchor precedes it",
		"put it in quotes, or define the anchor with &NAME above it", false},
	{"found incompatible YAML document", "unsupported YAML version", "use %YAML 1.2, or remove the line", false},
	{"did not find expected comment or line break", "a value that starts with | or > is read as a multi-line string",
		"put it in quotes", false},
	{"exceeded max depth", "nested too deeply",
		"check that this is the right file", false},
}

// addSyntaxError records an error of the YAML parser, with the most specific explanation and
// position that it can determine.
func (r *Report) addSyntaxError(err error) {
	le, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		r.addFileError(Pos{}, "invalid YAML: "+err.Error(), "check that this is the right file")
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
	pos, text, hint := r.explainParserError(le)
	if conflictMarker.MatchString(r.src.line(pos.Line)) {
		text = "unresolved merge conflict"
		hint = "keep one side, and remove the conflict markers"
	}
	if strings.HasPrefix(strings.TrimSpace(r.src.line(pos.Line)), "```") {
		text = "Markdown code fence"
		hint = "remove this line and the closing fence"
	}
	// Check the previous line too: a mistake there may only be detected on this line.
	for _, lineNum := range []int{pos.Line, pos.Line - 1} {
		line, _, _ := strings.Cut(r.src.line(lineNum), " #")
		if problem, cleaned := FindPasteArtifact(line); problem != "" {
			pos = Pos{lineNum, 1 + utf8.RuneCountInString(line[:pasteArtifactIndex(line)])}
			text = "the line " + problem
			hint = HintFillIn
			if cleaned != "" {
				hint = HintRetype
			}
			break
		}
	}
	if line := r.src.line(pos.Line); unquotedIPv6Port.MatchString(line) {
		m := unquotedIPv6Port.FindStringSubmatchIndex(line)
		pos.Column = 1 + utf8.RuneCountInString(line[:m[2]])
		text = "an unquoted address in brackets is read as a list"
		hint = "use " + strconv.Quote(line[m[2]:m[3]])
	}
	if r.src.isKeepalivedConf() {
		hint = hintImport
	}
	r.addFileError(pos, "invalid YAML: "+text, hint)
}

// explainParserError returns the position, a simpler text and a hint for an error, based on the
// parser's message.
func (r *Report) explainParserError(le *yaml.LoadError) (pos Pos, text, hint string) {
	pos = Pos{le.Mark.Line, le.Mark.Column}
	text = le.Message + humanize.Prefixed(" ", le.ContextMsg)
	hint = "check the indentation (spaces only), quotes and brackets before this position"
	for _, help := range syntaxHelpTable {
		if strings.Contains(le.Message, help.match) {
			text = help.text
			hint = help.hint
			if help.useContextPos && le.ContextMark.Line > 0 {
				pos = Pos{le.ContextMark.Line, le.ContextMark.Column}
			}
			break
		}
	}
	if c := r.src.runeAt(pos); strings.Contains(le.Message, "cannot start any token") && c != 0 {
		text = fmt.Sprintf("an unquoted value cannot start with %c", c)
		hint = "put it in quotes"
		if c == '\t' {
			text = "tab in the indentation"
			hint = "indent with spaces"
		} else if c == '`' {
			hint = "remove the backticks around the value"
		}
	}
	if le.ContextMark.Line > 0 && le.ContextMark.Line != pos.Line {
		hint += fmt.Sprintf("; it starts on line %d", le.ContextMark.Line)
	}
	return pos, text, hint
}

// unquotedIPv6Port matches an unquoted [ADDRESS]:PORT, which YAML mistakes for a list.
var unquotedIPv6Port = regexp.MustCompile(`(?:^|[^"'])(\[[0-9A-Fa-f:]+\]:\d+)`)

// conflictMarker matches a merge conflict marker of a version control system.
var conflictMarker = regexp.MustCompile(`^(<<<<<<<|=======|>>>>>>>)`)

// hintImport is the hint for a file that is a keepalived configuration.
const hintImport = "this looks like a keepalived configuration; convert it with quorate import FILE"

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
