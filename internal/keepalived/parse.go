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

// A statement is a keyword with its values, and its block if it has one. In a block that is a
// list, each entry is a statement too.
type statement struct {
	words    wordList
	raw      string // the text from the first word to the last, for keywords that have their own rules for quotes
	block    []*statement
	hasBlock bool // whether it has a block, which may be empty
	order    int  // the number of its line, counted through all included files
	pos      filePos
}

func (s *statement) keyword() string { return s.words[0] }

// arg returns the value with the index n. It is empty if there are fewer values, or if s is nil.
func (s *statement) arg(n int) string {
	if s != nil && n+1 < len(s.words) {
		return s.words[n+1]
	}
	return ""
}

// texts are the words of a line, without quotes and escapes.
type wordList []string

// next removes the first word and returns it. It returns an empty text if there is none.
func (w *wordList) next() string {
	if len(*w) == 0 {
		return ""
	}
	first := (*w)[0]
	*w = (*w)[1:]
	return first
}

// secrets are the keywords whose values no message may show.
var secretKeywords = []string{"auth_pass", "key"}

// subject returns the beginning of the statement, by which messages name it.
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

// tokens matches the parts of a line. A part is a text in double quotes, a single brace, or a word
// up to the next space, brace or quote. If it matches a quote alone, that quote is not closed.
var tokenPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|["{}]|[^ \t\v\f\r{}"]+`)

// unescape removes the backslash before letters that would begin a comment.
var unescape = strings.NewReplacer(`\#`, "#", `\!`, "!")

// maxDepth is how deep blocks may stand in other blocks. keepalived's own grammar needs five levels.
const maxDepth = 16

// parse makes statements of lines. Each line has one statement, unless it has braces. The brace
// that begins a block may stand on the line after the keyword.
func (j *importState) parse(lines []conf.Line) []*statement {
	root := &statement{}
	open := []*statement{root}
	damaged := false // true if a line could not be read, so that a brace may be missing
	count := 0
	for order, l := range lines {
		matches := tokenPattern.FindAllStringIndex(l.Text, -1)
		count += len(matches)
		if count > maxTokens {
			j.addError(l.Pos, fmt.Sprintf("the configuration expands beyond the limit of %d words and braces", maxTokens), hintImportInParts)
			return nil
		}
		if slices.ContainsFunc(matches, func(m []int) bool { return l.Text[m[0]:m[1]] == `"` }) {
			j.addError(l.Pos, "a double quote is not closed", `close it on the same line, and write \" for a quote within`)
			damaged = true
			continue
		}
		var cur *statement
		from := 0 // the index at which cur begins
		for _, m := range matches {
			top := open[len(open)-1]
			switch w := l.Text[m[0]:m[1]]; {
			case w == "{":
				if last := top.lastBlockless(); cur == nil && last != nil && !grammar.IsBlockless(last.keyword()) {
					cur = last
				}
				if cur == nil {
					j.HasUnknown = true
					j.addFinding(l.Pos, Trap, "{", "opens nothing: keepalived ignores it, and takes the next } for that of the block around it; see whether a keyword is missing")
					continue
				}
				if len(open) > maxDepth {
					j.addError(l.Pos, fmt.Sprintf("blocks more than %d deep", maxDepth), "see that it is a keepalived.conf, and that every { has its }")
					return root.block
				}
				cur.hasBlock = true
				open = append(open, cur)
				cur = nil
			case w == "}" && top != root:
				open, cur = open[:len(open)-1], nil
			case w == "}" && damaged:
				return root.block
			case w == "}":
				j.HasUnknown = true
				j.addFinding(l.Pos, Trap, "}", "closes nothing: keepalived ignores it; see whether a { is missing above")
				cur = nil
			case cur == nil:
				if last := top.lastBlockless(); top == root && last != nil && grammar.Root[last.keyword()].Shape == grammar.Section {
					top = last
					top.hasBlock, open = true, append(open, top)
					j.HasUnknown = true
					j.addFinding(top.pos, Trap, top.subject(), "no { follows, or it stands in a comment: keepalived reads on as if it were there")
				}
				cur, from = &statement{pos: l.Pos, order: order}, m[0]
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
	if n := len(open); n > 1 && !damaged {
		last := open[n-1]
		for _, s := range open[1:] {
			if in := s.misplacedTopLevel(); in != nil {
				j.addError(last.pos, fmt.Sprintf("the { of %s, or one in it, is never closed: %s in line %d stands within it", last.subject(), in.subject(), in.pos.Line),
					"write the } that is missing before that")
				return nil
			}
		}
		j.HasUnknown = true
		j.addFinding(last.pos, Trap, last.subject(), "its { is never closed: keepalived closes it at the end of the file")
	}
	return root.block
}

// bare returns the last statement in the block if that has no block of its own, and else nil.
func (s *statement) lastBlockless() *statement {
	if n := len(s.block); n > 0 && !s.block[n-1].hasBlock {
		return s.block[n-1]
	}
	return nil
}

// swallowed returns the first statement in the block that belongs to the top level of a file. There is one if the brace that
// should close the block is missing.
func (s *statement) misplacedTopLevel() *statement {
	first, _ := slicesx.Find(s.block, func(in *statement) bool { return in.hasBlock && grammar.Root[in.keyword()].Shape != 0 })
	return first
}
