package keepalived

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/keepalived/conf"
	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A statement is a keyword with its arguments and an optional block. Each entry of a list block is
// also a statement.
type statement struct {
	words wordList
	// Source text from the first word to the last, for keywords with their own quoting rules.
	raw      string
	block    []*statement
	hasBlock bool // true even if the block is empty
	order    int  // line index across all included files
	pos      filePos
}

func (s *statement) keyword() string { return s.words[0] }

// contains reports whether the block of s has the keyword, even if that is not imported.
func (s *statement) contains(keyword string) bool { return s.find(keyword) != nil }

// find returns the first statement with the keyword in the block of s, or nil.
func (s *statement) find(keyword string) *statement {
	first, _ := slicesx.Find(s.block, func(inner *statement) bool { return inner.keyword() == keyword })
	return first
}

// arg returns argument n, counting from 0. It returns "" if there are fewer arguments or s is nil.
func (s *statement) arg(n int) string {
	if s != nil && n+1 < len(s.words) {
		return s.words[n+1]
	}
	return ""
}

// A wordList holds the words of a line, with quotes and escapes removed.
type wordList []string

// next removes and returns the first word. It returns "" if the list is empty.
func (w *wordList) next() string {
	if len(*w) == 0 {
		return ""
	}
	first := (*w)[0]
	*w = (*w)[1:]
	return first
}

// secretKeywords lists the keywords whose arguments must not appear in messages.
var secretKeywords = []string{"auth_pass", "key"}

// subject returns the start of the statement, which identifies it in messages.
func (s *statement) subject() string {
	if slices.Contains(secretKeywords, s.keyword()) {
		return s.keyword()
	}
	const maxSubject = 60
	t := strings.Join(s.words, " ")
	if len(t) > maxSubject {
		t = strings.ToValidUTF8(t[:maxSubject], "") + "…"
	}
	return t
}

// tokenPattern matches one token of a line: a double-quoted string, a brace, or a word up to the
// next space, brace or quote. A match that consists of a single quote character indicates an
// unterminated string.
var tokenPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|["{}]|[^ \t\v\f\r{}"]+`)

// unescape removes the backslash from escaped comment characters.
var unescape = strings.NewReplacer(`\#`, "#", `\!`, "!")

// maxDepth is the maximum nesting depth of blocks. keepalived's grammar needs five levels.
const maxDepth = 16

// parse builds the statement tree from preprocessed lines. Each line is one statement, unless
// braces divide it. The opening brace of a block may be on the line after its keyword.
func (st *importState) parse(lines []conf.Line) []*statement {
	root := &statement{}
	open := []*statement{root}
	damaged := false // a line was skipped as malformed, so braces may be unbalanced
	count := 0
	for order, l := range lines {
		matches := tokenPattern.FindAllStringIndex(l.Text, -1)
		count += len(matches)
		if count > maxTokens {
			st.addError(l.Pos, fmt.Sprintf("the configuration expands beyond the limit of %d words and braces",
				maxTokens), hintImportInParts)
			return nil
		}
		if slices.ContainsFunc(matches, func(m []int) bool { return l.Text[m[0]:m[1]] == `"` }) {
			st.addError(l.Pos, "unterminated double quote", `close it on the same line, and use \" for a literal quote`)
			damaged = true
			continue
		}
		var cur *statement
		from := 0 // offset of cur in the line
		for _, m := range matches {
			top := open[len(open)-1]
			switch w := l.Text[m[0]:m[1]]; {
			case w == "{":
				if last := top.lastBlockless(); cur == nil && last != nil && !grammar.IsBlockless(last.keyword()) {
					cur = last
				}
				if cur == nil {
					st.HasUnknown = true
					st.addFinding(l.Pos, Trap, "{", "unexpected opening brace: keepalived ignores it, so the next } "+
						"closes the enclosing block; check for a missing keyword")
					continue
				}
				if len(open) > maxDepth {
					st.addError(l.Pos, fmt.Sprintf("blocks are nested more than %d deep", maxDepth),
						"check that this is a keepalived.conf, and that its braces are balanced")
					return root.block
				}
				cur.hasBlock = true
				open = append(open, cur)
				cur = nil
			case w == "}" && top != root:
				open = open[:len(open)-1]
				cur = nil
			case w == "}" && damaged:
				return root.block
			case w == "}":
				st.HasUnknown = true
				st.addFinding(l.Pos, Trap, "}",
					"unmatched closing brace, which keepalived ignores; check for a missing { above")
				cur = nil
			case cur == nil:
				if top == root {
					if section := st.recoverMissingBrace(root); section != nil {
						top = section
						open = append(open, section)
					}
				}
				cur = &statement{pos: l.Pos, order: order}
				from = m[0]
				top.block = append(top.block, cur)
				fallthrough
			default:
				if w[0] == '"' {
					w = w[1 : len(w)-1]
				}
				cur.words = append(cur.words, unescape.Replace(w))
				cur.raw = l.Text[from:m[1]]
			}
		}
	}
	if len(open) > 1 && !damaged && !st.recoverUnclosed(open[1:]) {
		return nil
	}
	return root.block
}

// recoverMissingBrace checks whether the last top-level statement needs a block but has no opening
// brace. If so, it reports that, opens the block as keepalived does, and returns the statement.
func (st *importState) recoverMissingBrace(root *statement) *statement {
	last := root.lastBlockless()
	if last == nil || grammar.Root[last.keyword()].Shape != grammar.Section {
		return nil
	}
	last.hasBlock = true
	st.HasUnknown = true
	st.addFinding(last.pos, Trap, last.subject(),
		"the { is missing or commented out; keepalived continues as if it were there")
	return last
}

// recoverUnclosed reports the blocks that are still open at the end of the input, outermost first.
// It returns false, after recording an error, if they cannot simply be closed there.
func (st *importState) recoverUnclosed(open []*statement) bool {
	last := open[len(open)-1]
	for _, s := range open {
		if in := s.misplacedTopLevel(); in != nil {
			text := fmt.Sprintf("the { of %s, or one inside it, is never closed: %s on line %d is inside the block",
				last.subject(), in.subject(), in.pos.Line)
			st.addError(last.pos, text, "add the missing } before that line")
			return false
		}
	}
	st.HasUnknown = true
	st.addFinding(last.pos, Trap, last.subject(), "its { is never closed: keepalived closes it at the end of the file")
	return true
}

// lastBlockless returns the last statement in the block of s if that statement has no block of its
// own, and nil otherwise.
func (s *statement) lastBlockless() *statement {
	if n := len(s.block); n > 0 && !s.block[n-1].hasBlock {
		return s.block[n-1]
	}
	return nil
}

// misplacedTopLevel returns the first block within s that belongs at the top level of a file, or
// nil. Such a block indicates that the closing brace of s is missing.
func (s *statement) misplacedTopLevel() *statement {
	first, _ := slicesx.Find(s.block, func(in *statement) bool {
		return in.hasBlock && grammar.Root[in.keyword()].Shape != 0
	})
	return first
}
