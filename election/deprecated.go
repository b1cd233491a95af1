package election

import (
	"time"

	"github.com/quorate/quorate/fsm"
)

// This file keeps the API of release 8e083f1 for programs that were written against it.

// Epoch returns the epoch (the Raft log index of an owner assignment) for which the holder accepts
// replies.
//
// Deprecated: remember the value that was passed to SetEpoch.
func (h *Holder) Epoch() uint64 { return h.epoch }

// NewerThan reports whether s was taken after o. Stamps of different boots are not ordered, so the
// result for them is false in both directions.
//
// Deprecated: compare Boot and At.
func (s Stamp) NewerThan(o Stamp) bool { return s.Boot == o.Boot && s.At > o.At }

// CampaignAt is NextCampaign for a cluster without a witness.
//
// Deprecated: use NextCampaign.
func (h *FailureDetector) CampaignAt(now Instant, leader fsm.InstanceID, voters VoterSet, last Instant) (Instant, bool) {
	return h.NextCampaign(now, leader, voters, nil, last)
}

// StandsBackFor checks replies for a rival cluster with the same name and key, to which the cluster
// of self must give up its VIPs. It returns the Hello of that cluster's leader, or nil if there is
// none.
//
// Deprecated: use ResolveClusterConflict.
func StandsBackFor(self Hello, replies []Hello) *Hello {
	_, winner := ResolveClusterConflict(self, replies)
	return winner
}

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [BootstrapPromise].
type Pledge = BootstrapPromise

// Deprecated: use [CheckBootstrapPromise].
func AcceptPledge(self Hello, requested BootstrapPromise) error {
	return CheckBootstrapPromise(self, requested)
}

// Deprecated: use [ErrAlreadyPromised].
var ErrPledged = ErrAlreadyPromised

// Deprecated: use [ErrBadPromise].
var ErrBadPledge = ErrBadPromise

// Deprecated: use [AnnounceMargin].
const AnnounceGuard = AnnounceMargin

// Deprecated: use [CampaignHeadStart].
const CampaignEarly = CampaignHeadStart

// Deprecated: use [TakeoverTimeoutLeases].
const NotOpenLeases = TakeoverTimeoutLeases

// Deprecated: use [MaxReportedLANs].
const MaxReaches = MaxReportedLANs

// Deprecated: use [LeaseRecordMargin].
func NoteOutlasts(lease, grace time.Duration) time.Duration { return LeaseRecordMargin(lease, grace) }

// Deprecated: use [VoterChangeInterval].
func Spacing(maxBound time.Duration) time.Duration { return VoterChangeInterval(maxBound) }

// Deprecated: use [RequiredVoterSets].
func Required(logs []VoterLog) (newest, previous VoterSet) { return RequiredVoterSets(logs) }

// Deprecated: use [ResolveClusterConflict].
func Judge(self Hello, replies []Hello) (turns uint, winner *Hello) {
	return ResolveClusterConflict(self, replies)
}

// Deprecated: use [Answer.WithCacheStatus].
func (a Answer) About(r Renewal, cached bool) Answer { return a.WithCacheStatus(r, cached) }

// Deprecated: use [CacheStatus].
type Known = CacheStatus

// Deprecated: use [FailureDetector].
type Hearing = FailureDetector

// Deprecated: use [NewFailureDetector].
func NewHearing(self fsm.InstanceID, now Instant, lease, renew time.Duration) *FailureDetector {
	return NewFailureDetector(self, now, lease, renew)
}

// Deprecated: use [FailureDetector.SelfReachable].
func (h *FailureDetector) Audible(now Instant, voters VoterSet) bool {
	return h.SelfReachable(now, voters)
}

// Deprecated: use [FailureDetector.RestartListening].
func (h *FailureDetector) Begin(now Instant) { h.RestartListening(now) }

// Deprecated: use [FailureDetector.RecordDatagram].
func (h *FailureDetector) Came(now Instant, from fsm.InstanceID) { h.RecordDatagram(now, from) }

// Deprecated: use [FailureDetector.RecordRenewal].
func (h *FailureDetector) Heard(now Instant, from fsm.InstanceID) { h.RecordRenewal(now, from) }

// Deprecated: use [FailureDetector.ReachableByMajority].
func (h *FailureDetector) HeardByVoters(now Instant, id fsm.InstanceID, voters VoterSet) bool {
	return h.ReachableByMajority(now, id, voters)
}

