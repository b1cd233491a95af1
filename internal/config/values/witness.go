package values

import (
	"github.com/quorate/quorate/internal/token/witnesstoken"
)

// ParseWitnessToken parses the token of a shared witness, as printed by quorate witness.
func ParseWitnessToken(s string) (token witnesstoken.Token, text, hint string) {
	token, err := witnesstoken.Parse(s)
	if err != nil {
		return token, "is not a valid witness token: " + err.Error(), "use the token that quorate witness prints"
	}
	return token, "", ""
}
