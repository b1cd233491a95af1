// Package token encodes and parses the tokens that quorate prints on one host and a user pastes on
// another: the join token of `quorate init` and the token of `quorate witness`. Both have the form
// ADDRESS:PORT/TOKEN.
//
// The package does no networking. Packages setup and witness implement the protocols that use the
// tokens.
package token

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/humanize"
)

// maxAddressLen is the maximum length of an ADDRESS:PORT, including a zone. A token is shorter than
// this, even if link markup was inserted into it.
const maxAddressLen = 80

// appendChecksum returns token followed by a CRC-32 of the address and the token.
func appendChecksum(addr netip.AddrPort, token []byte) []byte {
	sum := crc32.ChecksumIEEE(append([]byte(addr.String()), token...))
	return binary.BigEndian.AppendUint32(slices.Clip(token), sum)
}

// extract finds an ADDRESS:PORT/TOKEN in text pasted by a user. It tolerates extra text around
// or inside the token, such as the rest of a command line, spaces, line breaks, quotes or link
// markup. It passes each candidate, truncated to tokenLen characters, to decode, which must verify
// the checksum and report whether the candidate is valid.
//
// The error message is the end of a sentence, such as "is empty", and the caller prepends the
// subject. It never contains the token, which may be secret.
func extract[T any](
	text string, tokenLen int, decode func(at netip.AddrPort, token string) (T, bool),
) (zero T, err error) {
	text = strings.Map(func(r rune) rune {
		switch {
		case r == '\u2010' || r == '\u2011' || r == '–':
			return '-'
		case humanize.IsAlnumOr(r, "-_.:/[]%"):
			return r
		}
		return -1
	}, text)
	if text == "" {
		return zero, errors.New("is empty")
	}
	maxFound := -1 // length of the longest invalid token found after ADDRESS:PORT/
	for i, r := range text {
		if r != '/' {
			continue
		}
		token := strings.Map(func(r rune) rune {
			if strings.ContainsRune(".:/[]%", r) {
				return -1
			}
			return r
		}, text[i:min(len(text), i+maxAddressLen)])
		for from := max(0, i-maxAddressLen); from < i; from++ {
			at, err := netip.ParseAddrPort(text[from:i])
			if err != nil {
				continue
			}
			if parsed, ok := decode(at, token[:min(len(token), tokenLen)]); ok {
				return parsed, nil
			}
			maxFound = max(maxFound, len(token))
		}
	}
	switch {
	case maxFound < 0:
		return zero, errors.New("does not have the form ADDRESS:PORT/SECRET")
	case maxFound < tokenLen:
		return zero, fmt.Errorf("is truncated (%d of %d characters after the slash)", maxFound, tokenLen)
	}
	return zero, errors.New("has a wrong checksum and was probably altered in copying")
}
