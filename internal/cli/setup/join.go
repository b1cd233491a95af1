package setup

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/token"
)

// A JoinRequest describes the joining host to the join server.
type JoinRequest struct {
	Node      string       `json:"node"`      // the node name to use in the cluster
	Addresses []netip.Addr `json:"addresses"` // all global unicast addresses of the host
	Witness   bool         `json:"witness,omitempty"`
}

// Join fetches this node's configuration and the cluster key from the node that issued token, and
// calls store to save them. It then acknowledges the files to the issuing node.
func Join(ctx context.Context, tok token.Join, req JoinRequest, store func(Files) error) error {
	tlsCfg, err := joinTLSConfig(tok.ClientKey(), tok.ServerKey())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: tlsCfg}).DialContext(ctx, "tcp", tok.Addr.String())
	if err != nil {
		return fmt.Errorf("join the cluster: %w", explainDialError(tok, err, time.Now()))
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	out := json.NewEncoder(conn)
	in := json.NewDecoder(io.LimitReader(conn, maxMessageBytes))
	var resp joinResponse
	if err := errors.Join(out.Encode(req), in.Decode(&resp)); err != nil {
		return fmt.Errorf("join the cluster: the connection to %s was interrupted; run the same command again: %w",
			tok.Addr, err)
	}
	if resp.Error != "" {
		return fmt.Errorf("the node at %s refused the join: %s", tok.Addr, resp.Error)
	}
	files, err := parseJoinResponse(resp)
	if err == nil {
		err = store(files)
	}
	if err != nil {
		return err
	}
	// If the acknowledgment is lost, the token merely stays valid until it expires.
	_ = out.Encode(joinAck{Stored: true})
	return nil
}

// parseJoinResponse validates the configuration and the key in the server's response, before
// anything is written.
func parseJoinResponse(resp joinResponse) (Files, error) {
	const versionHint = "the other node runs a different version of quorate; install the same version here"
	// The server has already verified that the node address in the configuration belongs to this
	// host.
	files, err := parseConfig("the configuration from the other node", []byte(resp.Config))
	if err != nil {
		return Files{}, fmt.Errorf("%s: %w", versionHint, err)
	}
	if _, err := peerlink.ParseKeys([]byte(resp.Key)); err != nil {
		return Files{}, fmt.Errorf("%s: invalid cluster key: %w", versionHint, err)
	}
	files.Key = []byte(resp.Key)
	return files, nil
}

// explainDialError turns a failure to connect to the join server into an error that gives the
// likely cause and a fix.
func explainDialError(t token.Join, err error, now time.Time) error {
	const newTokenHint = "run `quorate init --invite` on that node and use the new join token"
	var timeout net.Error
	switch {
	case errors.Is(err, errWrongSecret):
		return fmt.Errorf("the node at %s does not recognize this join token, which may have been replaced. "+
			"No data was sent; %s", t.Addr, newTokenHint)
	case now.After(t.Expires):
		return fmt.Errorf("the join token expired at %s (this host's time is %s); %s: %w",
			t.Expires.Format(time.TimeOnly), now.Format(time.TimeOnly), newTokenHint, err)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("the join token is no longer served at %s: all nodes have joined, or there were too many "+
			"failed attempts; %s: %w", t.Addr, newTokenHint, err)
	case errors.As(err, &timeout) && timeout.Timeout(), errors.Is(err, syscall.EHOSTUNREACH),
		errors.Is(err, syscall.ENETUNREACH):
		return fmt.Errorf("cannot reach %s: check that the host is up, the route to it, and that the firewall allows "+
			"TCP port %d. If this host must use another address to reach it, run `quorate init --undo` there, and "+
			"init again with --address: %w", t.Addr, t.Addr.Port(), err)
	}
	return fmt.Errorf("unexpected response from %s; %s: %w", t.Addr, newTokenHint, err)
}

// NewJoinRequest returns the join request for this host, with its node name and addresses. An empty
// name defaults to the host name.
func NewJoinRequest(name string, witness bool) (JoinRequest, error) {
	links, err := preflight.Links(fsm.Document{})
	if err != nil {
		return JoinRequest{}, err
	}
	if name == "" {
		if name, err = os.Hostname(); err != nil {
			return JoinRequest{}, fmt.Errorf("read the host name: %w; use --node NAME", err)
		}
	}
	req := JoinRequest{Node: name, Witness: witness}
	for _, l := range links {
		for _, a := range l.Addresses {
			if a.Prefix.Addr().IsGlobalUnicast() {
				req.Addresses = append(req.Addresses, a.Prefix.Addr())
			}
		}
	}
	return req, nil
}
