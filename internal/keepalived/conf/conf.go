// Package conf implements the preprocessing that keepalived applies to keepalived.conf before
// parsing keywords. It strips comments, evaluates @config-id conditions, reads included files,
// substitutes $NAME variables, and expands ~SEQ and ~LST loops.
package conf

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/config/yamlfile"
)

// maxLineLen is keepalived's line length limit in bytes. Depending on its version, keepalived
// ignores or splits a line of this length or more.
const maxLineLen = 1024

// Pos identifies a line of a file. Lines start at 1, and 0 refers to the whole file.
type Pos struct {
	File string
	Line int
}

// String formats the position as file:line, or as the file name alone for line 0.
func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d", p.File, p.Line)
}

// Line is a preprocessed line: its comment and condition are removed, and its variables are
// substituted.
type Line struct {
	Text string
	Pos
}

// Diagnostic is an error in a line, a warning that keepalived reads the line in a surprising way,
// or a record that the line was skipped.
type Diagnostic struct {
	Pos
	Subject, Text string
	Hint          string // how to fix an error; empty if keepalived accepts the line
	Skippable     bool   // the other lines remain meaningful without this one
	// OnlyFor is set if the line was skipped because of its condition, and holds the config-id in
	// that condition. A leading ^ means that the line is for all other config-ids.
	OnlyFor string
	// ConfigIDUsed is true if any condition in the files mentions the config-id that was passed to
	// Read.
	ConfigIDUsed bool
}

// A reader preprocesses the files of one node.
type reader struct {
	fsys     *lookupFS
	configID string
	isCopy   bool // see File.IsCopy

	defs            map[string]definition
	out             []Line
	included        []Inclusion
	diags           []Diagnostic
	includeStack    []string // paths of the files being read; each includes the next
	displayStack    []string // the files of includeStack, as named in messages
	configIDUsed    bool     // a condition mentions configID
	stopped         bool     // a limit was exceeded, so nothing more is read
	hasPlaceholders bool     // the input contains unexpanded template placeholders

	steps    int // counts against maxSteps
	expanded int // counts against maxExpanded
	input    int // counts against maxInput
}

// Read preprocesses f as keepalived would. It returns only diagnostics if a limit was exceeded,
// because truncated input would have unbalanced braces, or if there are unexpanded placeholders,
// because their braces would be parsed as blocks.
func Read(fsys fs.FS, f File) ([]Line, []Inclusion, []Diagnostic) {
	r := &reader{fsys: &lookupFS{FS: fsys}, configID: f.ConfigID, isCopy: f.IsCopy, defs: map[string]definition{}}
	r.readFile(f.Path, f.Name)
	for i := range r.diags {
		r.diags[i].ConfigIDUsed = r.configIDUsed
	}
	if r.stopped || r.hasPlaceholders {
		return nil, nil, r.diags
	}
	return r.out, r.included, r.diags
}

func (r *reader) addError(pos Pos, text, hint string) {
	r.diags = append(r.diags, Diagnostic{Pos: pos, Text: text, Hint: hint})
}

func (r *reader) addWarning(pos Pos, subject, text string) {
	r.diags = append(r.diags, Diagnostic{Pos: pos, Subject: subject, Text: text})
}