// Deprecated: use [FailureDetector.ReceivedWithin].
func (h *FailureDetector) HeardWithin(now Instant, id fsm.InstanceID, d time.Duration) bool {
	return h.ReceivedWithin(now, id, d)
}

// Deprecated: use [FailureDetector.LegacyReport].
func (h *FailureDetector) Hears(now Instant) []PeerContact { return h.LegacyReport(now) }

// Deprecated: use [FailureDetector.HasMajorityReports].
func (h *FailureDetector) Informed(now Instant, voters VoterSet) bool {
	return h.HasMajorityReports(now, voters)
}

// Deprecated: use [FailureDetector.LastSeenByMajority].
func (h *FailureDetector) LastHeard(now Instant, id fsm.InstanceID, voters VoterSet) Instant {
	return h.LastSeenByMajority(now, id, voters)
}

// Deprecated: use [FailureDetector.SilenceTimeout].
func (h *FailureDetector) LeaseOf(id fsm.InstanceID) time.Duration { return h.SilenceTimeout(id) }

// Deprecated: use [FailureDetector.CanDeclareLost].
func (h *FailureDetector) MayJudge(now Instant) bool { return h.CanDeclareLost(now) }

// Deprecated: use [FailureDetector.NextTimeout].
func (h *FailureDetector) NextSilence(now Instant, leader fsm.InstanceID, voters VoterSet) (next Instant, found bool) {
	return h.NextTimeout(now, leader, voters)
}

// Deprecated: use [FailureDetector.WitnessPollDelay].
func (h *FailureDetector) PollAfter() time.Duration { return h.WitnessPollDelay() }

// Deprecated: use [FailureDetector.SinceLastDatagram].
func (h *FailureDetector) QuietFor(now Instant, id fsm.InstanceID) time.Duration {
	return h.SinceLastDatagram(now, id)
}

// Deprecated: use [FailureDetector.HasQuorum].
func (h *FailureDetector) Quorum(now Instant, voters VoterSet) bool { return h.HasQuorum(now, voters) }

// Deprecated: use [FailureDetector.RecordReport].
func (h *FailureDetector) Reported(now Instant, from fsm.InstanceID, lease time.Duration, hears []PeerContact) {
	h.RecordReport(now, from, lease, hears)
}

// Deprecated: use [FailureDetector.MarkWitnessReport].
func (h *FailureDetector) ReportedByWitness(from fsm.InstanceID) { h.MarkWitnessReport(from) }

// Deprecated: use [FailureDetector.RecordNonvoterReport].
func (h *FailureDetector) ReportedOthers(from fsm.InstanceID, o NonvoterReport) {
	h.RecordNonvoterReport(from, o)
}

// Deprecated: use [FailureDetector.Unreachable].
func (h *FailureDetector) Silent(now Instant, id fsm.InstanceID) bool { return h.Unreachable(now, id) }

// Deprecated: use [FailureDetector.Report].
func (h *FailureDetector) Tells(now Instant, voters VoterSet, nodes []fsm.Node) (hears []PeerContact, others NonvoterReport) {
	return h.Report(now, voters, nodes)
}

// Deprecated: use [FailureDetector.NextCampaign].
func (h *FailureDetector) CampaignTurn(now Instant, leader fsm.InstanceID, voters VoterSet, witnesses func(fsm.InstanceID) bool, last Instant) (Instant, bool) {
	return h.NextCampaign(now, leader, voters, witnesses, last)
}

// Deprecated: use [PeerContact].
type Hearsay = PeerContact

// Deprecated: use [ReachabilityMode].
type Saying = ReachabilityMode

// Deprecated: use [ReachableExceptListed].
const HearsAllBut = ReachableExceptListed

// Deprecated: use [ReachableOnlyListed].
const HearsOnly = ReachableOnlyListed

// Deprecated: use [NonvoterReport].
type Others = NonvoterReport

// Deprecated: use [Hello.BootstrapsAlone].
func (h Hello) BeginsAlone() bool { return h.BootstrapsAlone() }

// Deprecated: use [Holder.MaxDeadline].
func (h *Holder) Latest() Instant { return h.MaxDeadline() }

// Deprecated: use [GroupState.RequestsLease].
func (g GroupState) Asks() bool { return g.RequestsLease() }

