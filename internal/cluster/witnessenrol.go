package cluster

import (
	"context"
	"time"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// witnessName is the node name of the shared witness. A suffix is added if another node has this name.
const witnessName = "witness"

// ensureEnrolled makes the witness a member under its current identity and address. It first removes
// the witness that this one replaces. The core then moves the vote, one change of voters at a time.
// Only the leader calls ensureEnrolled.
func (w *witnessClient) ensureEnrolled(ctx context.Context, st *fsm.State) {
	w.mu.Lock()
	current := w.info.Instance
	position := w.highWater
	isJustConfirmed := time.Since(w.lastRegistered) < maintenanceTimeout
	// A removed identity can never rejoin.
	if _, removed := st.Retired[current]; removed {
		w.rejectedID = current
	}
	refused := w.rejectedID
	w.mu.Unlock()
	if current.IsZero() || current == refused {
		return
	}
	want := w.witnessNode(st, current)
	recorded, isMember := st.Nodes[current]
	// If a node other than a witness has the address, handleJoin rejects the witness.
	old, hasOld := slicesx.Find(fsm.SortedByName(st.Nodes), func(n fsm.Node) bool {
		return n.Role == fsm.Witness && n.ID != current && (position.HasReplaced(n.ID) || n.Address == want.Address)
	})
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	switch {
	case !hasOld && isMember && recorded.Address == want.Address:
	case (hasOld || isMember) && !w.isUsedByMajority():
		// The other hosts still need the witness as it is recorded.
	case hasOld && !isJustConfirmed:
		// The node list and the last registration disagree on the witness's ID, and either may be
		// outdated.
		w.scheduleRegister()
	case hasOld:
		w.logFailure("remove the previous witness", w.removeOld(ctx, st, old, want))
	default:
		w.logFailure("add the witness to the cluster", w.handleJoin(ctx, want))
	}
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
func (w *witnessClient) removeOld(ctx context.Context, st *fsm.State, old, successor fsm.Node) error {
	if err := w.checkNodeVersion(st, successor); err != nil {
		return err
	}
	if err := w.agent.Remove(ctx, core.Removal{Node: old.Name, Force: true, By: "the leader"}); err != nil {
		return err
	}
	w.wake.Notify() // to add the successor
	return nil
}

// isUsedByMajority reports whether the running hosts that agree with this node about the witness are a
// majority of the voters. In a pair, both hosts have then switched. Hosts with different witnesses
// cannot both have such a majority, so successive leaders do not undo each other's changes.
func (w *witnessClient) isUsedByMajority() bool {
	return w.raft.VoterLog().Last.MajorityMatches(func(id fsm.InstanceID) bool {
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
