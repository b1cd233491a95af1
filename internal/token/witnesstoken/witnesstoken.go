// Package witnesstoken encodes and parses the token that `quorate witness` prints, with which a
// cluster locates and authenticates a shared witness. It does no networking: package witness
// implements the protocol that uses the token.
package witnesstoken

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

// A Token holds the address of a shared witness and the credentials that a cluster needs to
// register there. `quorate witness` prints it as text. Anyone who has the token can register new
// clusters, but gains no access to those already registered.
type Token struct {
	Addr   netip.AddrPort
	id     [16]byte // truncated SHA-256 hash of the witness's public key
	ticket Ticket
}

// A Ticket is the secret part of a Token. The witness requires it to register a cluster.
type Ticket [12]byte

const (
	// tokenSize is the size in bytes of the witness's ID, the ticket, and a checksum that covers
	// both of them and the address.
	tokenSize          = 16 + 12 + 4
	encodedTokenLength = 52 // length of tokenSize bytes in unpadded base32
)

// tokenEncoding is lower-case base32. It avoids hyphens, underscores and capitals, which chat
// programs and manual copying tend to alter.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// New returns the token for the witness with the given address, public key and ticket.
func New(addr netip.AddrPort, key ed25519.PublicKey, ticket Ticket) Token {
	return Token{Addr: addr, id: keyID(key), ticket: ticket}
}

// NewTicket returns a cryptographically random ticket.
func NewTicket() (t Ticket) {
	rand.Read(t[:]) // never returns an error: crypto/rand crashes the program instead
	return t
}

func keyID(key ed25519.PublicKey) (id [16]byte) {
	sum := sha256.Sum256(key)
	copy(id[:], sum[:])
	return id
}

// IsZero reports whether t is the zero Token, which means that no witness is configured.
func (t Token) IsZero() bool { return t == Token{} }

// Equal reports whether two tokens are the same.
func (t Token) Equal(o Token) bool { return t == o }

// ID returns a unique identifier of the witness. It is not secret.
func (t Token) ID() string { return hex.EncodeToString(t.id[:]) }

// Ticket returns the secret that the witness requires to register a cluster.
func (t Token) Ticket() Ticket { return t.ticket }

// MatchesKey reports whether key is the public key of the witness that issued the token.
func (t Token) MatchesKey(key ed25519.PublicKey) bool { return keyID(key) == t.id }

// String returns the token as ADDRESS:PORT/BASE32, or "" for the zero Token.
func (t Token) String() string {
	if t.IsZero() {
		return ""
	}
	b := slices.Concat(t.id[:], t.ticket[:])
	return t.Addr.String() + "/" + tokenEncoding.EncodeToString(tokentext.AppendChecksum(t.Addr, b))
}

// Parse extracts a token, in the format of String, from text that a user pasted. The text can
// contain other characters around the token.
func Parse(text string) (Token, error) {
	t, err := tokentext.Parse(text, encodedTokenLength, decodeToken)
	if err != nil {
		return t, fmt.Errorf("the token %w: copy the whole token that `quorate witness` printed", err)
	}
	if t.Addr.Port() == 0 || t.Addr.Addr().IsUnspecified() {
		return Token{}, fmt.Errorf("%s is not a usable witness address", t.Addr)
	}
	return t, nil
}

// decodeToken decodes the base32 part of a token and verifies its checksum, which also covers addr.
func decodeToken(addr netip.AddrPort, encoded string) (t Token, ok bool) {
	b, err := tokenEncoding.DecodeString(strings.ToLower(encoded))
	if err != nil || len(b) != tokenSize || !bytes.Equal(b, tokentext.AppendChecksum(addr, b[:tokenSize-4])) {
		return t, false
	}
	return Token{Addr: addr, id: [16]byte(b), ticket: Ticket(b[16:])}, true
}

// MarshalText implements encoding.TextMarshaler using the format of String.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }
