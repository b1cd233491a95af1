package values

import (
	"github.com/quorate/quorate/internal/token"
)

// ParseWitnessToken parses the token of a shared witness, as printed by quorate witness.
func ParseWitnessToken(s string) (tok token.Witness, text, hint string) {
	tok, err := token.ParseWitness(s)
	if err != nil {
		return tok, "is not a valid witness token: " + err.Error(), "use the token that quorate witness prints"
	}
	return tok, "", ""
}
