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

// commitNotices sends the commit index to the followers.
type commitNotices struct {
	local     *localServer
	contacts  *contacts
	isWitness func(raft.ServerID) bool
	notifiers sync.Map // raft.ServerID to *commitNotifier
}

// broadcast immediately notifies every follower that an entry of this term is committed.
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
func (c *commitNotices) broadcast(index, term uint64) {
	for _, s := range c.local.servers() {
		if s.ID == c.local.id {
			continue
		}
		if mustStart := c.notifier(s.ID).setCommit(index, term); mustStart {
			go c.runNotifier(s.ID)
		}
	}
}

// resend repeats the last commit notification for a follower that was unreachable. A
// restarted follower treats nothing in its log as committed, and cannot hold any group until it
// learns the commit index.
func (c *commitNotices) resend(id raft.ServerID, term uint64) {
	if c.notifier(id).claimResend(term) {
		go c.runNotifier(id)
	}
}

// announceRestart tells the other servers that this process has started, so that the leader need
// not wait for its next heartbeat to find out. The announcement is an AppendEntries request with
// term 0. hashicorp/raft itself would reject it as a request from a stale leader.
func (c *commitNotices) announceRestart() {
	for _, s := range c.local.servers() {
		if s.ID != c.local.id {
			// Errors are ignored: a leader that misses this restart notice still sends its next
			// heartbeat.
			go func() { _, _ = c.sendCommit(s.ID, s.Address, 0, 0) }()
		}
	}
}

// onPeerRestart handles a restart announcement. If this node is the leader, it sends the commit
// index to the restarted server.
func (c *commitNotices) onPeerRestart(id raft.ServerID) {
	if r := c.local.raft.Load(); r != nil && r.State() == raft.Leader {
		c.resend(id, r.CurrentTerm())
		c.notifier(id).retryNow.Notify()
	}
}

// A commitNotifier holds the newest commit that one follower must be notified of.
type commitNotifier struct {
	mu          sync.Mutex
	index, term uint64
	running     bool         // a runNotifier goroutine is active
	retryNow    syncx.Signal // cuts the delay before the next attempt short
}

func (c *commitNotices) notifier(id raft.ServerID) *commitNotifier {
	notifier, known := c.notifiers.Load(id)
	if !known {
		notifier, _ = c.notifiers.LoadOrStore(id, &commitNotifier{retryNow: syncx.NewSignal()})
	}
	return notifier.(*commitNotifier)
}

// setCommit records a new commit, and reports whether the caller must start runNotifier.
func (n *commitNotifier) setCommit(index, term uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if term < n.term || term == n.term && index <= n.index {
		return false
	}
	n.index = index
	n.term = term
	begin := !n.running
	n.running = true
	return begin
}

// claimResend reports whether the caller must start runNotifier to repeat the last notification. It
// returns false if one is running already, or if nothing has been committed in the term yet.
func (n *commitNotifier) claimResend(term uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	begin := !n.running && n.term == term
	n.running = n.running || begin
	return begin
}

func (n *commitNotifier) latest() (index, term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.index, n.term
}

// finish marks the notifier as idle and returns true, unless a newer commit than the given one has
// been recorded.
func (n *commitNotifier) finish(index, term uint64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.running = n.index != index || n.term != term
	return !n.running
}

// runNotifier sends the newest commit to a follower until the follower accepts it, the follower
// leaves the configuration, or this node is no longer the leader.
func (c *commitNotices) runNotifier(id raft.ServerID) {
	notifier := c.notifier(id)
	for attempt := 0; ; attempt++ {
		index, term := notifier.latest()
		var (
			r         raft.AppendEntriesResponse
			err       error
			to, known = c.local.serverAddress(id) // the address can change between attempts
			done      = !known || !c.local.isLeaderInTerm(term)
		)
		// Do not send the new commit index to a witness that has unacknowledged log entries in
		// flight: it might not have received the entry at that index yet.
		if !done && (!c.isWitness(id) || c.contacts.peer(id).inflightFor() == 0) {
			r, err = c.sendCommit(id, to, index, term)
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

// sendCommit sends one commit notification to a follower, bypassing the retries of retryTransport.
func (c *commitNotices) sendCommit(
	id raft.ServerID, to raft.ServerAddress, index, term uint64,
) (r raft.AppendEntriesResponse, err error) {
	err = c.local.trans.AppendEntries(id, to, &raft.AppendEntriesRequest{
		RPCHeader:         c.local.header(),
		Term:              term,
		PrevLogEntry:      index,
		PrevLogTerm:       term,
		LeaderCommitIndex: index,
	}, &r)
	return r, err
}
