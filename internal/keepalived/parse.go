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
	words  texts
	raw    string // the text from the first word to the last, for keywords that have their own rules for quotes
	block  []*statement
	braces bool // whether it has a block, which may be empty
	order  int  // the number of its line, counted through all included files
	at     pos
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
type texts []string

// next removes the first word and returns it. It returns an empty text if there is none.
func (w *texts) next() string {
	if len(*w) == 0 {
		return ""
	}
	first := (*w)[0]
	*w = (*w)[1:]
	return first
}

// secrets are the keywords whose values no message may show.
var secrets = []string{"auth_pass", "key"}

// subject returns the beginning of the statement, by which messages name it.
func (s *statement) subject() string {
	if slices.Contains(secrets, s.keyword()) {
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
var tokens = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|["{}]|[^ \t\v\f\r{}"]+`)

// unescape removes the backslash before letters that would begin a comment.
var unescape = strings.NewReplacer(`\#`, "#", `\!`, "!")

// maxDepth is how deep blocks may stand in other blocks. keepalived's own grammar needs five levels.
const maxDepth = 16

// parse makes statements of lines. Each line has one statement, unless it has braces. The brace
// that begins a block may stand on the line after the keyword.
func (j *job) parse(lines []conf.Line) []*statement {
	root := &statement{}
	open := []*statement{root}
	damaged := false // true if a line could not be read, so that a brace may be missing
	count := 0
	for order, l := range lines {
		places := tokens.FindAllStringIndex(l.Text, -1)
		count += len(places)
		if count > maxTokens {
			j.wrong(l.Pos, fmt.Sprintf("the configuration expands beyond the limit of %d words and braces", maxTokens), importInParts)
			return nil
		}
		if slices.ContainsFunc(places, func(m []int) bool { return l.Text[m[0]:m[1]] == `"` }) {
			j.wrong(l.Pos, "a double quote is not closed", `close it on the same line, and write \" for a quote within`)
			damaged = true
			continue
		}
		var cur *statement
		from := 0 // the index at which cur begins
		for _, m := range places {
			top := open[len(open)-1]
			switch w := l.Text[m[0]:m[1]]; {
			case w == "{":
				if last := top.bare(); cur == nil && last != nil && !grammar.Blockless(last.keyword()) {
					cur = last
				}
				if cur == nil {
					j.Unknown = true
					j.add(l.Pos, Trap, "{", "opens nothing: keepalived ignores it, and takes the next } for that of the block around it; see whether a keyword is missing")
					continue
				}
				if len(open) > maxDepth {
					j.wrong(l.Pos, fmt.Sprintf("blocks more than %d deep", maxDepth), "see that it is a keepalived.conf, and that every { has its }")
					return root.block
				}
				cur.braces = true
				open = append(open, cur)
				cur = nil
			case w == "}" && top != root:
				open, cur = open[:len(open)-1], nil
			case w == "}" && damaged:
				return root.block
			case w == "}":
				j.Unknown = true
				j.add(l.Pos, Trap, "}", "closes nothing: keepalived ignores it; see whether a { is missing above")
				cur = nil
			case cur == nil:
				if last := top.bare(); top == root && last != nil && grammar.Root[last.keyword()].Shape == grammar.Section {
					top = last
					top.braces, open = true, append(open, top)
					j.Unknown = true
					j.add(top.at, Trap, top.subject(), "no { follows, or it stands in a comment: keepalived reads on as if it were there")
				}
				cur, from = &statement{at: l.Pos, order: order}, m[0]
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
			if in := s.swallowed(); in != nil {
				j.wrong(last.at, fmt.Sprintf("the { of %s, or one in it, is never closed: %s in line %d stands within it", last.subject(), in.subject(), in.at.Line),
					"write the } that is missing before that")
				return nil
			}
		}
		j.Unknown = true
		j.add(last.at, Trap, last.subject(), "its { is never closed: keepalived closes it at the end of the file")
	}
	return root.block
}

// bare returns the last statement in the block if that has no block of its own, and else nil.
func (s *statement) bare() *statement {
	if n := len(s.block); n > 0 && !s.block[n-1].braces {
		return s.block[n-1]
	}
	return nil
}

// swallowed returns the first statement in the block that belongs to the top level of a file. There is one if the brace that
// should close the block is missing.
func (s *statement) swallowed() *statement {
	first, _ := slicesx.Find(s.block, func(in *statement) bool { return in.braces && grammar.Root[in.keyword()].Shape != 0 })
	return first
}
