package peerlink

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/regularfile"
)

// Generated certificates are valid from 1970 to 2100, because a node must be able to join while its
// clock is wrong: a board without a battery starts in 1970, and time synchronisation may itself
// depend on a VIP. A shorter validity would add no protection, because anyone who has the cluster
// key can issue a new certificate.
var (
	validFrom  = time.Date(1970, 1, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
)

// instanceURN is the prefix of the URI that holds the instance ID in a node's certificate.
const instanceURN = "urn:quorate:instance:"

// Credentials are a node's TLS identity, together with the certificate authorities that it trusts.
// The zero value is not usable.
type Credentials struct {
	leaf             tls.Certificate
	roots            *x509.CertPool
	authoritySetting string // the configuration key that sets the authority, for error messages
	// Path of the operator's certificate; empty if the certificate is derived from the key.
	certFile string
	// A hash of all the files; zero if the credentials do not come from files.
	checksum [32]byte
}

// Same reports whether c and o were read from files with identical contents.
func (c Credentials) Same(o Credentials) bool { return c.checksum == o.checksum }

// CanReplace reports whether a running node may replace its current credentials with c. The two
// must trust each other, so that the node can still connect to nodes that have not switched yet.
// Any replacement is allowed if the current certificate is outside its validity period.
func (c Credentials) CanReplace(current Credentials) bool {
	if current.CheckValidity(time.Now()) != nil {
		return true // other nodes already refuse the current certificate
	}
	return current.trusts(c) && c.trusts(current)
}

// trusts reports whether c accepts the certificate of o, disregarding that certificate's validity
// period.
func (c Credentials) trusts(o Credentials) bool {
	return c.verifyChain(o.leaf.Leaf, o.leaf.Certificate[1:], x509.ExtKeyUsageClientAuth,
		timeWithinValidity(o.leaf.Leaf)) == nil
}

// timeWithinValidity returns the current time if the certificate is valid now, and otherwise a time
// at which it is valid.
func timeWithinValidity(leaf *x509.Certificate) time.Time {
	if now := time.Now(); !now.Before(leaf.NotBefore) && !now.After(leaf.NotAfter) {
		return now
	}
	return leaf.NotAfter
}

// NotAfter returns the expiry time of an operator-supplied certificate, or zero for a certificate
// that is derived from the cluster key.
func (c Credentials) NotAfter() time.Time {
	if c.certFile == "" {
		return time.Time{}
	}
	return c.leaf.Leaf.NotAfter
}

// CheckValidity returns nil if the certificate is within its validity period at now. Otherwise the
// error explains why other nodes refuse it.
func (c Credentials) CheckValidity(now time.Time) error {
	const day = time.DateOnly + " 15:04 MST"
	switch from, until := c.leaf.Leaf.NotBefore, c.leaf.Leaf.NotAfter; {
	case now.Before(from):
		return fmt.Errorf("tls.cert %s is not valid before %s, and this host's time is %s: connections to other "+
			"nodes fail until then; check the clock", c.certFile, from.Format(day), now.Format(day))
	case now.After(until):
		return fmt.Errorf("tls.cert %s expired at %s, and this host's time is %s: connections to other nodes fail; "+
			"replace the certificate, which is reloaded within %s", c.certFile, until.Format(day), now.Format(day),
			CredentialsReloadInterval)
	}
	return nil
}

// CredentialsReloadInterval is the interval at which a running node checks its key and certificate
// files for changes.
const CredentialsReloadInterval = 10 * time.Second

// Credentials generates a TLS identity for an instance. The certificate is signed by the cluster's
// own authority, which every node derives from the first key. The authorities of all the keys are
// trusted. Nothing is written to disk.
func (ks Keys) Credentials(id fsm.InstanceID) (c Credentials, err error) {
	roots := x509.NewCertPool()
	var ca *x509.Certificate
	var caKey ed25519.PrivateKey
	// Iterate backwards, so that ca ends up as the authority of the first key, which is the one
	// used for signing.
	for _, k := range slices.Backward(ks) {
		if ca, caKey, err = k.deriveCA(); err != nil {
			return c, fmt.Errorf("create the certificate authority: %w", err)
		}
		roots.AddCert(ca)
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return c, fmt.Errorf("generate this node's TLS key: %w", err)
	}
	leaf, err := signCertificate(&x509.Certificate{
		Subject:     pkix.Name{CommonName: "quorate node " + id.Short()},
		NotBefore:   validFrom,
		NotAfter:    validUntil,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{{Scheme: "urn", Opaque: strings.TrimPrefix(instanceURN, "urn:") + id.String()}},
	}, ca, public, caKey)
	if err != nil {
		return c, fmt.Errorf("create this node's certificate: %w", err)
	}
	return Credentials{
		leaf:             tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: private, Leaf: leaf},
		roots:            roots,
		authoritySetting: "key_file",
	}, nil
}

// deriveCA derives the certificate authority and its private key. The certificate is byte-for-byte
// identical on every node.
func (k Key) deriveCA() (*x509.Certificate, ed25519.PrivateKey, error) {
	key := ed25519.NewKeyFromSeed(k.derive("quorate 1 certificate authority", ed25519.SeedSize))
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "quorate cluster"},
		NotBefore:             validFrom,
		NotAfter:              validUntil,
		KeyUsage:              x509.KeyUsageCertSign,
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	cert, err := signCertificate(template, template, key.Public(), key)
	return cert, key, err
}

