package raftnode

import (
	"net"

	"github.com/hashicorp/raft"
)

func (n *Node) networkTransport() voteTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  advertisedStream{n.cfg.Stream, n.local.addr},
		MaxPool: maxPool,
		Timeout: TimeoutForLease(n.cfg.Lease),
		Logger:  newRaftLogger(n.cfg.Log),
	})
}

// An advertisedStream reports the node's configured address instead of the listener's, because
// peers compare the address with the one in the Raft configuration.
type advertisedStream struct {
	StreamLayer
	self raft.ServerAddress
}

func (a advertisedStream) Addr() net.Addr { return nodeAddr(a.self) }

type nodeAddr string

func (nodeAddr) Network() string  { return "tcp" }
func (a nodeAddr) String() string { return string(a) }
