// Package conf does with a keepalived.conf what keepalived does before it looks for keywords. It
// removes comments and lines for other hosts, reads included files, replaces names by their
// values, and repeats lines.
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

// maxLine is keepalived's own limit: it ignores a line of so many bytes or more, or takes it for
// several lines, depending on its version.
const maxLine = 1024

// A Pos is a line of a file. The first line has the number 1, and 0 means the whole file.
type Pos struct {
	File string
	Line int
}

// String returns file:line, which editors understand.
func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d", p.File, p.Line)
}

// A Line is a line without its comment and condition, and with the values of names.
type Line struct {
	Text string
	Pos
}

// A Note says what is wrong with a line, or that keepalived reads it in another way than it seems.
type Note struct {
	Pos
	Subject, Text string
	Do            string // what to do about it; empty if keepalived accepts the line
	Spare         bool   // true if the other lines still make sense without this one
	// Only is set for a line that was left out because it is for another config-id, and is that
	// config-id. With a ^ before it, the line is for all others.
	Only string
	// Here is true if any line of the files names the config-id that they were read with.
	Here bool
}

// A reader reads one node's files.
type reader struct {
	fsys *lookupFS
	id   string // the config-id

	defs   map[string]definition
	out    []Line
	notes  []Note
	within []string // the paths of the files that are being read; each one includes the next
	shown  []string // the names of the same files in messages
	named  bool     // true if a line names the config-id
	full   bool     // true if a bound was reached, so that nothing more is read
	blank  bool     // true if there are placeholders that were never filled in

	steps    int // counts against maxSteps
	expanded int // counts against maxExpanded
	input    int // counts against maxInput
}

// Read reads the file at a path as keepalived with the config-id id would. Notes call the file by name. It returns no lines if
// a bound was reached, because the missing end would leave braces open. It also returns none if placeholders were not filled
// in, because their braces would be taken for blocks.
func Read(fsys fs.FS, path, name, id string) ([]Line, []Note) {
	r := &reader{fsys: &lookupFS{FS: fsys}, id: id, defs: map[string]definition{}}
	r.file(path, name)
	for i := range r.notes {
		r.notes[i].Here = r.named
	}
	if r.full || r.blank {
		return nil, r.notes
	}
	return r.out, r.notes
}

func (r *reader) wrong(at Pos, text, do string) {
	r.notes = append(r.notes, Note{Pos: at, Text: text, Do: do})
}

func (r *reader) trap(at Pos, subject, text string) {
	r.notes = append(r.notes, Note{Pos: at, Subject: subject, Text: text})
}

