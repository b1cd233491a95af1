package votes

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// A new cluster, and one that an old build has stored, starts below fsm.MinLevel. Until it is raised
// to that format version, it may have members that run an old build: one that lacks the version, and
// stops at the log entries of this one.

// A Build is what a node knows about the program that a member runs.
type Build struct {
	Known bool  // the member is running, and has reported its Level
	Level uint8 // the highest format version that the member supports
	Voter bool
}

// IsOld reports whether the member is known to run a build that lacks fsm.MinLevel.
func (b Build) IsOld() bool { return b.Known && b.Level < fsm.MinLevel }

func (b Build) isSupported() bool { return b.Known && b.Level >= fsm.MinLevel }

// MayUseRaftBeforeRaise reports whether a node whose cluster is below fsm.MinLevel may exchange Raft
// messages with a peer. Without this rule, old members could elect the node, and would all stop at
// its first entries.
//
//quorate:rule no-raft-with-old-builds
func MayUseRaftBeforeRaise(peer Build) bool { return peer.isSupported() }

// FindOldMember returns the index of a member because of which a node must exit while its cluster is
// below fsm.MinLevel, or -1. Nodes that only ignored that member would be partitioned from it, and
// on_quorum_loss: hold would then allow two owners.
//
//quorate:rule exit-beside-old-member
func FindOldMember(members []Build) int { return slices.IndexFunc(members, Build.IsOld) }

// RaiseDelay is how long the raise to fsm.MinLevel waits for members that have not reported their
// build, and how long a follower leaves the raise to the leader.
const RaiseDelay = time.Second

// MayRaise reports whether a node may propose the raise to fsm.MinLevel. FindOldMember must have found
// none of the members, which include the node. waited is for how long the node has known a leader.
//
// A member that is down does not block the raise, and stops if it returns with an old build. A
// follower proposes it too, because a leader of release 2c249059 would wait for that member.
func MayRaise(members []Build, isLeader bool, waited time.Duration) bool {
	allKnown := !slices.ContainsFunc(members, func(b Build) bool { return !b.Known })
	if waited < RaiseDelay && !(isLeader && allKnown) {
		return false
	}
	var voters, supported int
	for _, b := range members {
		if !b.Voter {
			continue
		}
		voters++
		if b.isSupported() {
			supported++
		}
	}
	return isMajority(supported, voters)
}
