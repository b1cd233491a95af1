package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/witness"
)

// A reload can give a node the token of another witness. The node uses one witness at a time, so it
// keeps the old one until the new one has registered the cluster, and the hosts have a majority by
// themselves. A wrong token, or a reload while the other host is off, thus costs nothing. Once enough
// hosts have switched, the leader replaces the vote; see ensureEnrolled.

// A nextWitness is a witness to which this node has yet to switch. witnessClient.mu guards its results.
type nextWitness struct {
	token       token.Witness
	requestedAt time.Time

	// The result of the last registration.
	triedAt time.Time // zero until the first one has ended
	info    witness.RegisterResponse
	err     error
}

// Witness returns the token of the shared witness that this node uses, which is zero if it has none.
func (m *Member) Witness() token.Witness { return m.witness.token() }

// SetWitness makes the node switch to the witness with the token t as soon as that is safe. If t is
// the token in use, SetWitness only cancels a pending switch. It does the same if either token is
// zero, because adding or deleting the witness needs a restart.
func (m *Member) SetWitness(t token.Witness) {
	w := &m.witness
	w.mu.Lock()
	switch active := w.token(); {
	case t == active, t.IsZero(), active.IsZero():
		w.next = nil
	case w.next == nil || w.next.token != t:
		w.next = &nextWitness{token: t, requestedAt: time.Now()}
	}
	w.mu.Unlock()
	m.publishMeta("this node's witness")
}

// pendingSwitch returns a copy of the witness to which this node has yet to switch, or false if there
// is none.
func (w *witnessClient) pendingSwitch() (nextWitness, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		return nextWitness{}, false
	}
	return *w.next, true
}