// Deprecated: use [GroupListCache].
type List = GroupListCache

// Deprecated: use [GroupListCache.HasDigest].
func (l *GroupListCache) Is(d Digest) bool { return l.HasDigest(d) }

// Deprecated: use [GroupListCache.Expand].
func (l *GroupListCache) Spell(r Renewal) (Renewal, bool) { return l.Expand(r) }

// Deprecated: use [PhaseOwnerNotServing].
const PhaseDark = PhaseOwnerNotServing

// Deprecated: use [VoterInput].
type Poll = VoterInput

// Deprecated: use [RaftNoLeader].
const RaftSeeks = RaftNoLeader

// Deprecated: use [RaftFollower].
const RaftFollows = RaftFollower

// Deprecated: use [RaftLeader].
const RaftLeads = RaftLeader

// Deprecated: use [Renewal.Compact].
func (r Renewal) Brief() Renewal { return r.Compact() }

// Deprecated: use [Renewal.IsCompact].
func (r Renewal) IsBrief() bool { return r.IsCompact() }

// Deprecated: use [Renewal.ContactAge].
func (r Renewal) Heard(node fsm.InstanceID) time.Duration { return r.ContactAge(node) }

// Deprecated: use [Renewal.CountersFor].
func (r Renewal) LinkWith(voter fsm.InstanceID) (LinkCounters, bool) { return r.CountersFor(voter) }

// Deprecated: use [Renewal.ConfirmAll].
func (r Renewal) Yes() (all []GroupAnswer) { return r.ConfirmAll() }

// Deprecated: use [ConflictState].
type Stance = ConflictState

// Deprecated: use [UnfitManualAddress].
const UnfitByHand = UnfitManualAddress

// Deprecated: use [VerdictConfirmed].
const Confirmed = VerdictConfirmed

// Deprecated: use [VerdictStale].
const Stale = VerdictStale

// Deprecated: use [VerdictBehind].
const Behind = VerdictBehind

// Deprecated: use [VerdictNotReady].
const NotReady = VerdictNotReady

// Deprecated: use [VerdictLeaseTooLong].
const TooLong = VerdictLeaseTooLong

// Deprecated: use [VerdictDuplicate].
const Repeated = VerdictDuplicate

// Deprecated: use [VerdictClonedInstance].
const Cloned = VerdictClonedInstance

// Deprecated: use [VerdictClockUnreliable].
const ClockOff = VerdictClockUnreliable

// Deprecated: use [VerdictOldEpoch].
const Renewed = VerdictOldEpoch

// Deprecated: use [Voter.RetryDeferred].
func (v *Voter) Again(p VoterInput) (replies []Reply, need time.Duration) { return v.RetryDeferred(p) }

// Deprecated: use [Voter.SetAppliedState].
func (v *Voter) Applied(st *fsm.State) { v.SetAppliedState(st) }

// Deprecated: use [Voter.CaughtUp].
func (v *Voter) Caught() bool { return v.CaughtUp() }

// Deprecated: use [Voter.MaxLeaseBound].
func (v *Voter) Longest() time.Duration { return v.MaxLeaseBound() }

// Deprecated: use [Voter.SetMaxLeaseBound].
func (v *Voter) SetLongest(d time.Duration) { v.SetMaxLeaseBound(d) }

// Deprecated: use [Voter.RemainingLease].
func (v *Voter) Noted(now Instant, st *fsm.State, group string, owner fsm.InstanceID) (remaining time.Duration) {
	return v.RemainingLease(now, st, group, owner)
}

// Deprecated: use [Voter.Len].
func (v *Voter) Words() int { return v.Len() }

// Deprecated: use [VoterSet.MajorityMatches].
func (s VoterSet) Most(match func(fsm.InstanceID) bool) bool { return s.MajorityMatches(match) }

// Deprecated: use [VoterSetTracker].
type VoterTrail = VoterSetTracker

// Deprecated: use [VoterSetTracker.RecordDeletion].
func (t *VoterSetTracker) Deleted(first, last uint64) bool { return t.RecordDeletion(first, last) }

// Deprecated: use [VoterSetTracker.RecordAppend].
func (t *VoterSetTracker) Stored(first uint64, sets ...VoterSet) bool {
	return t.RecordAppend(first, sets...)
}
