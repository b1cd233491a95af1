package values

import "github.com/quorate/quorate/internal/witness"

// ParseWitnessToken parses the token of a shared witness, as printed by quorate witness.
func ParseWitnessToken(s string) (token witness.Token, text, hint string) {
	token, err := witness.ParseToken(s)
	if err != nil {
		return token, "is not the line of a witness: " + err.Error(), "write the line that quorate witness prints"
	}
	return token, "", ""
}