// registerWithNext registers the cluster with the next witness if that is due. It runs apart from
// maintain, so that a next witness that does not reply delays nothing for the one in use.
func (w *witnessClient) registerWithNext(ctx context.Context) {
	next, isPending := w.pendingSwitch()
	if !isPending || w.raft.Cluster().IsZero() || time.Since(next.triedAt) < troubledRegisterInterval {
		return
	}
	info, err := w.register(ctx, next.token, w.keysFor(next.token), nil)
	w.logFailure("register with the new witness", err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next != nil && w.next.token == next.token {
		w.next.triedAt = time.Now()
		w.next.info = info
		w.next.err = err
		w.wake.Notify()
	}
}

// switchObstacle returns why this node, whose status is s, must not switch to the next witness now, or ""
// if it may. The caller must hold w.mu, and w.next must not be nil.
func (w *witnessClient) switchObstacle(s nodestatus.Status) string {
	n := w.next
	active := w.token()
	switch {
	case n.err != nil:
		return n.err.Error()
	case n.triedAt.IsZero():
		return "the new witness has not registered this cluster yet"
	case n.token.Addr == active.Addr && n.token.ID() == active.ID():
		return "" // the token was only renewed
	case n.info.DiskError != "":
		return "the new witness cannot write to its disk: " + n.info.DiskError
	case n.info.Level < s.FormatVersion:
		return fmt.Sprintf("the new witness runs version %s, which is too old for this cluster: upgrade it", n.info.Version)
	case n.token.Addr == active.Addr && w.raft.VoterLog().Last.Has(n.info.Instance):
		return "" // the vote at this address is the next witness's, so the token in use is wrong
	case !w.isPromoting && !w.hasVote():
		return ""
	}
	return diagnose.WitnessNeededReason(s, time.Since(n.requestedAt))
}

// hasVote reports whether Raft counts on the witness that this node uses. The status cannot tell, because
// it lists no voters until the node has had a quorum. The caller must hold w.mu.
func (w *witnessClient) hasVote() bool {
	return slices.ContainsFunc(w.raft.Stats().Members, func(m raftnode.Member) bool {
		mayBeSame := w.info.Instance == m.ID || w.info.Instance.IsZero()
		return m.Voter && m.Address == w.addr() && mayBeSame
	})
}

// previousVoter returns the address of a witness that this node has left, but that Raft still counts on. It
// returns "" if there is none. The caller must hold w.mu.
func (w *witnessClient) previousVoter() string {
	for _, m := range w.raft.Stats().Members {
		if m.Voter && m.Address != w.addr() && w.highWater.HasUsed(m.ID) {
			return m.Address.String()
		}
	}
	return ""
}

// switchIfSafe switches to the next witness, if there is one and nothing stands in the way. Only maintain
// calls it, so that no registration with the old witness is in flight.
func (w *witnessClient) switchIfSafe(ctx context.Context) {
	if _, isPending := w.pendingSwitch(); !isPending {
		return
	}
	s, err := w.agent.Status(ctx)
	if err != nil {
		return // the agent has stopped
	}
	old := w.token()
	w.describeMembers(&s)
	s.Witness = old.Addr.String()
	next, hasSwitched := w.activateNext(s)
	if !hasSwitched {
		return
	}
	keys := w.currentKeys()
	w.logFailure("install the keys for the witness", w.installKeys(w.raft.Cluster(), keys))
	w.recordRegistration(next.info, keys, 0, nil)
	w.scheduleRegister() // the keys may have changed since that registration
	w.publishMeta("this node's witness")
	w.log.Info("switched to the new witness", "was", old.Addr, "is", next.token.Addr)
}

// activateNext makes the next witness the one in use, and returns it. It returns false if the status s shows
// an obstacle, or if a reload has just cancelled the switch.
func (w *witnessClient) activateNext(s nodestatus.Status) (nextWitness, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil || w.switchObstacle(s) != "" {
		return nextWitness{}, false
	}
	next := *w.next
	if next.token.ID() != w.token().ID() {
		w.highWater.Keys = ""
		w.lastIndex = 0
	}
	w.next = nil
	w.switchedTo.Store(&next.token)
	return next, true
}

// markBehind sets WitnessBehind for the members in s that have yet to switch, while the running nodes use
// different witnesses. Those are the nodes whose witness the cluster has used so far. A node that has no
// witness, or runs a release that does not say, is never marked and causes no mark.
func (w *witnessClient) markBehind(s *nodestatus.Status) {
	if w.token().IsZero() {
		return
	}
	var agreeing, differing []*nodestatus.MemberStatus
	for i := range s.Members {
		member := &s.Members[i]
		id, _ := fsm.ParseInstanceID(member.Instance) // cannot fail: the agent formatted this ID
		switch meta, _ := w.nodeMeta(id); {
		case !member.Alive:
		case w.namesOtherWitness(meta):
			differing = append(differing, member)
		case meta.Witness == witnessChecksum(w.token()):
			agreeing = append(agreeing, member)
		}
	}
	if len(differing) == 0 {
		return
	}
	w.mu.Lock()
	_, isRemoved := w.raft.State().Retired[w.info.Instance]
	// A node that has left the voting witness for a removed one is undoing a replacement, and is ahead.
	isEstablished := w.hasVote() || isRemoved && w.previousVoter() == ""
	isRegistered := w.registerErr == nil && !w.info.Instance.IsZero()
	w.mu.Unlock()
	behind := differing
	if isEstablished && !w.isUsedByMajority() {
		behind = agreeing
	} else if !isRegistered {
		return // no node should follow this one to a witness that may not work
	}
	for _, member := range behind {
		member.WitnessBehind = true
	}
}

// describeSwitch adds a problem to s while this node has yet to switch to the witness in its file. The
// caller must hold w.mu.
func (w *witnessClient) describeSwitch(s *nodestatus.Status) {
	if w.next == nil {
		return
	}
	p := nodestatus.Problem{
		Code: nodestatus.CodeWitnessNotSwitched,
		Message: fmt.Sprintf("this node still uses the witness at %s, and has not switched to the new one at %s",
			w.addr(), w.next.token.Addr),
		Hint: "the node switches by itself as soon as it can; to keep the old witness, restore `witness:` in " +
			"the configuration file, and reload",
	}
	if obstacle := w.switchObstacle(*s); obstacle != "" {
		p.Message += ": " + obstacle
	}
	if errors.Is(w.next.err, witness.ErrOtherClusterKey) { // the cluster has used it before a key rotation
		p.Hint = w.forgetAdvice()
	}
	s.AppendProblems(p)
}
