package keepalived

import (
	"math"
	"regexp"
	"slices"
	"strconv"
)

// keepalived 2.2.7 reads whole numbers with strtol. That stops at the first letter that is no digit, and keepalived only warns
// of the rest. So it reads "24," as 24 and "0x10" as 0. After that it checks the bounds.

var leadingDigits = regexp.MustCompile(`^[+-]?[0-9]+`)

// decimal matches the numbers of seconds that keepalived understands. It knows no exponents.
var decimalNumber = regexp.MustCompile(`^[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)$`)

// exact are the keywords for which keepalived refuses a number with anything behind it.
var strictNumberKeywords = []string{"priority", "virtual_router_id"}

// leading returns the number at the beginning of a word, and the rest of the word. The number is 0 if there is none.
func cutLeadingInt(word string) (v int, rest string) {
	found := leadingDigits.FindString(word)
	v, err := strconv.Atoi(found)
	if err != nil && found != "" {
		v = math.MaxInt32 // more than any bound
	}
	return v, word[len(found):]
}

// whole reads a whole number as keepalived does, and reports what keepalived ignores behind it.
func (n *node) parseInt(s *statement, word string) (v int, ok bool) {
	v, rest := cutLeadingInt(word)
	switch {
	case word == "" || rest != "" && slices.Contains(strictNumberKeywords, s.keyword()):
		return 0, false
	case rest != "":
		n.addFinding(s.pos, Trap, word, "keepalived reads %d of it, and warns of the rest", v)
	}
	return v, true
}
