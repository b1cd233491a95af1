package core

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// This file defines the durations that several packages of the core share.

// ProposalTimeout limits a Raft proposal. After that time without a result, the core proposes the
// command again. The first proposal may still be committed. That is safe, because an Assign names
// the assignment that it replaces and has no effect on any other.
const ProposalTimeout = 2 * time.Second

// RenewalOverdue returns how long after one regular renewal the next one is overdue.
func (c *Config) RenewalOverdue() time.Duration { return protocol.OverdueAfter(c.RenewInterval) }

// RenewalMissed returns how long after one regular renewal the next one counts as lost rather than
// late, because the one after that is already due.
func (c *Config) RenewalMissed() time.Duration { return 2 * c.RenewInterval }

// LosingContactAfter returns the silence of a node that gives early warning of a fault. Half of the
// lease then remains to act, before the failure detector does.
func (s *NodeState) LosingContactAfter(id fsm.InstanceID) time.Duration {
	return s.Detector.SilenceTimeout(id) / 2
}

// LongSilence returns the silence of a node after which the outcome is settled. If the node has
// failed, the voters need one lease to notice that, and their reports are valid for another.
func (s *NodeState) LongSilence(id fsm.InstanceID) time.Duration {
	return 2 * s.Detector.SilenceTimeout(id)
}

// SlowestSync returns the longest sync time of any voter's disk, from which the waits for an election
// or a commit are derived.
func (s *NodeState) SlowestSync() time.Duration { return s.Detector.SlowestSync(s.VoterLog.Last) }

// A late tick has four consequences, each with its own threshold:
//
//	late by more than     threshold            consequence
//	1/4 renewal interval  UnreadDatagramsLag   no unconfirmed extension of a lease begins
//	1/4 renewal interval  OverloadTickGap      the leader brings up fewer groups at once
//	1/4 lease             ReportedPauseLag     the event history blames a pause for a lapse
//	2 renewal intervals   (package election)   no node is declared lost; see FailureDetector.Tick
//
// The timeouts of package lanreach need no threshold: they stand still for as long as a tick is
// late.

// UnreadDatagramsLag returns the lateness of a tick from which datagrams of peers may still be
// unread, so that their silence proves nothing.
func (c *Config) UnreadDatagramsLag() time.Duration { return c.RenewInterval / 4 }

// OverloadTickGap returns the time between two ticks from which the leader counts as overloaded.
func (c *Config) OverloadTickGap() time.Duration { return protocol.OverdueAfter(c.RenewInterval) }

// ReportedPauseLag returns the lateness of a tick from which a pause of the process can explain an
// expired lease.
func (c *Config) ReportedPauseLag() time.Duration { return c.Lease / 4 }
