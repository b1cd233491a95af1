// Package witness defines the protocol between the nodes of a cluster and a shared witness, which
// is one process that votes in many clusters.
//
// A token.Witness lets a cluster locate and authenticate the witness. The nodes use it to send
// a RegisterRequest, which establishes the keys and the witness's identity in that cluster. A
// connection preface and a packet label carry the cluster ID, so that all clusters can share one
// port. The witness itself is implemented in package server.
package witness

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/token"
)

const (
	// registerTimeout is the time limit for a whole registration, on both the client and the
	// server.
	registerTimeout = 5 * time.Second
	// maxMessageSize is the maximum size of a request or response, in bytes. Real messages are much
	// smaller.
	maxMessageSize = 16 << 10
)

// A RegisterRequest registers a cluster with a shared witness. Nodes repeat it periodically so that
// the witness learns of changes.
type RegisterRequest struct {
	Ticket  token.Ticket  `json:"ticket"`
	Cluster fsm.ClusterID `json:"cluster"`
	Name    string        `json:"name"`
	// Keys is the text form of the keys that the nodes share with the witness
	// (peerlink.Keys.ForWitness). PreviousKeys holds the keys that the witness last accepted, which
	// prove that this is the same cluster.
	Keys         string `json:"keys"`
	PreviousKeys string `json:"before,omitempty"`
	// FromLeader is true if the sender is the Raft leader. The witness accepts new keys only from
	// the leader, because another node could still have outdated ones.
	FromLeader bool `json:"leads"`
	// RejectedInstance is an identity that the witness must no longer use. If it is the current
	// one, the witness discards its state for this cluster and creates a new identity.
	RejectedInstance fsm.InstanceID `json:"not"`
	// RemovedWitnesses lists witness identities that were removed from this cluster. If the witness
	// uses one of them in another cluster, this cluster was recovered from that one.
	RemovedWitnesses []fsm.InstanceID `json:"removed_witnesses,omitempty"`
	// Superseded is true if this cluster has stepped down in favor of another. The witness then
	// ignores RemovedWitnesses in this and every later registration of the cluster.
	Superseded bool `json:"superseded,omitempty"`
	// Recovery turns the request into one from `quorate recover`. The other fields are then empty,
	// so that a witness that does not know this field rejects the request and changes nothing.
	Recovery *RecoveryRequest `json:"recovery,omitempty"`
}

// A RegisterResponse is the witness's reply to a RegisterRequest. It contains the witness's
// identity in that cluster.
type RegisterResponse struct {
	Instance fsm.InstanceID `json:"instance"`
	Version  string         `json:"version"`
	// The highest format version that the witness supports; see fsm.Level.
	Level uint8  `json:"level"`
	Error string `json:"error,omitempty"`
	// HasOtherKey means that Error is ErrOtherClusterKey.
	HasOtherKey bool `json:"other_key,omitempty"`
	// KeysAccepted is true if the witness uses the keys in the request.
	KeysAccepted bool `json:"current"`
	// Problem describes a condition, such as a full disk, that keeps or may soon keep the witness
	// from confirming anything even though it is reachable.
	Problem string `json:"problem,omitempty"`
	// DiskError is set while the witness cannot write to its disk, and so reports that its voter is
	// not ready. Problem then includes this error.
	DiskError string `json:"disk_error,omitempty"`
	// RetryAfter is positive if the witness has kept a cluster that RemovedWitnesses identifies,
	// because it has not been silent for long enough. The node registers again after this time.
	RetryAfter time.Duration `json:"retry_after,omitempty"`
	// Recovery is set in every reply to a request with Recovery, even if Error is set too.
	Recovery *RecoveryResponse `json:"recovery,omitempty"`
	// RTT is the round-trip time to the witness, as measured by the client.
	RTT time.Duration `json:"-"`
}

// MeasureRTT returns the round-trip time to the witness. It changes no state on the witness, and
// can be used before the cluster exists.
func MeasureRTT(ctx context.Context, network peerlink.Network, t token.Witness) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, rtt, err := dial(ctx, network, t)
	if err != nil {
		return 0, err
	}
	_ = conn.Close() // no request was sent, so nothing can be lost
	return rtt, nil
}

// ErrConnect marks a failure to open a TCP connection to the witness.
var ErrConnect = errors.New("connect to the witness")

// ErrWrongKey means that the server at the witness's address is not the one that the token names.
var ErrWrongKey = errors.New("the server does not match the witness token: another witness uses the address, or " +
	"the witness has a new key; copy the output of `quorate witness --token` into `witness:` on every node")

// ErrOtherClusterKey means that the witness knows the cluster's ID, but none of the keys in the request.
var ErrOtherClusterKey = errors.New("is registered with a different key")

// dial opens a TLS connection for a registration and verifies that the server's key matches the
// token. It also returns the round-trip time, measured as the duration of the TCP connect.
func dial(ctx context.Context, network peerlink.Network, t token.Witness) (*tls.Conn, time.Duration, error) {
	start := time.Now()
	conn, err := WithPreface(fsm.ClusterID{}, network).Dial(ctx, t.Addr)
	rtt := time.Since(start)
	if err != nil {
		return nil, 0, fmt.Errorf("%w at %s: %w", ErrConnect, t.Addr, err)
	}
	// PublicKeyTLS can fail only when it is given a private key, and none is passed here.
	tlsConfig, _ := peerlink.PublicKeyTLS(nil, func(key ed25519.PublicKey) error {
		if !t.MatchesKey(key) {
			return ErrWrongKey
		}
		return nil
	})
	secure := tls.Client(conn, tlsConfig)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the handshake error is the one to report
		return nil, 0, fmt.Errorf("handshake with the witness at %s: %w", t.Addr, err)
	}
	return secure, rtt, nil
}

// Register registers a cluster with the witness and returns the witness's identity in that cluster.
func Register(
	ctx context.Context, network peerlink.Network, t token.Witness, req RegisterRequest,
) (RegisterResponse, error) {
	req.Ticket = t.Ticket()
	resp, err := exchange(ctx, network, t, req)
	switch {
	case err != nil:
	case resp.HasOtherKey:
		err = fmt.Errorf("the witness at %s rejects this cluster, which %w", t.Addr, ErrOtherClusterKey)
	case resp.Error != "":
		err = fmt.Errorf("the witness at %s rejects this cluster: %s", t.Addr, resp.Error)
	}
	return resp, err
}

// exchange sends one request on a new connection and returns the reply, which may be a rejection.
func exchange(
	ctx context.Context, network peerlink.Network, t token.Witness, req RegisterRequest,
) (RegisterResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, rtt, err := dial(ctx, network, t)
	if err != nil {
		return RegisterResponse{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var resp RegisterResponse
	sendErr := json.NewEncoder(conn).Encode(req)
	receiveErr := json.NewDecoder(io.LimitReader(conn, maxMessageSize)).Decode(&resp)
	if err := errors.Join(sendErr, receiveErr); err != nil {
		return resp, fmt.Errorf("send a request to the witness at %s: %w", t.Addr, err)
	}
	resp.RTT = rtt
	return resp, nil
}

// ServeRegistration serves one registration on a connection whose preface has already been read,
// and closes the connection. The witness authenticates itself with a TLS certificate for key.
func ServeRegistration(conn net.Conn, key ed25519.PrivateKey, handle func(RegisterRequest) RegisterResponse) error {
	defer conn.Close()
	// Fails only if the connection is already closed.
	_ = conn.SetDeadline(time.Now().Add(registerTimeout))
	tlsConfig, err := peerlink.PublicKeyTLS(key, nil)
	if err != nil {
		return err
	}
	secure := tls.Server(conn, tlsConfig)
	var req RegisterRequest
	if err := json.NewDecoder(io.LimitReader(secure, maxMessageSize)).Decode(&req); err != nil {
		return fmt.Errorf("decode cluster registration: %w", err)
	}
	if err := json.NewEncoder(secure).Encode(handle(req)); err != nil {
		return fmt.Errorf("reply to cluster registration: %w", err)
	}
	return secure.CloseWrite()
}
