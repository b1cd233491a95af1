package peerlink

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/internal/util/loglimit"
)

// A Reason says why one node refused to communicate with another.
type Reason uint8

// These values are sent between nodes of different versions, so new reasons must be added at the
// end.
const (
	_           Reason = iota
	KeyMismatch        // a different key_file, or certificates from a different authority
	// The authority is right, but the certificate is expired or not valid for this use.
	BadCertificate
	VersionMismatch     // an unsupported protocol version
	ClusterNameMismatch // a different cluster name
	ClusterIDMismatch   // the same cluster name, but a separately formed cluster
	InstanceMismatch    // the address belongs to a different instance than expected
	BadHello            // not a quorate node, or an identity that contradicts the certificate
	HandshakeTimedOut   // the handshake timed out
	TooManyHandshakes   // too many handshakes are in progress
	NotAdmitted         // the node does not currently accept Raft streams from the instance
	PeerDiskRolledBack  // the peer's disk was restored from an earlier copy
)

var reasonNames = [...]string{"", "other-key", "bad-certificate", "other-version", "other-cluster", "other-formation",
	"other-instance", "bad-hello", "too-slow", "too-many", "not-admitted", "rolled-back"}

// String returns the reason as it appears in logs, metrics and JSON.
func (r Reason) String() string { return enum.Name(r, "reason", reasonNames[1:]...) }

func parseReason(name string) (Reason, bool) {
	i := max(0, slices.Index(reasonNames[:], name))
	return Reason(i), i > 0
}

// RefusedError is the error for a connection or call that one side refused because of the other
// side's identity. Retrying gives the same result until the configuration changes.
type RefusedError struct {
	Reason Reason
	Detail string         // a human-readable explanation
	Peer   netip.AddrPort // the peer's address; the port is ephemeral if the peer dialled
	ByPeer bool           // true if the peer refused this node, false if this node refused the peer
	// Cluster is the peer's cluster name, if the reason is ClusterNameMismatch and the name is
	// known.
	Cluster      string
	localCluster string // this node's cluster name, if the reason is ClusterNameMismatch
}

// Error describes which side refused, and why.
func (r *RefusedError) Error() string {
	if r.ByPeer {
		return fmt.Sprintf("the node at %s rejects this node: %s: %s", r.Peer, r.Reason, r.Detail)
	}
	return fmt.Sprintf("rejected the node at %s: %s: %s", r.Peer, r.Reason, r.Detail)
}

// ReasonOf returns the reason of the *Refused in err's chain, or zero.
func ReasonOf(err error) Reason {
	if r, ok := errors.AsType[*RefusedError](err); ok {
		return r.Reason
	}
	return 0
}

// handshakeError converts an error from crypto/tls to a *Refused if it represents a refusal, and
// otherwise returns it unchanged. A refusal by this node is in the error chain, and a refusal by
// the peer arrives as a TLS alert.
func handshakeError(err error, peer netip.AddrPort, authority string) error {
	if r, ok := errors.AsType[*RefusedError](err); ok {
		named := *r
		named.Peer = peer
		return &named
	}
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "remote error" && isCertificateAlert(op.Err) {
		return &RefusedError{
			Reason: KeyMismatch,
			Peer:   peer,
			ByPeer: true,
			Detail: "it does not accept this node's certificate: it has a different " + authority,
		}
	}
	return err
}

// isCertificateAlert reports whether err is a TLS alert about a certificate. It matches the error
// text, because crypto/tls exports its alert type only for QUIC.
func isCertificateAlert(err error) bool {
	text := err.Error()
	return strings.HasSuffix(text, "bad certificate") || strings.HasSuffix(text, "unknown certificate authority") ||
		strings.HasSuffix(text, "certificate required")
}

// A refusalCounter counts refusals and logs them with a rate limit, because a node with the wrong
// key may retry several times a second for days.
type refusalCounter struct {
	log     *slog.Logger
	limiter loglimit.Limiter
	counts  [len(reasonNames)]atomic.Uint64
}

func newRefusalCounter(log *slog.Logger) *refusalCounter { return &refusalCounter{log: log} }

// record counts a refusal. It is safe for concurrent use.
func (c *refusalCounter) record(r *RefusedError) {
	if int(r.Reason) < len(c.counts) {
		c.counts[r.Reason].Add(1)
	}
	if c.limiter.Allow(fmt.Sprint(r.Reason, r.Peer.Addr(), r.ByPeer)) {
		c.log.Warn("peer connection rejected",
			"peer", r.Peer, "reason", r.Reason, "by_peer", r.ByPeer, "detail", r.Detail)
	}
}

// recordError counts err if it is a refusal, and returns err.
func (c *refusalCounter) recordError(err error) error {
	if r, ok := errors.AsType[*RefusedError](err); ok {
		c.record(r)
	}
	return err
}

func (c *refusalCounter) snapshot() map[Reason]uint64 {
	return loglimit.SnapshotCounts[Reason](c.counts[:])
}
