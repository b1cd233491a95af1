package yamlfile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// typographyReplacer undoes the character substitutions of word processors, phones and input
// methods, and removes invisible characters.
var typographyReplacer = strings.NewReplacer(
	"“", `"`, "”", `"`, "„", `"`, "«", `"`, "»", `"`,
	"‘", "'", "’", "'", "‚", "'",
	"\u2010", "-", "\u2011", "-", "\u2012", "-", "–", "-", "—", "-", "−", "-",
	"…", "...", "。", ".", "、", ",",
	"\u00ad", "", "\u200b", "", "\u2060", "", "\ufeff", "",
)

// toKeyboardChars replaces typographic and full-width characters in s with their ASCII equivalents.
// If that changes s and the result is enclosed in quotes, it also strips the quotes.
func toKeyboardChars(s string) string {
	plain := typographyReplacer.Replace(strings.Map(func(r rune) rune {
		switch {
		case r >= '！' && r <= '～': // full-width forms from Chinese and Japanese input methods
			return r - '！' + '!'
		case r > unicode.MaxASCII && unicode.IsSpace(r):
			return ' '
		}
		return r
	}, s))
	last := len(plain) - 1
	quoted := last > 0 && strings.ContainsRune(`"'`, rune(plain[0])) && plain[0] == plain[last]
	if plain != s && quoted {
		return plain[1:last]
	}
	return plain
}

// HintRetype is the hint for a character that was probably introduced by copy and paste.
const HintRetype = "retype or remove the character"

// FindPasteArtifact looks for signs that s was copied from a template, an email, Markdown or a word
// processor. It returns a description of the first artifact and the probably intended text. The
// intended text is empty for a placeholder, and both results are empty if there is no artifact.
func FindPasteArtifact(s string) (problem, cleaned string) {
	if inner := strings.Trim(s, "<>"); strings.HasPrefix(s, "<") && strings.Contains(inner, "://") {
		return "is enclosed in angle brackets, like a link in an email", inner
	}
	if p := placeholder.FindString(s); p != "" {
		return fmt.Sprintf("contains an unfilled placeholder, %q", p), ""
	}
	if inner := strings.Trim(s, "`"); inner != "" && strings.HasPrefix(s, "`") && strings.HasSuffix(s, "`") {
		return "is enclosed in Markdown backticks", inner
	}
	for _, r := range s {
		if r <= unicode.MaxASCII {
			continue
		}
		if plain := toKeyboardChars(string(r)); strings.TrimSpace(plain) == "" && r > ' ' {
			return fmt.Sprintf("contains the invisible or space-like character U+%04X", r), toKeyboardChars(s)
		} else if plain != string(r) {
			return fmt.Sprintf("contains %c (U+%04X) instead of the ASCII %s", r, r, plain), toKeyboardChars(s)
		}
	}
	return "", ""
}

// pasteArtifactIndex returns the byte offset of the first placeholder in s, or else of the first
// typographic character, or -1 if there is neither.
func pasteArtifactIndex(s string) int {
	if loc := placeholder.FindStringIndex(s); loc != nil {
		return loc[0]
	}
	return strings.IndexFunc(s, func(r rune) bool { return toKeyboardChars(string(r)) != string(r) })
}

// FindPasteArtifactInText is like FindPasteArtifact for free-form text, which may contain
// typographic characters on purpose. It ignores such characters if s does not start with one and
// each has a single-character ASCII equivalent.
func FindPasteArtifactInText(s string) (problem, cleaned string) {
	first, _ := utf8.DecodeRuneInString(s)
	problem, cleaned = FindPasteArtifact(s)
	if cleaned != "" && toKeyboardChars(string(first)) == string(first) && len([]rune(cleaned)) == len([]rune(s)) {
		return "", ""
	}
	return problem, cleaned
}

// HintFillIn is the hint for an unexpanded placeholder.
const HintFillIn = "replace the placeholder with the actual value"

// placeholder matches an unexpanded shell variable or template placeholder.
var placeholder = regexp.MustCompile(`\$[A-Z][A-Z0-9_]+|\$\{[^{}]*\}|` + TemplatePlaceholder.String())

// TemplatePlaceholder matches placeholder syntax that is specific to template languages and does
// not occur in a finished configuration file.
var TemplatePlaceholder = regexp.MustCompile(`\{\{.*\}\}|\{%.*%\}|<-*[A-Za-z][^<>@]*>|@[A-Z][A-Z0-9_]+@`)
