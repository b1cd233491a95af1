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
	"os"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
)

// Nodes make certificates that are valid from 1970 to 2100. A node must be able to join while its clock is wrong: a board without
// a battery starts in 1970, and time synchronisation may itself need a virtual IP. A shorter validity would not protect anything,
// because whoever has the key can make a new certificate.
var (
	validFrom  = time.Date(1970, 1, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
)

// instanceURN is the beginning of the URI that names the instance in a node's certificate.
const instanceURN = "urn:quorate:instance:"

// Credentials are the TLS identity of a node, together with the authority that it accepts. The zero value is not usable.
type Credentials struct {
	leaf             tls.Certificate
	roots            *x509.CertPool
	authoritySetting string   // the setting that names the authority, for error messages
	certFile         string   // path of the operator's certificate; empty if the certificate is derived from the key
	checksum         [32]byte // checksum of all files; zero if there are none
}

// Same reports whether both were read from files with the same content.
func (c Credentials) Same(o Credentials) bool { return c.checksum == o.checksum }

// MayFollow reports whether a running node may replace its present credentials by these. Nodes that still use the present
// credentials must accept the new ones, and must be accepted by them.
func (c Credentials) MayFollow(current Credentials) bool {
	if current.InTime(time.Now()) != nil {
		return true // other nodes refuse the present certificate anyway
	}
	return current.trusts(c) && c.trusts(current)
}

// trusts reports whether these credentials accept the certificate of the others. A certificate that is not valid now is judged as
// of a time when it is.
func (c Credentials) trusts(o Credentials) bool {
	return c.verifyChain(o.leaf.Leaf, o.leaf.Certificate[1:], x509.ExtKeyUsageClientAuth, timeWithinValidity(o.leaf.Leaf)) == nil
}

// whileValid returns the present time if the certificate is valid now, and otherwise a time at which it is valid.
func timeWithinValidity(leaf *x509.Certificate) time.Time {
	if now := time.Now(); !now.Before(leaf.NotBefore) && !now.After(leaf.NotAfter) {
		return now
	}
	return leaf.NotAfter
}

// Ends returns when the operator's certificate expires. It returns zero for a certificate that is derived from the key.
func (c Credentials) Ends() time.Time {
	if c.certFile == "" {
		return time.Time{}
	}
	return c.leaf.Leaf.NotAfter
}

// InTime returns why other nodes refuse the certificate at a time, or nil if it is valid then.
func (c Credentials) InTime(now time.Time) error {
	const day = time.DateOnly + " 15:04 MST"
	switch from, until := c.leaf.Leaf.NotBefore, c.leaf.Leaf.NotAfter; {
	case now.Before(from):
		return fmt.Errorf("tls.cert %s is valid from %s on, and this host's clock says %s: no other node is reached before; set the clock if it is wrong", c.certFile, from.Format(day), now.Format(day))
	case now.After(until):
		return fmt.Errorf("tls.cert %s was valid until %s, and this host's clock says %s: no other node is reached; put a new certificate in its place, which is taken up within %s", c.certFile, until.Format(day), now.Format(day), FilesEvery)
	}
	return nil
}

// FilesEvery is how often a running node checks its key and certificate files for changes.
const FilesEvery = 10 * time.Second

// Credentials returns a new TLS identity for an instance. Its certificate is signed by the cluster's own authority, which every
// node derives from the first key. The authorities of all keys are accepted. Nothing is written to disk.
func (ks Keys) Credentials(id fsm.InstanceID) (c Credentials, err error) {
	roots := x509.NewCertPool()
	var ca *x509.Certificate
	var caKey ed25519.PrivateKey
	for _, k := range slices.Backward(ks) { // the first one comes last, and signs
		if ca, caKey, err = k.deriveCA(); err != nil {
			return c, fmt.Errorf("make the certificate authority: %w", err)
		}
		roots.AddCert(ca)
	}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return c, fmt.Errorf("make this node's TLS key: %w", err)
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
		return c, fmt.Errorf("make this node's certificate: %w", err)
	}
	return Credentials{
		leaf:             tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: private, Leaf: leaf},
		roots:            roots,
		authoritySetting: "key_file",
	}, nil
}

// ca derives the certificate of the authority. It is the same on every node, byte for byte.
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

