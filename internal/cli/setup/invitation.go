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
type Invitation struct {
	At     netip.AddrPort // where the node serves the invitation
	Until  time.Time      // when it ends, in whole seconds
	secret [16]byte       // so long that nobody can guess it, even with a recorded connection
}

// NewInvitation makes an invitation with a new secret. Some chat and mail programs change hyphens and underscores, so it tries
// up to 100 secrets to find a token without them. At some times that is not possible, because the encoded end of the invitation
// has one itself. Then it returns the token with the fewest.
func NewInvitation(at netip.AddrPort, until time.Time) (best Invitation) {
	fewest := tokenLetters + 1
	for i := 0; i < 100 && fewest > 0; i++ {
		v := Invitation{At: at, Until: until.Truncate(time.Second)}
		rand.Read(v.secret[:]) // never fails: package crypto/rand ends the program instead
		text := v.token()
		if odd := strings.Count(text, "-") + strings.Count(text, "_"); odd < fewest {
			best, fewest = v, odd
		}
	}
	return best
}

// A token has the secret, the time when the invitation ends, and a checksum of both and the address.
const (
	tokenSize    = 16 + 4 + 4
	tokenLetters = tokenSize * 4 / 3
)

// String returns the line that the user pastes on another node. It contains the secret.
func (v Invitation) String() string { return v.At.String() + "/" + v.token() }

func (v Invitation) token() string {
	b := binary.BigEndian.AppendUint32(v.secret[:], uint32(v.Until.Unix()))
	return base64.RawURLEncoding.EncodeToString(tokentext.Seal(v.At, b))
}

// ParseInvitation finds an invitation in a text that a user pasted. No error contains the secret.
func ParseInvitation(text string) (Invitation, error) {
	v, err := tokentext.Line(text, tokenLetters, decode)
	if err != nil {
		return v, fmt.Errorf("the invitation %w: copy the whole line that `quorate init` has printed on the first node", err)
	}
	return v, nil
}

// decode reads a token, and checks that it belongs to the address.
func decode(at netip.AddrPort, token string) (v Invitation, ok bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(b) != tokenSize || !bytes.Equal(b, tokentext.Seal(at, b[:20])) {
		return v, false
	}
	copy(v.secret[:], b)
	v.At, v.Until = at, time.Unix(int64(binary.BigEndian.Uint32(b[16:])), 0)
	return v, true
}

// A side is one end of a connection. Each side has its own key. So an attacker cannot pass a check by sending a side's own
// messages back to it.
type side string

const (
	inviting side = "quorate invitation: the node that invites"
	joining  side = "quorate invitation: the node that joins"
)

func (v Invitation) key(s side) ed25519.PrivateKey {
	seed, err := hkdf.Key(sha256.New, v.secret[:], nil, string(s), ed25519.SeedSize)
	if err != nil {
		panic(fmt.Sprintf("setup: derive a key: %v", err)) // only for lengths past 8160
	}
	return ed25519.NewKeyFromSeed(seed)
}

// errStranger means that the other side does not know the invitation's secret.
var errStranger = errors.New("it does not know the invitation's secret")

// tls returns the TLS settings of one side.
func (v Invitation) tls(own, other side) (*tls.Config, error) {
	want := v.key(other).Public().(ed25519.PublicKey)
	return peerlink.BareTLS(v.key(own), func(key ed25519.PublicKey) error {
		if !want.Equal(key) {
			return errStranger
		}
		return nil
	})
}
