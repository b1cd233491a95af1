package peerlink

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"

	"github.com/quorate/quorate/fsm"
)

// DialRaft opens a Raft stream to the node at an address, and exchanges identities with it. If
// expect is not zero, DialRaft fails unless the node is that instance. It times out after two
// seconds.
func (l *Link) DialRaft(ctx context.Context, to netip.AddrPort, expect fsm.InstanceID) (net.Conn, error) {
	conn, _, err := l.dialRaft(ctx, to, expect)
	return conn, err
}

// QueryRaftPosition returns the term and the last log index of the instance expect, which every voter
// reports when it accepts a Raft stream. The result is zero after an error, and while the node is starting.
func (l *Link) QueryRaftPosition(ctx context.Context, to netip.AddrPort, expect fsm.InstanceID) (RaftPosition, error) {
	conn, position, err := l.dialRaft(ctx, to, expect)
	if err != nil {
		return RaftPosition{}, err
	}
	conn.Close()
	return position, nil
}

func (l *Link) dialRaft(
	ctx context.Context, to netip.AddrPort, expect fsm.InstanceID,
) (conn net.Conn, position RaftPosition, err error) {
	checkPosition := func(RaftPosition) error { return nil }
	if l.cfg.Recall != nil {
		checkPosition = l.cfg.Recall(expect)
	}
	conn, err = l.dial(ctx, to, ProtocolRaft, func(c *tls.Conn) (err error) {
		id, ok := certInstance(c.ConnectionState())
		position, err = dialHello(c, l.cfg.Identity(), expect, id, ok)
		if err == nil {
			err = checkPosition(position)
		}
		return err
	})
	return conn, position, err
}

// DialGossip opens a gossip stream to the node at an address. It times out after two seconds.
func (l *Link) DialGossip(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	return l.dial(ctx, to, ProtocolGossip, nil)
}

// dial connects and performs the TLS handshake. If hello is not nil, dial then calls it to exchange
// identities with the peer. It counts refusals and logs them with a rate limit, so the caller need
// not log a *Refused.
func (l *Link) dial(
	ctx context.Context, to netip.AddrPort, protocol string, hello func(*tls.Conn) error,
) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conns, network := l.route(to)
	conn, err := network.Dial(ctx, to)
	if err != nil {
		l.dialResults.record(to, err, false)
		return nil, fmt.Errorf("connect to node %s: %w", to, err)
	}
	tracked := &trackedConn{Conn: conn, tracker: conns}
	secure := tls.Client(tracked, conns.credentials().tlsConfig(false, protocol))
	err = tracked.handshake(ctx, secure, func(state tls.ConnectionState) error {
		switch {
		case state.NegotiatedProtocol != protocol:
			return &RefusedError{Reason: BadHello, Detail: "the peer does not support " + protocol}
		case hello == nil:
			return nil
		}
		return hello(secure)
	})
	if err == nil {
		l.dialResults.record(to, nil, hello != nil)
		return secure, nil
	}
	err = l.refusals.recordError(handshakeError(err, to, conns.credentials().authoritySetting))
	l.dialResults.record(to, err, false)
	return nil, fmt.Errorf("connect to node %s: %w", to, err)
}