// file reads one file and all files that it includes.
func (r *reader) file(name, shown string) {
	at := Pos{File: shown}
	if slices.Contains(r.within, name) {
		r.wrong(at, "includes itself: "+strings.Join(append(r.shown, shown), " → "), "remove one of the include lines")
		return
	}
	saved, err := r.load(name)
	r.input += len(saved)
	text := yamlfile.Marked(saved)
	wide, do := yamlfile.Wide(text)
	switch {
	case err != nil:
		wide, do = "cannot be read: "+err.Error(), seeWhole
	case len(bytes.TrimSpace(text)) == 0 && len(r.within) == 0:
		wide, do = "the file is empty", seeWhole
	case wide == "" && bytes.IndexByte(text, 0) >= 0:
		wide, do = "is not text: there is a zero byte", seeWhole
	case wide == "" && endsLinesWithCR(text):
		wide, do = "its lines end with a carriage return alone, so keepalived reads them as one line", `convert it with tr '\r' '\n'`
	case !bytes.Equal(text, saved):
		r.trap(at, "", "begins with a byte-order mark or is saved as UTF-16, which keepalived does not understand; save the file as UTF-8 without a mark")
	}
	if wide != "" {
		r.wrong(at, wide, do)
		return
	}
	r.within, r.shown = append(r.within, name), append(r.shown, shown)
	defer func() {
		r.within, r.shown = r.within[:len(r.within)-1], r.shown[:len(r.shown)-1]
	}()
	lines, vars := strings.Split(string(text), "\n"), map[string]string{}
	for i := 0; i < len(lines) && !r.full; i++ {
		at.Line = i + 1
		text := r.clean(lines[i], at)
		m := definitionOf.FindStringSubmatch(text)
		if m == nil {
			r.line(text, at, vars, 0)
			continue
		}
		def := definition{strings.TrimSpace(m[2])}
		for i+1 < len(lines) && !r.full {
			r.charge(Pos{shown, i + 1}, 0)
			last := &def[len(def)-1]
			more, ok := strings.CutSuffix(strings.TrimRight(*last, " \t"), `\`)
			if !ok {
				break
			}
			*last = more
			i++
			def = append(def, r.clean(lines[i], Pos{shown, i + 1}))
		}
		if _, keep := r.condition(text, at); keep {
			r.defs[m[1]] = def
		}
	}
}

// endsLinesWithCR reports whether text has several lines that are separated only by CR.
func endsLinesWithCR(text []byte) bool {
	text = bytes.TrimSpace(text)
	return bytes.ContainsRune(text, '\r') && !bytes.ContainsRune(text, '\n')
}

const seeWhole = "see that it is the keepalived.conf, and whole"

func (r *reader) load(name string) ([]byte, error) {
	f, err := r.fsys.Open(name)
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, pe.Err // the message has the path already
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(b) > maxFile {
		return nil, fmt.Errorf("longer than %d bytes", maxFile)
	}
	return b, err
}

// clean removes a line's end and comment. It returns an empty text if the line cannot be used.
func (r *reader) clean(text string, at Pos) string {
	text = strings.TrimRight(text, "\r")
	cut := len(beforeComment.FindString(text))
	if cut >= maxLine {
		text := fmt.Sprintf("a line of %d bytes: keepalived reads less than %d, and what it makes of the rest depends on its version", len(text), maxLine)
		r.notes = append(r.notes, Note{Pos: at, Text: text, Do: "make several lines of it, or leave it out with --lenient", Spare: true})
		return ""
	}
	first, _, _ := strings.Cut(strings.TrimSpace(text), " ")
	if free.MatchString(text) && cut < len(text) && strings.IndexByte(" \t{}\"", text[cut-1]) < 0 {
		r.trap(at, first, fmt.Sprintf("%c begins a comment also within a word, so keepalived has only what is before it; write it in double quotes", text[cut]))
	}
	text = text[:cut]
	if !utf8.ValidString(text) {
		r.wrong(at, "is not UTF-8 text", yamlfile.ToUTF8)
		return ""
	}
	if found := yamlfile.Template.FindString(text); found != "" && !free.MatchString(text) {
		r.placeholder(at, found, "")
		return ""
	}
	if what, meant := yamlfile.Pasted(text); meant != "" {
		if strings.Contains(text, "auth_pass") {
			what = "has a character in it that no keyboard has"
		}
		r.trap(at, first, what+"; keepalived takes it for a letter of the value")
	}
	text, _ = yamlfile.Spaced(text)
	return text
}

// free matches a line whose value may have any characters: a command, or a password that does not begin with a brace.
var free = regexp.MustCompile(`^\s*(?:(?:script|notify\w*|quorum_\w+|misc_path)\s|auth_pass\s+[^{])`)

func (r *reader) placeholder(at Pos, found, or string) {
	r.blank = true
	r.wrong(at, found+" is a placeholder that was never filled in", yamlfile.FillIn+or)
}

// beforeComment matches a line up to the first # or ! that is neither escaped nor in double quotes.
var beforeComment = regexp.MustCompile(`^(?:[^"\\#!]|\\.?|"(?:[^"\\]|\\.?)*"?)*`)

// conditional matches a line that is for the host with a config-id, or with a ^ for all others.
var conditional = regexp.MustCompile(`^[ \t]*@((\^?)([^ \t]*))(.*)`)

// condition removes @id from the beginning of a line, and reports whether the line is for this
// config-id. If not, it notes that, but not twice in a row.
func (r *reader) condition(text string, at Pos) (rest string, keep bool) {
	m := conditional.FindStringSubmatch(text)
	if m == nil {
		return text, true
	}
	r.named = r.named || m[3] == r.id
	keep = (m[3] == r.id) == (m[2] == "")
	note := Note{Pos: at, Only: m[1]}
	if !keep && (len(r.notes) == 0 || r.notes[len(r.notes)-1] != note) {
		r.notes = append(r.notes, note)
	}
	return m[4], keep
}

// includes are the forms of the include keyword. In keepalived some of them are stricter than
// others. Here all are equally strict.
var includes = []string{"include", "includer", "includem", "includew", "includeb", "includea"}

// include reads all files that match the pattern. A relative pattern begins at the directory of the
// file that has the line.
func (r *reader) include(pattern string, at Pos) {
	pattern = strings.Trim(pattern, `"`)
	if pattern == "" {
		r.wrong(at, "include without a file", "name the file")
		return
	}
	dir, shownDir := path.Dir(r.within[len(r.within)-1]), path.Dir(r.shown[len(r.shown)-1])
	found := false
	for _, p := range r.expandBraces(pattern, at) {
		name := path.Join(dir, p)
		if path.IsAbs(p) {
			name = path.Clean(p)[1:]
		}
		all, err := fs.Glob(r.fsys, name)
		if err != nil {
			r.wrong(at, fmt.Sprintf("include %s: %v", pattern, err), "correct the pattern")
			return
		}
		all = slices.DeleteFunc(all, func(m string) bool {
			info, err := fs.Stat(r.fsys, m)
			return err == nil && info.IsDir()
		})
		if r.fsys.exhausted() {
			r.stop(at, lookupLimit)
		}
		for _, m := range all {
			if len(r.within) > maxNested {
				r.stop(at, includeDepthLimit)
			}
			if r.full {
				return
			}
			found = true
			shown := "/" + m
			if rest, beside := strings.CutPrefix(m, dir+"/"); !path.IsAbs(p) && (beside || dir == ".") {
				shown = path.Join(shownDir, rest)
			}
			r.file(m, shown)
			if r.input > maxInput {
				r.stop(at, inputLimit)
			}
		}
	}
	switch {
	case found || r.full:
	case strings.ContainsAny(pattern, "*?[{"):
		r.trap(at, "include "+pattern, "there is no such file; keepalived goes on without, and so does this")
	default:
		r.notes = append(r.notes, Note{Pos: at, Subject: "include " + pattern, Text: "there is no such file",
			Do: "copy it beside this one, or leave it out with --lenient", Spare: true})
	}
}

// expandBraces returns the patterns that a pattern with {a,b} stands for, or nil if it exceeds a
// limit.
func (r *reader) expandBraces(pattern string, at Pos) (out []string) {
	pending := []string{pattern} // a stack; the next pattern is last
	for len(pending) > 0 && !r.full {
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
			r.stop(at, alternativesLimit)
		}
		r.charge(at, len(inner)+len(alternatives)*(len(before)+len(after)))
		if r.full {
			return nil
		}
		for _, alt := range slices.Backward(alternatives) {
			pending = append(pending, before+alt+after)
		}
	}
	return out
}
