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
	"github.com/quorate/quorate/internal/cli/preflight"
	"github.com/quorate/quorate/internal/config"
)

// A Joiner is what the host that accepts an invitation says about itself.
type Joiner struct {
	Node      string       `json:"node"`      // its name in the cluster
	Addresses []netip.Addr `json:"addresses"` // all addresses of the host
	Witness   bool         `json:"witness,omitempty"`
}

// Join fetches this node's configuration and the cluster's key, and calls keep to store them. Then it tells the node that
// invited that this node has them.
func Join(ctx context.Context, v Invitation, j Joiner, keep func(Files) error) error {
	secure, err := v.tls(joining, inviting)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, talkTime)
	defer cancel()
	conn, err := (&tls.Dialer{Config: secure}).DialContext(ctx, "tcp", v.At.String())
	if err != nil {
		return fmt.Errorf("join by the invitation: %w", v.explain(err, time.Now()))
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	out, in := json.NewEncoder(conn), json.NewDecoder(io.LimitReader(conn, maxMessage))
	var got reply
	if err := errors.Join(out.Encode(j), in.Decode(&got)); err != nil {
		return fmt.Errorf("join by the invitation: the node at %s did not answer to the end: run the same line again: %w", v.At, err)
	}
	if got.Error != "" {
		return fmt.Errorf("the node at %s refuses: %s", v.At, got.Error)
	}
	files, err := received(got)
	if err == nil {
		err = keep(files)
	}
	if err != nil {
		return err
	}
	_ = out.Encode(receipt{Kept: true}) // If this is lost, the invitation only stays open until its time is over.
	return nil
}

// received checks the answer of the other node before anything is written.
func received(got reply) (Files, error) {
	const other = "the other node has another version of quorate: install the same here"
	// The other node has already made sure that the address in the configuration is one of this host.
	cfg, err := config.Parse("the configuration from the other node", []byte(got.Config))
	if err != nil {
		return Files{}, fmt.Errorf("%s: %w", other, err)
	}
	if _, err := peerlink.ParseKeys([]byte(got.Key)); err != nil {
		return Files{}, fmt.Errorf("%s: the key that it sent: %w", other, err)
	}
	return Files{Config: cfg, Key: []byte(got.Key)}, nil
}

// explain returns an error that says why the connection failed and what the user can do.
func (v Invitation) explain(err error, now time.Time) error {
	const another = "run `quorate init --invite` on that node, and paste the new line here"
	var timeout net.Error
	switch {
	case errors.Is(err, errStranger):
		return fmt.Errorf("who answers at %s does not know it: it may have ended, and another one be served there. "+
			"Nothing was sent; %s", v.At, another)
	case now.After(v.Until):
		return fmt.Errorf("it was for use until %s, and this host's clock says %s; %s: %w",
			v.Until.Format(time.TimeOnly), now.Format(time.TimeOnly), another, err)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("nobody serves it at %s any more: all have joined, or too many tried with a wrong one; %s: %w", v.At, another, err)
	case errors.As(err, &timeout) && timeout.Timeout(), errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return fmt.Errorf("%s cannot be reached from here: see that the other host runs, and that no firewall keeps TCP port %d from this one. "+
			"If this host reaches it by another address, run `quorate init --undo` there, and init again with --address: %w", v.At, v.At.Port(), err)
	}
	return fmt.Errorf("%s speaks otherwise than expected; %s: %w", v.At, another, err)
}

// Joining returns what this host says about itself when it joins: its name and all its addresses. If name is empty, it is the
// host name.
func Joining(name string, witness bool) (Joiner, error) {
	links, err := preflight.Links(fsm.Document{})
	if err != nil {
		return Joiner{}, err
	}
	if name == "" {
		if name, err = os.Hostname(); err != nil {
			return Joiner{}, fmt.Errorf("read the host name: %w; give --node NAME", err)
		}
	}
	j := Joiner{Node: name, Witness: witness}
	for _, l := range links {
		for _, a := range l.Addresses {
			if a.Prefix.Addr().IsGlobalUnicast() {
				j.Addresses = append(j.Addresses, a.Prefix.Addr())
			}
		}
	}
	return j, nil
}
