package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/quorate/quorate/internal/util/syncx"
)

// An entry is often committed before a particular follower has stored it, and that follower then
// rejects the commit notification. The notification is therefore retried quickly at first. If the
// follower's disk turns out to be slow, or the follower does not reply, the interval grows to
// retryInterval.
const (
	notifyFastAttempts = 60
	notifyFastInterval = 5 * time.Millisecond
)

// broadcastCommit immediately notifies every follower that an entry of this term is committed.
// hashicorp/raft sends the commit index only with its next message, up to twice the commit timeout
// later, and a follower would not learn until then that it has become an owner. A short commit
// timeout would instead make an idle leader send hundreds of messages a second.
//
// The notification is an ordinary AppendEntries request without entries. A follower rejects it if
// it lacks the committed entry or knows a newer term. A follower that has the entry can treat the
// log up to that entry as committed.
//
// Each follower has at most one notification in flight, which carries the newest commit. Moving
// many groups causes hundreds of commits at once, and each notification would otherwise open its
// own connection.
func (n *Node) broadcastCommit(index, term uint64) {
	for _, s := range n.servers() {
		if s.ID == n.id {
			continue
		}
		if mustStart := n.notifier(s.ID).setCommit(index, term); mustStart {
			go n.runNotifier(s.ID)
		}
	}
}

// resendCommit repeats the last commit notification for a follower that was unreachable. A
// restarted follower treats nothing in its log as committed, and cannot hold any group until it
// learns the commit index.
func (n *Node) resendCommit(id raft.ServerID, term uint64) {
	if n.notifier(id).claimResend(term) {
		go n.runNotifier(id)
	}
}

// announceRestart tells the other servers that this process has started, so that the leader need
// not wait for its next heartbeat to find out. The announcement is an AppendEntries request with
// term 0. hashicorp/raft, and releases that do not know the announcement, reject it as a request
// from a stale leader.
func (n *Node) announceRestart() {
	for _, s := range n.servers() {
		if s.ID != n.id {
			// Errors are ignored: a leader that misses this restart notice still sends its next
			// heartbeat.
			go func() { _, _ = n.sendCommit(s.ID, s.Address, 0, 0) }()
		}
	}
}

// onPeerRestart handles a restart announcement. If this node is the leader, it sends the commit
// index to the restarted server.
func (n *Node) onPeerRestart(id raft.ServerID) {
	if r := n.raft.Load(); r != nil && r.State() == raft.Leader {
		n.resendCommit(id, r.CurrentTerm())
		n.notifier(id).retryNow.Notify()
	}
}

// A commitNotifier holds the newest commit that one follower must be notified of.
type commitNotifier struct {
	mu          sync.Mutex
	index, term uint64
	running     bool         // a runNotifier goroutine is active
	retryNow    syncx.Signal // cuts the delay before the next attempt short
}

func (n *Node) notifier(id raft.ServerID) *commitNotifier {
	notifier, _ := n.notifiers.LoadOrStore(id, &commitNotifier{retryNow: syncx.NewSignal()})
	return notifier.(*commitNotifier)
}

// setCommit records a new commit, and reports whether the caller must start runNotifier.
func (c *commitNotifier) setCommit(index, term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term < c.term || term == c.term && index <= c.index {
		return false
	}
	c.index = index
	c.term = term
	begin := !c.running
	c.running = true
	return begin
}

// claimResend reports whether the caller must start runNotifier to repeat the last notification. It
// returns false if one is running already, or if nothing has been committed in the term yet.
func (c *commitNotifier) claimResend(term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	begin := !c.running && c.term == term
	c.running = c.running || begin
	return begin
}

func (c *commitNotifier) latest() (index, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index, c.term
}

// finish marks the notifier as idle and returns true, unless a newer commit than the given one has
// been recorded.
func (c *commitNotifier) finish(index, term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = c.index != index || c.term != term
	return !c.running
}

// runNotifier sends the newest commit to a follower until the follower accepts it, the follower
// leaves the configuration, or this node is no longer the leader.
func (n *Node) runNotifier(id raft.ServerID) {
	notifier := n.notifier(id)
	for attempt := 0; ; attempt++ {
		index, term := notifier.latest()
		var (
			r         raft.AppendEntriesResponse
			err       error
			to, known = n.serverAddress(id) // the address can change between attempts
			done      = !known || !n.trans.isLeaderInTerm(term)
		)
		// Do not send the new commit index to a witness that has unacknowledged log entries in
		// flight: it might not have received the entry at that index yet.
		if !done && (!n.isWitness(id) || n.peer(id).inflightFor() == 0) {
			r, err = n.sendCommit(id, to, index, term)
			done = err == nil && (r.Success || r.Term > term)
		}
		if done {
			if notifier.finish(index, term) {
				return
			}
			attempt = -1
			continue
		}
		pause := notifyFastInterval
		// After a follower restarts, up to maxPool attempts fail on stale pooled connections.
		// Errors therefore lengthen the pause between retries only after that many attempts.
		if err != nil && attempt > maxPool || attempt >= notifyFastAttempts {
			pause = retryInterval
		}
		select {
		case <-notifier.retryNow:
			attempt = 0
		case <-time.After(pause):
		}
	}
}

// rpcHeader returns the header that hashicorp/raft puts on each message from the given server.
func (n *Node) rpcHeader(id raft.ServerID, addr raft.ServerAddress) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: n.trans.EncodePeer(id, addr)}
}

// sendCommit sends one commit notification to a follower, bypassing the retries of retryTransport.
func (n *Node) sendCommit(
	id raft.ServerID, to raft.ServerAddress, index, term uint64,
) (r raft.AppendEntriesResponse, err error) {
	err = n.trans.voteTransport.AppendEntries(id, to, &raft.AppendEntriesRequest{
		RPCHeader:         n.rpcHeader(n.id, n.addr),
		Term:              term,
		PrevLogEntry:      index,
		PrevLogTerm:       term,
		LeaderCommitIndex: index,
	}, &r)
	return r, err
}