func signCertificate(
	template, parent *x509.Certificate, public any, signer ed25519.PrivateKey,
) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, signer)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// PublicKeyTLS returns the TLS configuration for one side of a connection that is authenticated by
// public keys alone. Names and validity periods in certificates are not checked. This side proves
// possession of ownKey, and verifyPeer checks the key that the other side proves to possess. On
// each side, one of the two may be nil.
func PublicKeyTLS(ownKey ed25519.PrivateKey, verifyPeer func(ed25519.PublicKey) error) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true}
	if ownKey != nil {
		template := &x509.Certificate{NotAfter: validUntil}
		cert, err := signCertificate(template, template, ownKey.Public(), ownKey)
		if err != nil {
			return nil, fmt.Errorf("create certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: ownKey}}
	}
	if verifyPeer != nil {
		// VerifyConnection checks the peer.
		c.ClientAuth = tls.RequireAnyClientCert
		c.InsecureSkipVerify = true
		c.VerifyConnection = func(cs tls.ConnectionState) error {
			key, _ := cs.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
			return verifyPeer(key)
		}
	}
	return c, nil
}

// TLSFiles holds the paths of the PEM files of an externally issued TLS identity. The authority
// must be dedicated to this cluster: any certificate that it has signed for both client and server
// use is accepted as a node, regardless of the names in it.
type TLSFiles struct{ CA, Cert, Key string }

// Credentials reads and validates the files.
func (t TLSFiles) Credentials() (none Credentials, err error) {
	caText, err := regularfile.Read(t.CA)
	if err != nil {
		return none, fmt.Errorf("read tls.ca: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(caText) {
		return none, fmt.Errorf("tls.ca %s contains no PEM certificate", t.CA)
	}
	certText, err := regularfile.Read(t.Cert)
	if err != nil {
		return none, fmt.Errorf("read tls.cert: %w", err)
	}
	keyText, err := readSecret(t.Key, "tls.key")
	if err != nil {
		return none, err
	}
	leaf, err := tls.X509KeyPair(certText, keyText)
	if err != nil {
		return none, fmt.Errorf("tls.cert %s with tls.key %s: %w", t.Cert, t.Key, err)
	}
	c := Credentials{
		leaf:             leaf,
		roots:            roots,
		authoritySetting: "tls.ca",
		certFile:         t.Cert,
		checksum:         sha256.Sum256(slices.Concat(caText, certText, keyText)),
	}
	// Validate at a time when the certificate is valid, so that a wrong clock or an expired
	// certificate does not make the files invalid. The CheckValidity method reports those problems.
	at := timeWithinValidity(leaf.Leaf)
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := c.verifyChain(leaf.Leaf, leaf.Certificate[1:], use, at); err != nil {
			return none, fmt.Errorf("tls.cert %s would be rejected by the other nodes (it must be signed by tls.ca "+
				"%s and allow client and server authentication): %w", t.Cert, t.CA, err)
		}
	}
	return c, nil
}

// tlsConfig returns the TLS configuration for the client or server side. Nodes are identified by
// instance ID and not by host name. The built-in verification of crypto/tls requires a host name,
// so it is disabled and VerifyConnection checks the certificate chain instead.
func (c Credentials) tlsConfig(server bool, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{c.leaf},
		NextProtos:             protocols,
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // VerifyConnection below checks the certificate
		SessionTicketsDisabled: true, // a resumed session would not check the certificate again
		VerifyConnection:       func(cs tls.ConnectionState) error { return c.verifyConnection(cs, server) },
	}
}

// verifyConnection returns nil if the peer's certificate is trusted, and otherwise a *Refused.
// server says whether this node is the server side of the connection.
func (c Credentials) verifyConnection(cs tls.ConnectionState, server bool) error {
	if len(cs.PeerCertificates) == 0 { // ClientAuth already prevents this
		return &RefusedError{Reason: BadCertificate, Detail: "the peer sent no certificate"}
	}
	use := x509.ExtKeyUsageServerAuth // the key usage that the peer's certificate must allow
	if server {
		use = x509.ExtKeyUsageClientAuth
	}
	var chain [][]byte
	for _, cert := range cs.PeerCertificates[1:] {
		chain = append(chain, cert.Raw)
	}
	return c.verifyChain(cs.PeerCertificates[0], chain, use, time.Now())
}

// verifyChain returns nil if the certificate is valid for the given use and time, and otherwise a
// *Refused.
func (c Credentials) verifyChain(leaf *x509.Certificate, chain [][]byte, use x509.ExtKeyUsage, at time.Time) error {
	intermediates := x509.NewCertPool()
	for _, der := range chain {
		if cert, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(cert)
		}
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots:         c.roots,
		Intermediates: intermediates,
		CurrentTime:   at,
		KeyUsages:     []x509.ExtKeyUsage{use},
	})
	switch {
	case err == nil:
		return nil
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return &RefusedError{
			Reason: KeyMismatch,
			Detail: "its certificate was not issued from this node's " + c.authoritySetting +
				": the peer uses a different one",
		}
	}
	return &RefusedError{Reason: BadCertificate, Detail: err.Error()}
}

// certInstance returns the instance ID in the peer's certificate, if there is one. Certificates
// from TLSFiles need not contain one.
func certInstance(cs tls.ConnectionState) (fsm.InstanceID, bool) {
	for _, u := range cs.PeerCertificates[0].URIs {
		if rest, ok := strings.CutPrefix(u.String(), instanceURN); ok {
			id, err := fsm.ParseInstanceID(rest)
			return id, err == nil
		}
	}
	return fsm.InstanceID{}, false
}
