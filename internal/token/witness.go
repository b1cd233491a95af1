package token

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
)

// A Witness token holds the address of a shared witness and the credentials that a cluster needs to
// register there. `quorate witness` prints it as text. Anyone who has the token can register new
// clusters, but gains no access to those already registered.
type Witness struct {
	Addr   netip.AddrPort
	id     [16]byte // truncated SHA-256 hash of the witness's public key
	ticket Ticket
}

// A Ticket is the secret part of a witness token. The witness requires it to register a cluster.
type Ticket [12]byte

const (
	// witnessPayloadBytes is the size in bytes of the witness's ID, the ticket, and a checksum that
	// covers both of them and the address.
	witnessPayloadBytes = 16 + 12 + 4
	witnessPayloadChars = 52 // length of witnessPayloadBytes bytes in unpadded base32
)

// witnessEncoding is lower-case base32. It avoids hyphens, underscores and capitals, which chat
// programs and manual copying tend to alter.
var witnessEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// NewWitness returns the token for the witness with the given address, public key and ticket.
func NewWitness(addr netip.AddrPort, key ed25519.PublicKey, ticket Ticket) Witness {
	return Witness{Addr: addr, id: keyID(key), ticket: ticket}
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

// IsZero reports whether t is the zero value, which means that no witness is configured.
func (t Witness) IsZero() bool { return t == Witness{} }

// Equal reports whether two tokens are the same.
func (t Witness) Equal(o Witness) bool { return t == o }

// ID returns a unique identifier of the witness. It is not secret.
func (t Witness) ID() string { return hex.EncodeToString(t.id[:]) }

// Ticket returns the secret that the witness requires to register a cluster.
func (t Witness) Ticket() Ticket { return t.ticket }

// MatchesKey reports whether key is the public key of the witness that issued the token.
func (t Witness) MatchesKey(key ed25519.PublicKey) bool { return keyID(key) == t.id }

// String returns the token as ADDRESS:PORT/BASE32, or "" for the zero value.
func (t Witness) String() string {
	if t.IsZero() {
		return ""
	}
	b := slices.Concat(t.id[:], t.ticket[:])
	return t.Addr.String() + "/" + witnessEncoding.EncodeToString(appendChecksum(t.Addr, b))
}

// ParseWitness extracts a token, in the format of String, from text that a user pasted. The text
// can contain other characters around the token.
func ParseWitness(text string) (Witness, error) {
	t, err := extract(text, witnessPayloadChars, decodeWitness)
	if err != nil {
		return t, fmt.Errorf("the token %w: copy the whole token that `quorate witness` printed", err)
	}
	if t.Addr.Port() == 0 || t.Addr.Addr().IsUnspecified() {
		return Witness{}, fmt.Errorf("%s is not a usable witness address", t.Addr)
	}
	return t, nil
}

// decodeWitness decodes the base32 part of a token and verifies its checksum, which also covers
// addr.
func decodeWitness(addr netip.AddrPort, encoded string) (t Witness, ok bool) {
	b, err := witnessEncoding.DecodeString(strings.ToLower(encoded))
	if err != nil || len(b) != witnessPayloadBytes || !bytes.Equal(b, appendChecksum(addr, b[:witnessPayloadBytes-4])) {
		return t, false
	}
	return Witness{Addr: addr, id: [16]byte(b), ticket: Ticket(b[16:])}, true
}

// MarshalText implements encoding.TextMarshaler using the format of String.
func (t Witness) MarshalText() ([]byte, error) { return []byte(t.String()), nil }
