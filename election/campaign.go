package election

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// RecordSyncTime records the RaftView.SyncTime of a node, which may be this one.
func (fd *FailureDetector) RecordSyncTime(id fsm.InstanceID, sync time.Duration) {
	fd.syncTimes[id] = sync
}

// SyncTime returns the last sync time that was recorded for a node, or zero if there is none.
func (fd *FailureDetector) SyncTime(id fsm.InstanceID) time.Duration { return fd.syncTimes[id] }

// SlowestSync returns the longest sync time of any voter. An election or a commit may have to wait
// for that voter's disk.
func (fd *FailureDetector) SlowestSync(voters VoterSet) (slowest time.Duration) {
	for _, id := range voters.Voters {
		slowest = max(slowest, fd.syncTimes[id])
	}
	return slowest
}

// CampaignTurn returns the delay between the campaigns of successive voters, if the slowest of their
// disks has the given sync time. One campaign can finish within that delay.
func CampaignTurn(sync time.Duration) time.Duration {
	return max(CampaignStagger, protocol.ElectionWait(sync))
}

// witnessCampaignLeases is how many leases after the other voters a witness campaigns. See
// NextCampaign.
const witnessCampaignLeases = 2

// NextCampaign returns when this node should campaign to replace an unreachable leader, or false if
// it should not campaign. The reachable voters campaign one after another, a CampaignTurn apart,
// in the order of their instance IDs. last is the time of this node's previous campaign. The node
// retries after every voter has had its turn and another lease has passed.
//
// witnesses reports which voters are witnesses; nil means that there are none. A witness may be far
// away, and an election in which it campaigns at the same time as another voter has no winner. It
// therefore campaigns two leases after the other voters.
func (fd *FailureDetector) NextCampaign(
	now Instant, leader fsm.InstanceID, voters VoterSet, witnesses func(fsm.InstanceID) bool, last Instant,
) (Instant, bool) {
	if leader.IsZero() || leader == fd.self || !voters.Has(fd.self) {
		return 0, false
	}
	if !fd.CanDeclareLost(now) || !fd.HasMajorityReports(now, voters) {
		return 0, false
	}
	since, missed := fd.missedSince.update(leader, now, !fd.isLeaderReachable(now, leader, voters))
	if !missed {
		return 0, false
	}
	survivors := fd.survivors(now, leader, voters)
	turn := CampaignTurn(fd.SlowestSync(VoterSet{Voters: survivors}))
	isWitness := func(id fsm.InstanceID) bool { return witnesses != nil && witnesses(id) }
	delay := time.Duration(fd.turnsBefore(survivors, isWitness)) * turn
	if isWitness(fd.self) {
		delay += witnessCampaignLeases * fd.lease
	}
	// Only the first voter starts shortly before the leader's lease ends; the turns of the others
	// count from its end. The first election, which usually is the only one, thus has more time on a
	// busy machine.
	if delay > 0 {
		delay += fd.campaignLeadTime(leader)
	}
	first := since.Add(delay)
	if last < since {
		return first, true
	}
	// The leader's place in the round needs no time for the disks. If the turns have become longer
	// since the first round, the second one uses their new length.
	round := time.Duration(len(voters.Voters)-1)*turn + CampaignStagger + fd.lease
	return max(last, first).Add(round), true
}

// survivors returns the voters that take part in an election to replace the leader: this node, and
// those that it receives from.
func (fd *FailureDetector) survivors(now Instant, leader fsm.InstanceID, voters VoterSet) []fsm.InstanceID {
	return slices.DeleteFunc(slices.Clone(voters.Voters), func(id fsm.InstanceID) bool {
		return id == leader || fd.Unreachable(now, id)
	})
}

// turnsBefore returns the number of survivors that campaign before this node.
func (fd *FailureDetector) turnsBefore(survivors []fsm.InstanceID, isWitness func(fsm.InstanceID) bool) (turns int) {
	for _, id := range survivors {
		before := id.Compare(fd.self) < 0
		if isWitness(id) != isWitness(fd.self) {
			before = isWitness(fd.self)
		}
		if before {
			turns++
		}
	}
	return turns
}
