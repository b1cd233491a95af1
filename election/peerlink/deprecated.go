package peerlink

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// This file keeps the API of release 8e083f1 for programs that were written against it. A key file
// can hold two keys during a key rotation. These functions use only the first, which is the key
// that the node sends with.

// LoadKey reads the first key of a key file.
//
// Deprecated: use LoadKeys.
func LoadKey(path string) (Key, error) {
	ks, err := LoadKeys(path)
	if err != nil {
		return Key{}, err
	}
	return ks[0], nil
}

// ParseKey returns the first key in the contents of a key file.
//
// Deprecated: use ParseKeys.
func ParseKey(text []byte) (Key, error) {
	ks, err := ParseKeys(text)
	if err != nil {
		return Key{}, err
	}
	return ks[0], nil
}

// Credentials generates a TLS identity for an instance.
//
// Deprecated: use Keys.Credentials.
func (k Key) Credentials(id fsm.InstanceID) (Credentials, error) { return Keys{k}.Credentials(id) }

// Gossip returns the 32-byte secret that encrypts datagrams.
//
// Deprecated: use Keys.GossipSecrets.
func (k Key) Gossip() []byte { return Keys{k}.GossipSecrets()[0] }

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [CredentialsReloadInterval].
const FilesEvery = CredentialsReloadInterval

// Deprecated: use [PublicKeyTLS].
func BareTLS(ownKey ed25519.PrivateKey, verifyPeer func(ed25519.PublicKey) error) (*tls.Config, error) {
	return PublicKeyTLS(ownKey, verifyPeer)
}

// Deprecated: use [NewClient].
func NewCaller(cfg Config) *Client { return NewClient(cfg) }

// Deprecated: use [Client.ReportFailure].
func (c *Client) Failed(ctx context.Context, to Peer, f DaemonFailure) error {
	return c.ReportFailure(ctx, to, f)
}

// Deprecated: use [Credentials.NotAfter].
func (c Credentials) Ends() time.Time { return c.NotAfter() }

// Deprecated: use [Credentials.CheckValidity].
func (c Credentials) InTime(now time.Time) error { return c.CheckValidity(now) }

// Deprecated: use [Credentials.CanReplace].
func (c Credentials) MayFollow(current Credentials) bool { return c.CanReplace(current) }

// Deprecated: use [Keys.CanReplace].
func (ks Keys) MayFollow(current Keys) bool { return ks.CanReplace(current) }

// Deprecated: use [Link.DialResults].
func (l *Link) Ways() map[netip.AddrPort]error { return l.DialResults() }

// Deprecated: use [RaftPosition].
type Memory = RaftPosition

// Deprecated: use [RaftPosition.IsBehind].
func (p RaftPosition) Lacks(before RaftPosition) bool { return p.IsBehind(before) }

// Deprecated: use [RekeyStep].
type Rekeying = RekeyStep

// Deprecated: use [ClusterIDMismatch].
const OtherFormation = ClusterIDMismatch

// Deprecated: use [HandshakeTimedOut].
const TooSlow = HandshakeTimedOut

// Deprecated: use [TooManyHandshakes].
const TooMany = TooManyHandshakes

// Deprecated: use [RefusedError].
type Refused = RefusedError

// Deprecated: use [ProposeResult].
type Proposed = ProposeResult

// Deprecated: use [DaemonFailure].
type Failure = DaemonFailure

// Deprecated: use [Link.GossipListener].
func (l *Link) Gossip() net.Listener { return l.GossipListener() }

// Deprecated: use [Link.RaftListener].
func (l *Link) Raft() net.Listener { return l.RaftListener() }

// Deprecated: use [Keys.GossipSecrets].
func (ks Keys) Gossip() (all [][]byte) { return ks.GossipSecrets() }

// Deprecated: use [OperatorHandlers].
type Operator = OperatorHandlers

// Deprecated: use [Client.RunDrill].
func (c *Client) Try(ctx context.Context, to Peer, request json.RawMessage) (json.RawMessage, error) {
	return c.RunDrill(ctx, to, request)
}

// Deprecated: use [Client.RequestBootstrapPromise].
func (c *Client) Pledge(ctx context.Context, to Peer, p election.BootstrapPromise) error {
	return c.RequestBootstrapPromise(ctx, to, p)
}

// Deprecated: use [KeyMismatch].
const OtherKey = KeyMismatch

// Deprecated: use [VersionMismatch].
const OtherVersion = VersionMismatch

// Deprecated: use [ClusterNameMismatch].
const OtherCluster = ClusterNameMismatch

// Deprecated: use [InstanceMismatch].
const OtherInstance = InstanceMismatch

// Deprecated: use [PeerDiskRolledBack].
const RolledBack = PeerDiskRolledBack
