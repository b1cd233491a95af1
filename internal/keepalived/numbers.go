package keepalived

import (
	"math"
	"regexp"
	"slices"
	"strconv"
)

// keepalived 2.2.7 parses integers with strtol, which stops at the first non-digit, and only warns
// about the rest. It therefore reads "24," as 24 and "0x10" as 0, and then checks the range.

var leadingDigits = regexp.MustCompile(`^[+-]?[0-9]+`)

// decimalNumber matches the durations in seconds that keepalived accepts. Exponents are not
// supported.
var decimalNumber = regexp.MustCompile(`^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)$`)

// strictNumberKeywords lists the keywords for which keepalived rejects a number with trailing
// characters.
var strictNumberKeywords = []string{"priority", "virtual_router_id"}

// cutLeadingInt returns the integer at the start of word, or 0 if there is none, and the rest of
// the word.
func cutLeadingInt(word string) (v int, rest string) {
	found := leadingDigits.FindString(word)
	v, err := strconv.Atoi(found)
	if err != nil && found != "" {
		v = math.MaxInt32 // exceeds every valid range
	}
	return v, word[len(found):]
}

// parseInt parses an integer as keepalived does, and reports trailing characters that keepalived
// ignores.
func (n *node) parseInt(s *statement, word string) (v int, ok bool) {
	v, rest := cutLeadingInt(word)
	switch {
	case word == "" || rest != "" && slices.Contains(strictNumberKeywords, s.keyword()):
		return 0, false
	case rest != "":
		n.addFinding(s.pos, Trap, word, "keepalived reads this as %d, and warns about the rest", v)
	}
	return v, true
}
