// Package tokentext reads the lines that quorate prints on one host and that a user pastes on another: ADDRESS:PORT/TOKEN.
package tokentext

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

// longestAddress is how many letters an ADDRESS:PORT with a zone can have. A token has fewer, even if a link was put into it.
const maxAddressLen = 80

// Seal returns the token with a checksum of it and its address behind it.
func AppendChecksum(addr netip.AddrPort, token []byte) []byte {
	sum := crc32.ChecksumIEEE(append([]byte(addr.String()), token...))
	return binary.BigEndian.AppendUint32(slices.Clip(token), sum)
}

// Line finds a line in a text that a user pasted. The text may have more around the line or inside it: the rest of the command
// line, spaces, line ends, quotes, or a link. So decode gets each text that may be the token, with more behind it, and says by
// the token's checksum whether it is one. A token has this many letters. The error continues a sentence about the line, and does
// not contain the token, which may be a secret.
func Parse[T any](text string, tokenLen int, decode func(at netip.AddrPort, token string) (T, bool)) (line T, err error) {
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
		return line, errors.New("is empty")
	}
	maxFound := -1 // the most letters that were found behind an address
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
			if line, ok := decode(at, token[:min(len(token), tokenLen)]); ok {
				return line, nil
			}
			maxFound = max(maxFound, len(token))
		}
	}
	switch {
	case maxFound < 0:
		return line, errors.New("has no ADDRESS:PORT/TOKEN in it")
	case maxFound < tokenLen:
		return line, fmt.Errorf("is cut off: its token has %d of %d letters", maxFound, tokenLen)
	}
	return line, errors.New("was changed on its way, its checksum is wrong")
}
