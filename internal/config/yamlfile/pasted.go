package yamlfile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// odd replaces characters that a word processor, a phone or an input method writes in place of those on a keyboard.
var typographyReplacer = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "«", `"`, "»", `"`, "‘", "'", "’", "'", "‚", "'",
	"\u2010", "-", "\u2011", "-", "\u2012", "-", "–", "-", "—", "-", "−", "-", "…", "...", "。", ".", "、", ",", "\u00ad", "", "\u200b", "", "\u2060", "", "\ufeff", "")

// keyboard returns a text with the characters of a keyboard. If the text has odd quotes around it, it removes them.
func toKeyboardChars(s string) string {
	plain := typographyReplacer.Replace(strings.Map(func(r rune) rune {
		switch {
		case r >= '！' && r <= '～': // Chinese and Japanese input methods write these wide characters
			return r - '！' + '!'
		case r > unicode.MaxASCII && unicode.IsSpace(r):
			return ' '
		}
		return r
	}, s))
	if last := len(plain) - 1; plain != s && last > 0 && strings.ContainsRune(`"'`, rune(plain[0])) && plain[0] == plain[last] {
		return plain[1:last]
	}
	return plain
}

// Retype is the advice for a character that nobody types.
const HintRetype = "type the character anew, or leave it out"

// Pasted returns what a text contains that nobody types, and what the text was probably meant to be. Both are empty if there is
// no such thing.
func FindPasteArtifact(s string) (problem, cleaned string) {
	if inner := strings.Trim(s, "<>"); strings.HasPrefix(s, "<") && strings.Contains(inner, "://") {
		return "is in angle brackets, as mails have links", inner
	}
	if p := placeholder.FindString(s); p != "" {
		return "has a placeholder in it that was never filled in, " + p, ""
	}
	if inner := strings.Trim(s, "`"); inner != "" && strings.HasPrefix(s, "`") && strings.HasSuffix(s, "`") {
		return "is in backticks, as Markdown has them", inner
	}
	for _, r := range s {
		if r <= unicode.MaxASCII {
			continue
		}
		if plain := toKeyboardChars(string(r)); strings.TrimSpace(plain) == "" && r > ' ' {
			return fmt.Sprintf("has the character U+%04X in it, which looks like a space or like nothing", r), toKeyboardChars(s)
		} else if plain != string(r) {
			return fmt.Sprintf("has %c in it (U+%04X), which is not the %s of a keyboard", r, r, plain), toKeyboardChars(s)
		}
	}
	return "", ""
}

// pastedAt returns where that begins.
func pasteArtifactIndex(s string) int {
	if loc := placeholder.FindStringIndex(s); loc != nil {
		return loc[0]
	}
	return strings.IndexFunc(s, func(r rune) bool { return toKeyboardChars(string(r)) != string(r) })
}

// AsPasted does the same for a text that may contain such characters on purpose. So it ignores one in the middle of the text that
// only stands for another character.
func FindPasteArtifactInText(s string) (problem, cleaned string) {
	first, _ := utf8.DecodeRuneInString(s)
	problem, cleaned = FindPasteArtifact(s)
	if cleaned != "" && toKeyboardChars(string(first)) == string(first) && len([]rune(cleaned)) == len([]rune(s)) {
		return "", ""
	}
	return problem, cleaned
}

// FillIn is the advice for a placeholder.
const HintFillIn = "write the value itself"

// placeholder matches the place in a template where somebody should have written a value.
var placeholder = regexp.MustCompile(`\$[A-Z][A-Z0-9_]+|\$\{[^{}]*\}|` + TemplatePlaceholder.String())

// Template matches placeholders that only template languages have. No other configuration file contains them.
var TemplatePlaceholder = regexp.MustCompile(`\{\{.*\}\}|\{%.*%\}|<-*[A-Za-z][^<>@]*>|@[A-Z][A-Z0-9_]+@`)
