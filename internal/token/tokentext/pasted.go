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
const longestAddress = 80

// Seal returns the token with a checksum of it and its address behind it.
func Seal(at netip.AddrPort, token []byte) []byte {
	sum := crc32.ChecksumIEEE(append([]byte(at.String()), token...))
	return binary.BigEndian.AppendUint32(slices.Clip(token), sum)
}

// Line finds a line in a text that a user pasted. The text may have more around the line or inside it: the rest of the command
// line, spaces, line ends, quotes, or a link. So decode gets each text that may be the token, with more behind it, and says by
// the token's checksum whether it is one. A token has this many letters. The error continues a sentence about the line, and does
// not contain the token, which may be a secret.
func Line[T any](text string, letters int, decode func(at netip.AddrPort, token string) (T, bool)) (line T, err error) {
	text = strings.Map(func(r rune) rune {
		switch {
		case r == '\u2010' || r == '\u2011' || r == '–':
			return '-'
		case humanize.Plain(r, "-_.:/[]%"):
			return r
		}
		return -1
	}, text)
	if text == "" {
		return line, errors.New("is empty")
	}
	most := -1 // the most letters that were found behind an address
	for i, r := range text {
		if r != '/' {
			continue
		}
		token := strings.Map(func(r rune) rune {
			if strings.ContainsRune(".:/[]%", r) {
				return -1
			}
			return r
		}, text[i:min(len(text), i+longestAddress)])
		for from := max(0, i-longestAddress); from < i; from++ {
			at, err := netip.ParseAddrPort(text[from:i])
			if err != nil {
				continue
			}
			if line, ok := decode(at, token[:min(len(token), letters)]); ok {
				return line, nil
			}
			most = max(most, len(token))
		}
	}
	switch {
	case most < 0:
		return line, errors.New("has no ADDRESS:PORT/TOKEN in it")
	case most < letters:
		return line, fmt.Errorf("is cut off: its token has %d of %d letters", most, letters)
	}
	return line, errors.New("was changed on its way, its checksum is wrong")
}
