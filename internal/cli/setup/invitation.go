package setup

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/token/tokentext"
)

// An Invitation lets the other nodes fetch the cluster's key and configuration from the node that made it, until it ends. Its
// text is one line, which the user pastes on the other nodes.
//
// Whoever knows its secret may fetch them. Both sides derive their TLS keys from the secret, and so each proves to the other
// that it knows the secret. So nobody without the secret can answer in the place of the node that invites.
type JoinToken struct {
	Addr    netip.AddrPort // where the node serves the invitation
	Expires time.Time      // when it ends, in whole seconds
	secret  [16]byte       // so long that nobody can guess it, even with a recorded connection
}

// NewInvitation makes an invitation with a new secret. Some chat and mail programs change hyphens and underscores, so it tries
// up to 100 secrets to find a token without them. At some times that is not possible, because the encoded end of the invitation
// has one itself. Then it returns the token with the fewest.
func NewJoinToken(addr netip.AddrPort, expires time.Time) (best JoinToken) {
	fewest := payloadChars + 1
	for i := 0; i < 100 && fewest > 0; i++ {
		t := JoinToken{Addr: addr, Expires: expires.Truncate(time.Second)}
		rand.Read(t.secret[:]) // never fails: package crypto/rand ends the program instead
		text := t.encodePayload()
		if punctuation := strings.Count(text, "-") + strings.Count(text, "_"); punctuation < fewest {
			best, fewest = t, punctuation
		}
	}
	return best
}

// A token has the secret, the time when the invitation ends, and a checksum of both and the address.
const (
	payloadBytes = 16 + 4 + 4
	payloadChars = payloadBytes * 4 / 3
)

// String returns the line that the user pastes on another node. It contains the secret.
func (t JoinToken) String() string { return t.Addr.String() + "/" + t.encodePayload() }

func (t JoinToken) encodePayload() string {
	b := binary.BigEndian.AppendUint32(t.secret[:], uint32(t.Expires.Unix()))
	return base64.RawURLEncoding.EncodeToString(tokentext.AppendChecksum(t.Addr, b))
}

// ParseInvitation finds an invitation in a text that a user pasted. No error contains the secret.
func ParseJoinToken(text string) (JoinToken, error) {
	t, err := tokentext.Parse(text, payloadChars, decodePayload)
	if err != nil {
		return t, fmt.Errorf("the invitation %w: copy the whole line that `quorate init` has printed on the first node", err)
	}
	return t, nil
}

// decode reads a token, and checks that it belongs to the address.
func decodePayload(addr netip.AddrPort, payload string) (t JoinToken, ok bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(payload)
	if err != nil || len(b) != payloadBytes || !bytes.Equal(b, tokentext.AppendChecksum(addr, b[:20])) {
		return t, false
	}
	copy(t.secret[:], b)
	t.Addr, t.Expires = addr, time.Unix(int64(binary.BigEndian.Uint32(b[16:])), 0)
	return t, true
}

// A side is one end of a connection. Each side has its own key. So an attacker cannot pass a check by sending a side's own
// messages back to it.
type side string

const (
	serverSide side = "quorate invitation: the node that invites"
	clientSide side = "quorate invitation: the node that joins"
)

func (t JoinToken) deriveKey(s side) ed25519.PrivateKey {
	seed, err := hkdf.Key(sha256.New, t.secret[:], nil, string(s), ed25519.SeedSize)
	if err != nil {
		panic(fmt.Sprintf("setup: derive a key: %v", err)) // only for lengths past 8160
	}
	return ed25519.NewKeyFromSeed(seed)
}

// errStranger means that the other side does not know the invitation's secret.
var errWrongSecret = errors.New("it does not know the invitation's secret")

// tls returns the TLS settings of one side.
func (t JoinToken) tlsConfig(local, remote side) (*tls.Config, error) {
	want := t.deriveKey(remote).Public().(ed25519.PublicKey)
	return peerlink.BareTLS(t.deriveKey(local), func(key ed25519.PublicKey) error {
		if !want.Equal(key) {
			return errWrongSecret
		}
		return nil
	})
}
