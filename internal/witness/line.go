// Package witness has what both sides must know, the nodes of a cluster and a witness that serves many clusters: the line
// by which a cluster finds the witness, how the two introduce themselves, and how their packets and connections are marked.
package witness

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/token/tokentext"
)

// A Line says where a witness is, and has what a cluster needs to be served there. `quorate witness` prints it as text.
// Whoever knows the line can have one more cluster served. It gives no access to the clusters that are served already.
type Line struct {
	At     netip.AddrPort
	id     [16]byte // the beginning of the hash of the witness's public key
	ticket Ticket
}

// A Ticket proves to the witness that a cluster has its line. Without it no cluster is served.
type Ticket [12]byte

const (
	lineSize    = 16 + 12 + 4 // the id, the ticket, and a checksum of both and the address
	lineLetters = 52          // the same in base32 without padding
)

// letters is the alphabet of a token. It has no hyphens, underscores and capitals, because some chat programs and
// some people who copy the line change them.
var letters = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewLine returns the line of the witness with this key.
func NewLine(at netip.AddrPort, key ed25519.PublicKey, t Ticket) Line {
	return Line{At: at, id: idOf(key), ticket: t}
}

// NewTicket makes a ticket that nobody can guess.
func NewTicket() (t Ticket) {
	rand.Read(t[:]) // never fails: package crypto/rand ends the program instead
	return t
}

func idOf(key ed25519.PublicKey) (id [16]byte) {
	sum := sha256.Sum256(key)
	copy(id[:], sum[:])
	return id
}

// IsZero reports whether the line names no witness.
func (l Line) IsZero() bool { return l == Line{} }

// Equal reports whether two lines are the same.
func (l Line) Equal(o Line) bool { return l == o }

// ID tells one witness from another. It is no secret.
func (l Line) ID() string { return hex.EncodeToString(l.id[:]) }

// String is the text of the line: ADDRESS:PORT/TOKEN.
func (l Line) String() string {
	if l.IsZero() {
		return ""
	}
	b := slices.Concat(l.id[:], l.ticket[:])
	return l.At.String() + "/" + letters.EncodeToString(tokentext.Seal(l.At, b))
}

// ParseLine finds the text that String wrote in one that a user pasted.
func ParseLine(text string) (Line, error) {
	l, err := tokentext.Line(text, lineLetters, decode)
	if err != nil {
		return l, fmt.Errorf("it %w: copy the whole line that `quorate witness` has printed", err)
	}
	if l.At.Port() == 0 || l.At.Addr().IsUnspecified() {
		return Line{}, fmt.Errorf("no witness can be reached at %s", l.At)
	}
	return l, nil
}

// decode reads a token, and checks that it belongs to the address.
func decode(at netip.AddrPort, token string) (l Line, ok bool) {
	b, err := letters.DecodeString(strings.ToLower(token))
	if err != nil || len(b) != lineSize || !bytes.Equal(b, tokentext.Seal(at, b[:lineSize-4])) {
		return l, false
	}
	return Line{At: at, id: [16]byte(b), ticket: Ticket(b[16:])}, true
}

// MarshalText returns the text of String.
func (l Line) MarshalText() ([]byte, error) { return []byte(l.String()), nil }
