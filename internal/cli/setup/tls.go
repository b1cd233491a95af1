package setup

import (
	"crypto/ed25519"
	"crypto/tls"
	"errors"

	"github.com/quorate/quorate/election/peerlink"
)

// errWrongSecret means that the remote side does not know the join token's secret.
var errWrongSecret = errors.New("the peer does not know the join token's secret")

// joinTLSConfig returns the TLS configuration for one side of a join connection. It authenticates
// with the key local and accepts only a peer that has the key remote.
func joinTLSConfig(local, remote ed25519.PrivateKey) (*tls.Config, error) {
	want := remote.Public().(ed25519.PublicKey)
	return peerlink.PublicKeyTLS(local, func(key ed25519.PublicKey) error {
		if !want.Equal(key) {
			return errWrongSecret
		}
		return nil
	})
}
