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

// A Reason says why two nodes do not talk to each other.
type Reason uint8

// The numbers travel between nodes of different versions, so new reasons must be added at the end.
const (
	_              Reason = iota
	OtherKey              // another key_file, or certificates of another authority
	BadCertificate        // the right authority, but expired or not for this use
	OtherVersion          // a version of the protocol that this one does not know
	OtherCluster          // another cluster name
	OtherFormation        // the same cluster name, formed another time
	OtherInstance         // the address belongs to another instance than expected
	BadHello              // not a node, or a node that contradicts its own certificate
	TooSlow               // the handshake did not end in time
	TooMany               // too many handshakes at once
	NotAdmitted           // this node may not speak Raft with the instance at present
	RolledBack            // its disk was replaced by an earlier copy of itself
)

var reasonNames = [...]string{"", "other-key", "bad-certificate", "other-version", "other-cluster", "other-formation",
	"other-instance", "bad-hello", "too-slow", "too-many", "not-admitted", "rolled-back"}

// String returns the reason as it appears in logs, metrics and JSON.
func (r Reason) String() string { return enum.Name(r, "reason", reasonNames[1:]...) }

func parseReason(name string) (Reason, bool) {
	i := max(0, slices.Index(reasonNames[:], name))
	return Reason(i), i > 0
}

// Refused is the error of a connection or call that one side refused because of what the other side is. Another attempt gives the
// same result until somebody changes the configuration.
type Refused struct {
	Reason Reason
	Detail string         // for people
	Peer   netip.AddrPort // the other side; if it dialled, its port is arbitrary
	ByPeer bool           // true if the other side refused this node, false if this node refused it
	// Cluster is the name of the other side's cluster, if the reason is OtherCluster and the name is known.
	Cluster      string
	localCluster string // the name of this node's cluster in that case
}

// Error returns who refused whom, and why.
func (r *Refused) Error() string {
	if r.ByPeer {
		return fmt.Sprintf("the node at %s refuses this one: %s: %s", r.Peer, r.Reason, r.Detail)
	}
	return fmt.Sprintf("refused the node at %s: %s: %s", r.Peer, r.Reason, r.Detail)
}

// ReasonOf returns the reason of the *Refused in err's chain, or zero.
func ReasonOf(err error) Reason {
	var r *Refused
	if errors.As(err, &r) {
		return r.Reason
	}
	return 0
}

// handshakeError finds the reason in an error of crypto/tls. A refusal by this node is in its chain, and a refusal by the other
// side arrives as a TLS alert.
func handshakeError(err error, peer netip.AddrPort, authority string) error {
	var r *Refused
	if errors.As(err, &r) {
		named := *r
		named.Peer = peer
		return &named
	}
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "remote error" && isCertificateAlert(op.Err) {
		return &Refused{Reason: OtherKey, Peer: peer, ByPeer: true,
			Detail: "it does not accept this node's certificate: it has another " + authority}
	}
	return err
}

// isCertificateAlert compares texts, because crypto/tls exports its type for alerts only for QUIC.
func isCertificateAlert(err error) bool {
	text := err.Error()
	return strings.HasSuffix(text, "bad certificate") || strings.HasSuffix(text, "unknown certificate authority") ||
		strings.HasSuffix(text, "certificate required")
}

// A tally counts refusals, and logs each kind only from time to time, because a node with the wrong key may try several times a
// second for days.
type refusalCounter struct {
	log     *slog.Logger
	limiter loglimit.Limiter
	counts  [len(reasonNames)]atomic.Uint64
}

func newRefusalCounter(log *slog.Logger) *refusalCounter { return &refusalCounter{log: log} }

// note counts a refusal. It may be called concurrently.
func (t *refusalCounter) record(r *Refused) {
	if int(r.Reason) < len(t.counts) {
		t.counts[r.Reason].Add(1)
	}
	if t.limiter.Allow(fmt.Sprint(r.Reason, r.Peer.Addr(), r.ByPeer)) {
		t.log.Warn("node refused", "peer", r.Peer, "reason", r.Reason, "by_peer", r.ByPeer, "detail", r.Detail)
	}
}

// noteError counts err if it is a refusal, and returns err.
func (t *refusalCounter) recordError(err error) error {
	var r *Refused
	if errors.As(err, &r) {
		t.record(r)
	}
	return err
}

func (t *refusalCounter) snapshot() map[Reason]uint64 {
	return loglimit.SnapshotCounts[Reason](t.counts[:])
}