// readFile preprocesses one file and the files that it includes.
func (r *reader) readFile(name, displayName string) {
	pos := Pos{File: displayName}
	if slices.Contains(r.includeStack, name) {
		r.addError(pos, "includes itself: "+strings.Join(append(r.displayStack, displayName), " → "),
			"remove one of the include lines")
		return
	}
	raw, err := r.load(name)
	r.input += len(raw)
	text := yamlfile.DecodeBOM(raw)
	problem, hint := yamlfile.CheckWideEncoding(text)
	switch {
	case err != nil:
		problem = "cannot be read: " + err.Error()
		hint = hintCheckFile
	case len(bytes.TrimSpace(text)) == 0 && len(r.includeStack) == 0:
		problem = "the file is empty"
		hint = hintCheckFile
	case problem == "" && bytes.IndexByte(text, 0) >= 0:
		problem = "is not a text file: it contains a NUL byte"
		hint = hintCheckFile
	case problem == "" && endsLinesWithCR(text):
		problem = "has CR line endings, so keepalived reads it as a single line"
		hint = `convert it with tr '\r' '\n'`
	case !bytes.Equal(text, raw):
		r.addWarning(pos, "", "starts with a byte order mark or is encoded in UTF-16, which keepalived does not "+
			"support; save the file as UTF-8 without a BOM")
	}
	if problem != "" {
		r.addError(pos, problem, hint)
		return
	}
	r.includeStack = append(r.includeStack, name)
	r.displayStack = append(r.displayStack, displayName)
	defer func() {
		r.includeStack = r.includeStack[:len(r.includeStack)-1]
		r.displayStack = r.displayStack[:len(r.displayStack)-1]
	}()
	lines := strings.Split(string(text), "\n")
	vars := map[string]string{}
	for i := 0; i < len(lines) && !r.stopped; i++ {
		pos.Line = i + 1
		text := r.cleanLine(lines[i], pos)
		m := definitionLine.FindStringSubmatch(text)
		if m == nil {
			r.expandLine(text, pos, vars, 0)
			continue
		}
		def := definition{strings.TrimSpace(m[2])}
		for i+1 < len(lines) && !r.stopped {
			r.charge(Pos{displayName, i + 1}, 0)
			last := &def[len(def)-1]
			more, ok := strings.CutSuffix(strings.TrimRight(*last, " \t"), `\`)
			if !ok {
				break
			}
			*last = more
			i++
			def = append(def, r.cleanLine(lines[i], Pos{displayName, i + 1}))
		}
		if _, keep := r.applyCondition(text, pos); keep {
			r.defs[m[1]] = def
		}
	}
}

// endsLinesWithCR reports whether text has several lines that are separated only by CR.
func endsLinesWithCR(text []byte) bool {
	text = bytes.TrimSpace(text)
	return bytes.ContainsRune(text, '\r') && !bytes.ContainsRune(text, '\n')
}

const hintCheckFile = "check that this is the keepalived.conf, and that it is complete"

func (r *reader) load(name string) ([]byte, error) {
	f, err := r.fsys.Open(name)
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, pe.Err // the message already includes the path
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(b) > maxFile {
		return nil, fmt.Errorf("larger than %d bytes", maxFile)
	}
	return b, err
}

// cleanLine strips the line ending and the comment from a line, and diagnoses encoding and
// copy-and-paste problems. It returns "" if the line is unusable.
func (r *reader) cleanLine(text string, pos Pos) string {
	text = strings.TrimRight(text, "\r")
	cut := len(beforeComment.FindString(text))
	if cut >= maxLineLen {
		text := fmt.Sprintf("the line has %d bytes, but keepalived reads fewer than %d, and its handling of the rest "+
			"depends on the version", len(text), maxLineLen)
		r.diags = append(r.diags, Diagnostic{
			Pos:       pos,
			Text:      text,
			Hint:      "split the line, or skip it with --lenient",
			Skippable: true,
		})
		return ""
	}
	first, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	if freeFormLine.MatchString(text) && cut < len(text) && strings.IndexByte(" \t{}\"", text[cut-1]) < 0 {
		r.addWarning(pos, first, fmt.Sprintf("%c starts a comment even inside a word, so keepalived ignores the rest "+
			"of the line; put the value in double quotes", text[cut]))
	}
	text = text[:cut]
	if !utf8.ValidString(text) {
		r.addError(pos, "is not UTF-8 text", yamlfile.HintConvertToUTF8)
		return ""
	}
	if found := yamlfile.TemplatePlaceholder.FindString(text); found != "" && !freeFormLine.MatchString(text) {
		r.reportPlaceholder(pos, found, "")
		return ""
	}
	if problem, cleaned := yamlfile.FindPasteArtifact(text); cleaned != "" && !curlyCommand.MatchString(text) {
		if strings.Contains(text, "auth_pass") {
			problem = "contains a typographic or invisible character"
		}
		r.addWarning(pos, first, problem+"; keepalived treats it as part of the value")
	}
	text, _ = yamlfile.NormalizeSpaces(text)
	return text
}

// curlyCommand matches a command in curly quotes, for which the importer has a finding of its own.
var curlyCommand = regexp.MustCompile(`^\s*(?:script|notify\w*)\s+[“”„‟‘’‚‛]`)

// freeFormLine matches a line whose argument may contain any characters: a command, or a password
// that does not start with a brace.
var freeFormLine = regexp.MustCompile(`^\s*(?:(?:script|notify\w*|quorum_\w+|misc_path)\s|auth_pass\s+[^{])`)

func (r *reader) reportPlaceholder(pos Pos, found, extraHint string) {
	r.hasPlaceholders = true
	r.addError(pos, found+" is an unfilled template placeholder", yamlfile.HintFillIn+extraHint)
}

// beforeComment matches a line up to the first # or ! that is neither escaped nor in double quotes.
var beforeComment = regexp.MustCompile(`^(?:[^"\\#!]|\\.?|"(?:[^"\\]|\\.?)*"?)*`)

// conditional matches a line that starts with @ID, for the host with that config-id, or with @^ID,
// for all other hosts.
var conditional = regexp.MustCompile(`^[ \t]*@((\^?)([^ \t]*))(.*)`)

// applyCondition strips a leading @ID condition from a line and reports whether the line applies to
// r.configID. For a line that does not apply it records a diagnostic, unless the previous
// diagnostic is identical.
func (r *reader) applyCondition(text string, pos Pos) (rest string, keep bool) {
	m := conditional.FindStringSubmatch(text)
	if m == nil {
		return text, true
	}
	r.configIDUsed = r.configIDUsed || m[3] == r.configID
	keep = (m[3] == r.configID) == (m[2] == "")
	diag := Diagnostic{Pos: pos, OnlyFor: m[1]}
	if !keep && (len(r.diags) == 0 || r.diags[len(r.diags)-1] != diag) {
		r.diags = append(r.diags, diag)
	}
	return m[4], keep
}

// includeKeywords lists the variants of the include keyword. They differ in strictness in
// keepalived, but are treated alike here.
var includeKeywords = []string{"include", "includer", "includem", "includew", "includeb", "includea"}

// include reads all files that match pattern. A relative pattern is resolved against the directory
// of the including file.
func (r *reader) include(pattern string, pos Pos) {
	pattern = strings.Trim(pattern, `"`)
	if pattern == "" {
		r.addError(pos, "include without a file", "add the file name")
		return
	}
	dir := path.Dir(r.includeStack[len(r.includeStack)-1])
	displayDir := path.Dir(r.displayStack[len(r.displayStack)-1])
	found := false
	for _, p := range r.expandBraces(pattern, pos) {
		name := path.Join(dir, p)
		isFromHost := false
		if path.IsAbs(p) {
			name, isFromHost = r.resolveAbsolute(p)
		}
		all, err := fs.Glob(r.fsys, name)
		if err != nil {
			r.addError(pos, fmt.Sprintf("include %s: %v", pattern, err), "correct the pattern")
			return
		}
		all = slices.DeleteFunc(all, r.isDir)
		if r.fsys.exhausted() {
			r.stop(pos, lookupLimit)
		}
		for _, m := range all {
			if len(r.includeStack) > maxDepth {
				r.stop(pos, includeDepthLimit)
			}
			if r.stopped {
				return
			}
			found = true
			displayName := "/" + m
			if rest, inDir := strings.CutPrefix(m, dir+"/"); !path.IsAbs(p) && (inDir || dir == ".") {
				displayName = path.Join(displayDir, rest)
			}
			// Opening a FIFO would block for ever. readFile reports a file that cannot be examined.
			if info, err := fs.Stat(r.fsys, m); err == nil && !info.Mode().IsRegular() {
				r.addError(pos, "include "+pattern+": "+displayName+" is not a regular file", "remove it, or narrow the pattern")
				continue
			}
			r.included = append(r.included, Inclusion{pos, pattern, m, isFromHost})
			r.readFile(m, displayName)
			if r.input > maxInput {
				r.stop(pos, inputLimit)
			}
		}
	}
	switch {
	case found || r.stopped:
	case strings.ContainsAny(pattern, "*?[{"):
		r.addWarning(pos, "include "+pattern,
			"no file matches; if the node has such files, copy them next to this file and import again")
	default:
		r.diags = append(r.diags, Diagnostic{
			Pos:       pos,
			Subject:   "include " + pattern,
			Text:      "no such file",
			Hint:      "copy it next to this file, or skip it with --lenient",
			Skippable: true,
		})
	}
}

// expandBraces expands the {a,b} alternatives in pattern. It returns nil if that exceeds a limit.
func (r *reader) expandBraces(pattern string, pos Pos) (out []string) {
	pending := []string{pattern} // a stack; the next pattern is last
	for len(pending) > 0 && !r.stopped {
		p := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		before, rest, open := strings.Cut(p, "{")
		inner, after, closed := strings.Cut(rest, "}")
		if !open || !closed {
			out = append(out, p)
			continue
		}
		alternatives := strings.Split(inner, ",")
		if len(out)+len(pending)+len(alternatives) > maxAlternatives {
			r.stop(pos, alternativesLimit)
		}
		r.charge(pos, len(inner)+len(alternatives)*(len(before)+len(after)))
		if r.stopped {
			return nil
		}
		for _, alt := range slices.Backward(alternatives) {
			pending = append(pending, before+alt+after)
		}
	}
	return out
}
