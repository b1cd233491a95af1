package raftnode

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
)

// A localServer is this node's own Raft server: its identity, the running library, and the transport to
// the other servers. All parts of a Node share it.
type localServer struct {
	instance fsm.InstanceID
	id       raft.ServerID
	addr     raft.ServerAddress

	raft atomic.Pointer[raft.Raft] // nil unless Raft is running
	// trans is the plain transport, without any workaround. It is set before Raft starts.
	trans   voteTransport
	stopped chan struct{} // closed when the node stops
	fatal   chan error    // receives the error that stops the node; capacity 1
}

func newLocalServer(self fsm.Node) *localServer {
	s := voterServer(self)
	return &localServer{
		instance: self.ID,
		id:       s.ID,
		addr:     s.Address,
		stopped:  make(chan struct{}),
		fatal:    make(chan error, 1),
	}
}

// voterServer returns the Raft configuration entry for node as a voter.
func voterServer(node fsm.Node) raft.Server {
	return raft.Server{Suffrage: raft.Voter, ID: serverID(node.ID), Address: raft.ServerAddress(node.Address.String())}
}

func serverID(id fsm.InstanceID) raft.ServerID { return raft.ServerID(id.String()) }

// stopWith makes Node.Run return err. It does not block.
func (l *localServer) stopWith(err error) {
	select {
	case l.fatal <- err:
	default: // the node is already stopping
	}
}

// header returns the header that hashicorp/raft puts on each message from this server.
func (l *localServer) header() raft.RPCHeader { return l.headerOf(l.id, l.addr) }

func (l *localServer) headerOf(id raft.ServerID, addr raft.ServerAddress) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: l.trans.EncodePeer(id, addr)}
}

// mayLead reports whether this node is the leader, or is stopping. A stopping node has let go of the
// library, whose main loop may still append an entry as the leader.
func (l *localServer) mayLead() bool {
	r := l.raft.Load()
	return r == nil || r.State() == raft.Leader
}

func (l *localServer) isLeaderInTerm(term uint64) bool { return l.hasStateInTerm(raft.Leader, term) }

func (l *localServer) hasStateInTerm(state raft.RaftState, term uint64) bool {
	r := l.raft.Load()
	return r != nil && r.State() == state && r.CurrentTerm() == term
}

// servers returns the servers of the newest configuration in the log, whether or not it is
// committed.
func (l *localServer) servers() []raft.Server {
	r := l.raft.Load()
	if r == nil {
		return nil
	}
	return r.GetConfiguration().Configuration().Servers
}

// serverAddress returns the address of a server in the newest configuration.
func (l *localServer) serverAddress(id raft.ServerID) (raft.ServerAddress, bool) {
	for _, s := range l.servers() {
		if s.ID == id {
			return s.Address, true
		}
	}
	return "", false
}

// isConfigured reports whether a server is in the newest configuration with the given address.
func (l *localServer) isConfigured(id raft.ServerID, addr raft.ServerAddress) bool {
	current, known := l.serverAddress(id)
	return known && current == addr
}
