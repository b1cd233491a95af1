package token

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// A Join token lets other hosts fetch the cluster key and their configuration from the node that
// issued it, until it expires. Its text form is a single line that the user pastes on those hosts.
//
// Anyone who knows the token's secret can fetch the key. Both sides derive their TLS keys from the
// secret, so the handshake proves to each side that the other knows it. An attacker without the
// secret therefore cannot impersonate the issuing node.
type Join struct {
	Addr    netip.AddrPort // the address of the issuing node's join server
	Expires time.Time      // truncated to whole seconds
	// Long enough to resist guessing, even offline from a recorded connection.
	secret [16]byte
}

// NewJoin returns a join token with a new random secret.
//
// Some chat and mail programs mangle hyphens and underscores, so it tries up to 100 secrets to find
// a payload without them. That is impossible when the encoded expiry time itself contains one. In
// that case it returns the token with the fewest.
func NewJoin(addr netip.AddrPort, expires time.Time) (best Join) {
	fewest := joinPayloadChars + 1
	for i := 0; i < 100 && fewest > 0; i++ {
		t := Join{Addr: addr, Expires: expires.Truncate(time.Second)}
		rand.Read(t.secret[:]) // never fails: crypto/rand crashes the program instead
		text := t.encodePayload()
		if punctuation := strings.Count(text, "-") + strings.Count(text, "_"); punctuation < fewest {
			best = t
			fewest = punctuation
		}
	}
	return best
}

// A token's payload consists of the secret, the expiry time, and a checksum over both and the
// address. It is encoded in base64.
const (
	joinPayloadBytes = 16 + 4 + 4
	joinPayloadChars = joinPayloadBytes * 4 / 3
)

// String returns the text that the user pastes on a joining node. It contains the secret.
func (t Join) String() string { return t.Addr.String() + "/" + t.encodePayload() }

func (t Join) encodePayload() string {
	b := binary.BigEndian.AppendUint32(t.secret[:], uint32(t.Expires.Unix()))
	return base64.RawURLEncoding.EncodeToString(appendChecksum(t.Addr, b))
}

// ParseJoin extracts a join token from text that a user pasted. Its errors never contain the
// secret.
func ParseJoin(text string) (Join, error) {
	t, err := extract(text, joinPayloadChars, decodeJoin)
	if err != nil {
		return t, fmt.Errorf("the join token %w: copy the whole line that `quorate init` printed on the first node", err)
	}
	return t, nil
}

// decodeJoin decodes a token's payload and verifies that its checksum matches addr.
func decodeJoin(addr netip.AddrPort, payload string) (t Join, ok bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(payload)
	if err != nil || len(b) != joinPayloadBytes || !bytes.Equal(b, appendChecksum(addr, b[:20])) {
		return t, false
	}
	copy(t.secret[:], b)
	t.Addr = addr
	t.Expires = time.Unix(int64(binary.BigEndian.Uint32(b[16:])), 0)
	return t, true
}

// A side identifies one end of a join connection. Each side has its own key, so an attacker cannot
// authenticate by reflecting a side's own messages back to it.
type side string

// These labels are inputs to the key derivation and must not change.
const (
	serverSide side = "quorate invitation: the node that invites"
	clientSide side = "quorate invitation: the node that joins"
)

// ServerKey returns the TLS key of the node that issued the token.
func (t Join) ServerKey() ed25519.PrivateKey { return t.deriveKey(serverSide) }

// ClientKey returns the TLS key of a joining node.
func (t Join) ClientKey() ed25519.PrivateKey { return t.deriveKey(clientSide) }

func (t Join) deriveKey(s side) ed25519.PrivateKey {
	seed, err := hkdf.Key(sha256.New, t.secret[:], nil, string(s), ed25519.SeedSize)
	if err != nil {
		// Fails only for key lengths above 8160 bytes.
		panic(fmt.Sprintf("token: derive a key: %v", err))
	}
	return ed25519.NewKeyFromSeed(seed)
}
