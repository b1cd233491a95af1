package keepalived

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/keepalived/grammar"
)

// filterStatements checks the statements of a block against the grammar and returns those that need
// translating. The others go into the import report: unknown and malformed statements, and those
// for which the grammar already says how they are handled. The scope describes the block in
// messages.
func (n *node) filterStatements(known grammar.Keywords, scope string, all []*statement) []*statement {
	var out []*statement
	for _, s := range all {
		k, ok := known[s.keyword()]
		switch {
		case !ok:
			n.reportUnknown(known, scope, s)
		case k.Shape == grammar.Value && s.hasBlock:
			n.reject(s, s.keyword()+" takes no block", "put each keyword and its value on a separate line")
		case k.Shape == grammar.Value && grammar.LacksValue(s.words):
			n.reject(s, s.keyword()+" has no value, so keepalived would not start",
				"add a value; note that # and ! start a comment")
		case (k.Shape == grammar.Section || k.Shape == grammar.Entries) && !s.hasBlock:
			n.reject(s, s.keyword()+" has no block", "enclose its contents in { … }")
		case k.Shape == grammar.Opaque && !s.hasBlock:
			n.report(s, Trap, "no block follows, so keepalived consumes everything up to the next } and misreads the "+
				"nesting after it; the import skips only this line")
		case k.Translated:
			out = append(out, s)
			n.reportSurplus(known, s)
		case slices.Contains(strings.Fields(k.HarmlessValues), s.arg(0)),
			k.Class == Lost && k.Shape == grammar.Value && isOff(s.arg(0)),
			k.Class == "" && k.StandaloneLoss == "":
			// quorate does not need the keyword, so only other words on its line matter.
			n.reportSurplus(known, s)
		case k.Class == "" && n.isStandalone():
			n.report(s, Lost, k.StandaloneLoss)
		case k.Class == "":
			n.reportSurplus(known, s)
			if k.ClusterChange != "" {
				n.report(s, Changed, k.ClusterChange)
			}
		case k.Class == LVS && n.balancer.first == nil:
			n.report(s, LVS, "quorate has no load balancer; the file has no virtual_server, so this matters only if "+
				"another program configures IPVS")
		default:
			n.report(s, k.Class, k.Text)
		}
	}
	return out
}

// reportSurplus reports the parts of s for which its keyword has no use: words beyond its arguments, and
// blocks within a list.
func (n *node) reportSurplus(known grammar.Keywords, s *statement) {
	k := known[s.keyword()]
	surplus := s.words[1+min(grammar.MaxArguments(s.keyword(), k), len(s.words)-1):]
	if len(surplus) > 0 && known[surplus[0]].Shape != 0 && k.Shape == grammar.Value {
		n.addFinding(s.pos, Trap, surplus[0], "keepalived reads only one keyword per line and ignores this one; "+
			"move it to its own line")
	} else {
		n.reportUnread(s, surplus)
	}
	if k.Shape != grammar.Entries {
		return
	}
	for _, entry := range s.block {
		for _, inner := range entry.block {
			n.report(inner, Lost, "an entry of %s takes no block; put its options after it, without braces",
				s.keyword())
		}
	}
}

// reportUnread reports the words at the end of s that nothing reads, if there are any. It quotes only
// the first, because a later one may be a password.
func (n *node) reportUnread(s *statement, words []string) {
	if len(words) > 0 {
		n.addFinding(s.pos, Trap, cmp.Or(words[0], `""`), "not an argument of %s, so this word and the rest of the line "+
			"are not imported; remove them, or start a comment with #", s.keyword())
	}
}

// isOff reports whether arg is one of keepalived's spellings of false.
func isOff(arg string) bool { return arg == "off" || arg == "false" || arg == "no" }

// conflictMarker matches a merge conflict marker of a version control system.
var conflictMarker = regexp.MustCompile(`^(<{7}|={7}|>{7})$`)

// suggestKeyword returns a message suffix that suggests the known keyword closest to word, or "" if
// none is close or maxSuggestions words have been looked up.
func (st *importState) suggestKeyword(known grammar.Keywords, word string) string {
	if st.suggestions == maxSuggestions {
		return ""
	}
	st.suggestions++
	if near, ok := values.Nearest(word, slices.Sorted(maps.Keys(known))); ok {
		return "; did you mean " + near + "?"
	}
	return ""
}

func (n *node) reportUnknown(known grammar.Keywords, scope string, s *statement) {
	text := fmt.Sprintf("unknown keyword %q %s", s.keyword(), scope)
	if s.hasBlock {
		text += "; keepalived treats its } as the end of the enclosing block, so the rest of that block has no effect"
		n.reject(s, text+n.suggestKeyword(known, s.keyword()), "correct or remove it, or skip it with --lenient")
		return
	}
	n.HasUnknown = true
	text += ": ignored by keepalived and by the import" + n.suggestKeyword(known, s.keyword())
	if conflictMarker.MatchString(s.keyword()) {
		text = "unresolved merge conflict: keepalived reads both sides, and the later one usually wins; keep only one side"
	}
	n.report(s, Trap, text)
}
