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
type Token struct {
	Addr   netip.AddrPort
	id     [16]byte // the beginning of the hash of the witness's public key
	ticket Ticket
}

// A Ticket proves to the witness that a cluster has its line. Without it no cluster is served.
type Ticket [12]byte

const (
	tokenSize          = 16 + 12 + 4 // the id, the ticket, and a checksum of both and the address
	encodedTokenLength = 52          // the same in base32 without padding
)

// letters is the alphabet of a token. It has no hyphens, underscores and capitals, because some chat programs and
// some people who copy the line change them.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewLine returns the line of the witness with this key.
func NewToken(addr netip.AddrPort, key ed25519.PublicKey, ticket Ticket) Token {
	return Token{Addr: addr, id: keyID(key), ticket: ticket}
}

// NewTicket makes a ticket that nobody can guess.
func NewTicket() (t Ticket) {
	rand.Read(t[:]) // never fails: package crypto/rand ends the program instead
	return t
}

func keyID(key ed25519.PublicKey) (id [16]byte) {
	sum := sha256.Sum256(key)
	copy(id[:], sum[:])
	return id
}

// IsZero reports whether the line names no witness.
func (t Token) IsZero() bool { return t == Token{} }

// Equal reports whether two lines are the same.
func (t Token) Equal(o Token) bool { return t == o }

// ID tells one witness from another. It is no secret.
func (t Token) ID() string { return hex.EncodeToString(t.id[:]) }

// String is the text of the line: ADDRESS:PORT/TOKEN.
func (t Token) String() string {
	if t.IsZero() {
		return ""
	}
	b := slices.Concat(t.id[:], t.ticket[:])
	return t.Addr.String() + "/" + tokenEncoding.EncodeToString(tokentext.AppendChecksum(t.Addr, b))
}

// ParseLine finds the text that String wrote in one that a user pasted.
func ParseToken(text string) (Token, error) {
	t, err := tokentext.Parse(text, encodedTokenLength, decodeToken)
	if err != nil {
		return t, fmt.Errorf("it %w: copy the whole line that `quorate witness` has printed", err)
	}
	if t.Addr.Port() == 0 || t.Addr.Addr().IsUnspecified() {
		return Token{}, fmt.Errorf("no witness can be reached at %s", t.Addr)
	}
	return t, nil
}

// decode reads a token, and checks that it belongs to the address.
func decodeToken(addr netip.AddrPort, encoded string) (t Token, ok bool) {
	b, err := tokenEncoding.DecodeString(strings.ToLower(encoded))
	if err != nil || len(b) != tokenSize || !bytes.Equal(b, tokentext.AppendChecksum(addr, b[:tokenSize-4])) {
		return t, false
	}
	return Token{Addr: addr, id: [16]byte(b), ticket: Ticket(b[16:])}, true
}

// MarshalText returns the text of String.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }
