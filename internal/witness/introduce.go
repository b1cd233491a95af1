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
)

const (
	// introduceTime bounds an introduction as a whole, on both sides.
	registerTimeout = 5 * time.Second
	// maxMessage bounds a message, in bytes. Both sides send much less.
	maxMessageSize = 16 << 10
)

// An Introduction is what a cluster tells its witness about itself. The nodes repeat it, so the witness learns of changes.
type RegisterRequest struct {
	Ticket  Ticket        `json:"ticket"`
	Cluster fsm.ClusterID `json:"cluster"`
	Name    string        `json:"name"`
	// Keys is the text of the keys that the nodes have in common with the witness (peerlink.Keys.ForWitness), and Before
	// those that the witness was given last, which prove that this is the same cluster.
	Keys         string `json:"keys"`
	PreviousKeys string `json:"before,omitempty"`
	// Leads is true if the leader sends this. The witness takes new keys only from the leader, because another node could
	// still have old ones.
	FromLeader bool `json:"leads"`
	// Not is an identity that the witness may not use any more. If it still uses this one, it begins anew with another.
	RejectedInstance fsm.InstanceID `json:"not"`
}

// An Acquaintance is the witness's answer to an introduction. It says who the witness is in that cluster.
type RegisterResponse struct {
	Instance fsm.InstanceID `json:"instance"`
	Version  string         `json:"version"`
	Level    uint8          `json:"level"` // the highest level that the witness understands, see fsm.Level
	Error    string         `json:"error,omitempty"`
	// Current is true if the witness uses the keys of this introduction.
	KeysAccepted bool `json:"current"`
	// Problem is why the witness may soon confirm nothing more, or does not now, although it is heard.
	Problem string `json:"problem,omitempty"`
	// Trip is how long a packet took to the witness and back.
	RTT time.Duration `json:"-"`
}

// Measure returns how long a packet takes to the witness and back. It changes nothing there, and the cluster need not exist yet.
func (t Token) MeasureRTT(ctx context.Context, network peerlink.Network) (time.Duration, error) {
	conn, rtt, err := t.dial(ctx, network)
	if err != nil {
		return 0, err
	}
	_ = conn.Close() // nothing was sent that could be lost
	return rtt, nil
}

// call opens a connection for an introduction. Who answers has proven to be the witness of the line. It also returns how long a
// packet took there and back.
func (t Token) dial(ctx context.Context, network peerlink.Network) (*tls.Conn, time.Duration, error) {
	start := time.Now()
	conn, err := WithPreface(fsm.ClusterID{}, network).Dial(ctx, t.Addr)
	rtt := time.Since(start)
	if err != nil {
		return nil, 0, fmt.Errorf("reach the witness at %s: %w", t.Addr, err)
	}
	tlsConfig, _ := peerlink.BareTLS(nil, func(key ed25519.PublicKey) error { // without a key of its own nothing can go wrong
		if keyID(key) != t.id {
			return errors.New("who answers there is not the witness of this line: another one has its address, or it has a new key; " +
				"copy the line that `quorate witness` prints there now into `witness:` on every node")
		}
		return nil
	})
	secure := tls.Client(conn, tlsConfig)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the handshake has failed already
		return nil, 0, fmt.Errorf("speak with the witness at %s: %w", t.Addr, err)
	}
	return secure, rtt, nil
}

// Introduce tells the witness about a cluster, and returns who the witness is in that cluster.
func (t Token) Register(ctx context.Context, network peerlink.Network, req RegisterRequest) (RegisterResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, rtt, err := t.dial(ctx, network)
	if err != nil {
		return RegisterResponse{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	req.Ticket = t.ticket
	var resp RegisterResponse
	if err := errors.Join(json.NewEncoder(conn).Encode(req), json.NewDecoder(io.LimitReader(conn, maxMessageSize)).Decode(&resp)); err != nil {
		return resp, fmt.Errorf("speak with the witness at %s: %w", t.Addr, err)
	}
	if resp.Error != "" {
		return resp, fmt.Errorf("the witness at %s refuses this cluster: %s", t.Addr, resp.Error)
	}
	resp.RTT = rtt
	return resp, nil
}

// Receive answers one introduction, on a connection whose preface was read already. The witness proves by its certificate that
// it has the key.
func ServeRegistration(conn net.Conn, key ed25519.PrivateKey, handle func(RegisterRequest) RegisterResponse) error {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(registerTimeout)) // this fails only if the connection is closed already
	tlsConfig, err := peerlink.BareTLS(key, nil)
	if err != nil {
		return err
	}
	secure := tls.Server(conn, tlsConfig)
	var req RegisterRequest
	if err := json.NewDecoder(io.LimitReader(secure, maxMessageSize)).Decode(&req); err != nil {
		return fmt.Errorf("understand a cluster that introduces itself: %w", err)
	}
	if err := json.NewEncoder(secure).Encode(handle(req)); err != nil {
		return fmt.Errorf("answer a cluster that introduces itself: %w", err)
	}
	return secure.CloseWrite()
}
