package keepalived

import (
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
		second := known.SecondKeyword(s.words)
		switch {
		case !ok:
			n.reportUnknown(known, scope, s)
		case k.Shape == grammar.Value && s.hasBlock:
			n.reject(s, s.keyword()+" takes no block", "write each keyword on a line of its own, with its value")
		case k.Shape == grammar.Value && grammar.LacksValue(s.words):
			n.reject(s, s.keyword()+" has no value, and keepalived does not start with that", "write one after it; # and ! begin a comment")
		case (k.Shape == grammar.Section || k.Shape == grammar.Entries) && !s.hasBlock:
			n.reject(s, s.keyword()+" has no block", "write { … } around what belongs to it")
		case k.Shape == grammar.Opaque && !s.hasBlock:
			n.report(s, Trap, "no block follows, so keepalived takes all up to the next } for it, and what comes after that } stands elsewhere than it seems; here only this line counts")
		case k.Translated:
			out = append(out, s)
			if second != "" && k.Shape == grammar.Value {
				n.addFinding(s.pos, Trap, second, "keepalived reads one keyword from a line, and ignores this one; write it on a line of its own")
			}
		case slices.Contains(strings.Fields(k.HarmlessValues), s.arg(0)), k.Class == Lost && k.Shape == grammar.Value && isOff(s.arg(0)), k.Class == "" && (k.StandaloneLoss == "" || !n.isStandalone()):
			n.unneeded = append(n.unneeded, s.keyword())
		case k.Class == "":
			n.report(s, Lost, k.StandaloneLoss)
		default:
			n.report(s, k.Class, k.Text)
		}
	}
	return out
}

// isOff reports whether arg is one of keepalived's spellings of false.
func isOff(arg string) bool { return arg == "off" || arg == "false" || arg == "no" }

// conflictMarker matches a merge conflict marker of a version control system.
var conflictMarker = regexp.MustCompile(`^(<{7}|={7}|>{7})$`)

// suggestKeyword returns a message suffix that suggests the known keyword closest to word, or "" if
// none is close.
func suggestKeyword(known grammar.Keywords, word string) string {
	if near, ok := values.Nearest(word, slices.Sorted(maps.Keys(known))); ok {
		return "; " + near + " is perhaps meant"
	}
	return ""
}

func (n *node) reportUnknown(known grammar.Keywords, scope string, s *statement) {
	text := fmt.Sprintf("unknown keyword %q %s", s.keyword(), scope)
	if s.hasBlock {
		n.reject(s, text+"; keepalived ends the enclosing block at its }, so what follows there has no effect"+suggestKeyword(known, s.keyword()),
			"correct or remove it, or leave it out with --lenient")
		return
	}
	n.HasUnknown = true
	text += ": keepalived ignores it, and so does this" + suggestKeyword(known, s.keyword())
	if conflictMarker.MatchString(s.keyword()) {
		text = "two versions of the file that were not merged: keepalived reads the lines of both, and mostly the later one counts; keep one of the two"
	}
	n.report(s, Trap, text)
}
