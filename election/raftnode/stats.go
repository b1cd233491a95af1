package raftnode

import (
	"net/netip"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/fsm"
)

// Stats describes Raft on this node, for status output and metrics.
type Stats struct {
	State       string // "leader", "follower", "candidate" or "stopped"
	Term        uint64
	LastIndex   uint64
	CommitIndex uint64
	Applied     uint64 // the index of the last applied entry of any kind
	// The time since the last contact with a leader; 0 on the leader, or if there was none.
	LastContact time.Duration
	Writes      Latency // the time until a write is on disk
	Commits     Latency // the time to commit a command that this node proposed as the leader
	Members     []Member
}

// A Member is one server in the newest configuration.
type Member struct {
	ID      fsm.InstanceID
	Address netip.AddrPort
	Voter   bool
}

// Stats returns Raft's current status without accessing the disk.
func (n *Node) Stats() Stats {
	r := n.local.raft.Load()
	if r == nil {
		return Stats{State: "stopped"}
	}
	s := Stats{
		State:       strings.ToLower(r.State().String()),
		Term:        r.CurrentTerm(),
		LastIndex:   r.LastIndex(),
		CommitIndex: r.CommitIndex(),
		Applied:     r.AppliedIndex(),
		Writes:      n.writeLatency.get(),
		Commits:     n.proposer.commitLatency.get(),
	}
	if at := r.LastContact(); s.State != "leader" && !at.IsZero() {
		s.LastContact = time.Since(at)
	}
	for _, server := range n.local.servers() {
		id, err := fsm.ParseInstanceID(string(server.ID))
		addr, err2 := netip.ParseAddrPort(string(server.Address))
		if err == nil && err2 == nil {
			s.Members = append(s.Members, Member{ID: id, Address: addr, Voter: server.Suffrage == raft.Voter})
		}
	}
	return s
}

// TermAndIndex returns this node's current term and the index of its last log entry, or zeros if
// Raft is not running.
func (n *Node) TermAndIndex() (term, index uint64) {
	r := n.local.raft.Load()
	if r == nil {
		return 0, 0
	}
	return r.CurrentTerm(), r.LastIndex()
}