func signCertificate(template, parent *x509.Certificate, public any, signer ed25519.PrivateKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, signer)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// BareTLS returns the settings of one side of a connection on which only keys count. The names and dates in the certificates are not checked. This
// side proves that it has the key mine, and theirs judges the key that the other side proves to have. One of the two may be nil on each side.
func BareTLS(ownKey ed25519.PrivateKey, verifyPeer func(ed25519.PublicKey) error) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true}
	if ownKey != nil {
		template := &x509.Certificate{NotAfter: validUntil}
		cert, err := signCertificate(template, template, ownKey.Public(), ownKey)
		if err != nil {
			return nil, fmt.Errorf("make a certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: ownKey}}
	}
	if verifyPeer != nil {
		c.ClientAuth, c.InsecureSkipVerify = tls.RequireAnyClientCert, true // VerifyConnection does it
		c.VerifyConnection = func(cs tls.ConnectionState) error {
			key, _ := cs.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
			return verifyPeer(key)
		}
	}
	return c, nil
}

// TLSFiles are the paths of PEM files with a TLS identity that somebody else issued. The authority must belong to this cluster
// alone, because every certificate that it signed for both client and server use is accepted as a node, whatever names the
// certificate has.
type TLSFiles struct{ CA, Cert, Key string }

// Credentials reads and checks the files.
func (t TLSFiles) Credentials() (none Credentials, err error) {
	caText, err := os.ReadFile(t.CA)
	if err != nil {
		return none, fmt.Errorf("read tls.ca: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(caText) {
		return none, fmt.Errorf("tls.ca %s has no PEM certificate", t.CA)
	}
	certText, err := os.ReadFile(t.Cert)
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
	c := Credentials{leaf: leaf, roots: roots, authoritySetting: "tls.ca", certFile: t.Cert, checksum: sha256.Sum256(slices.Concat(caText, certText, keyText))}
	// A wrong clock or an expired certificate is not an error of the files. InTime reports it.
	at := timeWithinValidity(leaf.Leaf)
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := c.verifyChain(leaf.Leaf, leaf.Certificate[1:], use, at); err != nil {
			return none, fmt.Errorf("tls.cert %s would be refused by the other nodes "+
				"(it must be signed by tls.ca %s and allow client and server use): %w", t.Cert, t.CA, err)
		}
	}
	return c, nil
}

// config returns the TLS settings of one side. Nodes are known by their instance id and not by a name in the certificate. So
// VerifyConnection checks the certificate chain, and the check of crypto/tls, which requires a host name, is off.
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

// accepts returns nil if the other side of a connection may be trusted, and otherwise a *Refused. server says whether this node
// is the server of the connection.
func (c Credentials) verifyConnection(cs tls.ConnectionState, server bool) error {
	if len(cs.PeerCertificates) == 0 { // ClientAuth prevents this already
		return &Refused{Reason: BadCertificate, Detail: "it has none"}
	}
	use := x509.ExtKeyUsageServerAuth // the use that the other side's certificate must allow
	if server {
		use = x509.ExtKeyUsageClientAuth
	}
	var chain [][]byte
	for _, cert := range cs.PeerCertificates[1:] {
		chain = append(chain, cert.Raw)
	}
	return c.verifyChain(cs.PeerCertificates[0], chain, use, time.Now())
}

// verify returns nil if the certificate is valid, and otherwise a *Refused.
func (c Credentials) verifyChain(leaf *x509.Certificate, chain [][]byte, use x509.ExtKeyUsage, at time.Time) error {
	intermediates := x509.NewCertPool()
	for _, der := range chain {
		if cert, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(cert)
		}
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: c.roots, Intermediates: intermediates, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{use}})
	switch {
	case err == nil:
		return nil
	case errors.As(err, &x509.UnknownAuthorityError{}):
		return &Refused{Reason: OtherKey, Detail: "its certificate does not come from this node's " + c.authoritySetting + ": it has another one"}
	}
	return &Refused{Reason: BadCertificate, Detail: err.Error()}
}

// certified returns the instance that the peer's certificate names, and whether it names one. Certificates from TLSFiles need not
// name one.
func certInstance(cs tls.ConnectionState) (fsm.InstanceID, bool) {
	for _, u := range cs.PeerCertificates[0].URIs {
		if rest, ok := strings.CutPrefix(u.String(), instanceURN); ok {
			id, err := fsm.ParseInstanceID(rest)
			return id, err == nil
		}
	}
	return fsm.InstanceID{}, false
}
