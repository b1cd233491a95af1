package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// witnessName is the node name of the shared witness. A suffix is added if another node has this name.
const witnessName = "witness"

// Reloads can change the witness of each host at any moment, and the leader follows them with a delay.
// Three rules keep the quorum through any such sequence:
//
//  1. At most one shared witness is in the Raft configuration. A host talks to only one, so a second
//     vote would raise the size of the quorum, and the hosts of a pair would be no majority.
//  2. Only a witness that the hosts use is enrolled or promoted.
//  3. No witness is told to forget a vote that Raft still counts.

// ensureEnrolled makes the witness a member under its current identity and address. It first removes
// the witness that this one replaces. The core then moves the vote, one change of voters at a time.
// Only the leader calls ensureEnrolled.
func (w *witnessClient) ensureEnrolled(ctx context.Context, st *fsm.State) {
	w.mu.Lock()
	current := w.info.Instance
	position := w.highWater
	isJustConfirmed := time.Since(w.lastRegistered) < maintenanceTimeout
	// A removed identity can never rejoin, so the witness must create another. That deletes its vote,
	// which the quorum needs if a host fails before the removal is complete.
	_, isRemoved := st.Retired[current]
	if isRemoved && !w.raft.VoterLog().MayVote(current) {
		w.rejectedID = current
	}
	isRejected := current == w.rejectedID
	w.mu.Unlock()
	if current.IsZero() || isRemoved || isRejected {
		return
	}
	want := w.witnessNode(st, current)
	recorded, isMember := st.Nodes[current]
	// If a node other than a witness has the address, handleJoin rejects the witness.
	old, hasOld := slicesx.Find(fsm.SortedByName(st.Nodes), func(n fsm.Node) bool {
		return n.Role == fsm.Witness && n.ID != current && (position.HasReplaced(n.ID) || n.Address == want.Address)
	})
	isOldInRaft := slices.ContainsFunc(w.raft.Stats().Members, func(m raftnode.Member) bool {
		return m.ID != current && position.HasReplaced(m.ID)
	})
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	switch {
	case !hasOld && isMember && recorded.Address == want.Address:
	case !w.isUsedByMajority():
		// The other hosts use another witness, or need this one as it is recorded.
	case hasOld && !isJustConfirmed:
		// The node list and the last registration disagree on the witness's ID, and either may be
		// outdated.
		w.scheduleRegister()
	case hasOld:
		w.logFailure("remove the previous witness", w.removeOld(ctx, old, want))
	case isOldInRaft:
		// The previous witness is no longer a member, but the core takes it out of the Raft configuration
		// only when the wait between two changes of voters is over.
	default:
		w.logFailure("add the witness to the cluster", w.handleJoin(ctx, want))
	}
}

// removeOverlooked runs on followers, and removes a stale shared witness from the cluster. A leader that has
// never used the previous witness mistakes it for a dedicated witness, and adds the current witness without
// removing the previous one. The leader has then already checked the current witness's identity and version.
func (w *witnessClient) removeOverlooked(ctx context.Context, st *fsm.State) {
	w.mu.Lock()
	current := w.info.Instance
	position := w.highWater
	w.mu.Unlock()
	_, isMember := st.Nodes[current]
	old, hasOld := slicesx.Find(fsm.SortedByName(st.Nodes), func(n fsm.Node) bool {
		return n.ID != current && position.HasReplaced(n.ID)
	})
	if !isMember || !hasOld || !w.isUsedByMajority() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	err := w.agent.Remove(ctx, core.Removal{Node: old.Name, Force: true, By: w.self.Name})
	w.logFailure("remove the previous witness", err)
	if err == nil {
		w.log.Info("removed the previous witness, which the leader has never used", "node", old.Name)
	}
}

var errWitnessNotUsed = errors.New("too few hosts use this witness; set the same `witness` on all of them, and reload")

// promote calls addVoter to give node a vote, unless node is a shared witness that the hosts do not use.
// The core cannot tell, because a witness seems alive for a lease after the hosts have left it.
func (w *witnessClient) promote(node fsm.Node, addVoter func() error) error {
	if !w.hasUsed(node.ID) {
		return addVoter()
	}
	w.setPromoting(true)
	defer w.setPromoting(false)
	_, isCurrent := w.witnessMeta(node.ID)
	if !isCurrent || node.Address != w.addr() || !w.isUsedByMajority() {
		return errWitnessNotUsed
	}
	return addVoter()
}

func (w *witnessClient) setPromoting(isPromoting bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isPromoting = isPromoting
}

// hasUsed reports whether id is a shared witness that this node uses, or remembers having used.
func (w *witnessClient) hasUsed(id fsm.InstanceID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.highWater.HasUsed(id)
}

// isMember reports whether the instance id is in the list of nodes or in the Raft configuration. Only the
// latter is known before the node has had a quorum.
func (w *witnessClient) isMember(id fsm.InstanceID) bool {
	_, isListed := w.raft.State().Nodes[id]
	return isListed || slices.ContainsFunc(w.raft.Stats().Members, func(m raftnode.Member) bool { return m.ID == id })
}

// witnessNode returns the entry that the witness with the given identity should have in the list of nodes.
func (w *witnessClient) witnessNode(st *fsm.State, id fsm.InstanceID) fsm.Node {
	name := witnessName
	// Add a suffix only if a different node already has the name, so that a witness keeps its name
	// when its address changes.
	if existing, taken := st.NodeByName(name); taken && existing.ID != id {
		name += "-" + id.Short()
	}
	return fsm.Node{ID: id, Name: name, Address: w.addr(), Role: fsm.Witness}
}

// removeOld removes the witness old from the cluster, unless its successor is too old to join.
func (w *witnessClient) removeOld(ctx context.Context, old, successor fsm.Node) error {
	if err := w.checkNodeVersion(successor); err != nil {
		return err
	}
	return w.agent.Remove(ctx, core.Removal{Node: old.Name, Force: true, By: "the leader"})
}

// isUsedByMajority reports whether the running hosts that agree with this node about the witness are a
// majority of the voters. In a pair, both hosts have then switched. Hosts with different witnesses
// cannot both have such a majority, so successive leaders do not undo each other's changes.
func (w *witnessClient) isUsedByMajority() bool {
	voters := w.raft.VoterLog().Last
	// If a leader has overlooked the previous witness, two of them vote. They count as one, because the
	// hosts of a pair would otherwise be no majority, and could not remove either.
	if shared := slicesx.Filter(voters.Voters, w.hasUsed); len(shared) > 1 {
		voters.Voters = slicesx.Difference(voters.Voters, shared[1:])
	}
	return voters.MajorityMatches(func(id fsm.InstanceID) bool {
		if _, isSharedWitness := w.witnessMeta(id); isSharedWitness {
			return false
		}
		meta, isRunning := w.nodeMeta(id)
		return isRunning && !w.namesOtherWitness(meta)
	})
}

// namesOtherWitness reports whether the node that publishes meta uses a witness that this node does not.
// It is false for a node that has none, or runs a release that does not say.
func (w *witnessClient) namesOtherWitness(meta gossip.Meta) bool {
	return w.hasOtherWitness(meta) && meta.Witness != witnessChecksum(token.Witness{})
}
