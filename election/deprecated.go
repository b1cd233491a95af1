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

// NewerThan reports whether ts was taken after o. Stamps of different boots are not ordered, so the
// result for them is false in both directions.
//
// Deprecated: compare Boot and At.
func (ts Timestamp) NewerThan(o Timestamp) bool { return ts.Boot == o.Boot && ts.At > o.At }

// CampaignAt is NextCampaign for a cluster without a witness.
//
// Deprecated: use NextCampaign.
func (fd *FailureDetector) CampaignAt(
	now Instant, leader fsm.InstanceID, voters VoterSet, last Instant,
) (Instant, bool) {
	return fd.NextCampaign(now, leader, voters, nil, last)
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

// Deprecated: use [AnnounceDeadlineMargin].
const AnnounceGuard = AnnounceDeadlineMargin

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

// Deprecated: use [Answer.WithGroupListStatus].
func (a Answer) About(r Renewal, cached bool) Answer { return a.WithGroupListStatus(r, cached) }

// Deprecated: use [GroupListStatus].
type Known = GroupListStatus

// Deprecated: use [FailureDetector].
type Hearing = FailureDetector

// Deprecated: use [NewFailureDetector].
func NewHearing(self fsm.InstanceID, now Instant, lease, renew time.Duration) *FailureDetector {
	return NewFailureDetector(self, now, lease, renew)
}

// Deprecated: use [FailureDetector.SelfReachable].
func (fd *FailureDetector) Audible(now Instant, voters VoterSet) bool {
	return fd.SelfReachable(now, voters)
}

// Deprecated: use [FailureDetector.RestartObservation].
func (fd *FailureDetector) Begin(now Instant) { fd.RestartObservation(now) }

// Deprecated: use [FailureDetector.RecordDatagram].
func (fd *FailureDetector) Came(now Instant, from fsm.InstanceID) { fd.RecordDatagram(now, from) }

// Deprecated: use [FailureDetector.RecordRenewal].
func (fd *FailureDetector) Heard(now Instant, from fsm.InstanceID) { fd.RecordRenewal(now, from) }

// Deprecated: use [FailureDetector.ReachableByMajority].
func (fd *FailureDetector) HeardByVoters(now Instant, id fsm.InstanceID, voters VoterSet) bool {
	return fd.ReachableByMajority(now, id, voters)
}

// Deprecated: use [FailureDetector.ReceivedWithin].
func (fd *FailureDetector) HeardWithin(now Instant, id fsm.InstanceID, d time.Duration) bool {
	return fd.ReceivedWithin(now, id, d)
}

// Deprecated: use [FailureDetector.AllNodesReport].
func (fd *FailureDetector) Hears(now Instant) []PeerContact { return fd.AllNodesReport(now) }

// Deprecated: use [FailureDetector.HasMajorityReports].
func (fd *FailureDetector) Informed(now Instant, voters VoterSet) bool {
	return fd.HasMajorityReports(now, voters)
}

// Deprecated: use [FailureDetector.LastSeenByMajority].
func (fd *FailureDetector) LastHeard(now Instant, id fsm.InstanceID, voters VoterSet) Instant {
	return fd.LastSeenByMajority(now, id, voters)
}

// Deprecated: use [FailureDetector.SilenceTimeout].
func (fd *FailureDetector) LeaseOf(id fsm.InstanceID) time.Duration { return fd.SilenceTimeout(id) }

// Deprecated: use [FailureDetector.CanDeclareLost].
func (fd *FailureDetector) MayJudge(now Instant) bool { return fd.CanDeclareLost(now) }

// Deprecated: use [FailureDetector.NextTimeout].
func (fd *FailureDetector) NextSilence(now Instant, leader fsm.InstanceID, voters VoterSet) (next Instant, found bool) {
	return fd.NextTimeout(now, leader, voters)
}

// Deprecated: use [FailureDetector.WitnessPollDelay].
func (fd *FailureDetector) PollAfter() time.Duration { return fd.WitnessPollDelay() }

// Deprecated: use [FailureDetector.SinceLastDatagram].
func (fd *FailureDetector) QuietFor(now Instant, id fsm.InstanceID) time.Duration {
	return fd.SinceLastDatagram(now, id)
}

// Deprecated: use [FailureDetector.HasQuorum].
func (fd *FailureDetector) Quorum(now Instant, voters VoterSet) bool {
	return fd.HasQuorum(now, voters)
}

// Deprecated: use [FailureDetector.RecordReport].
func (fd *FailureDetector) Reported(now Instant, from fsm.InstanceID, lease time.Duration, hears []PeerContact) {
	fd.RecordReport(now, from, lease, hears)
}

// Deprecated: use [FailureDetector.MarkWitnessReport].
func (fd *FailureDetector) ReportedByWitness(from fsm.InstanceID) { fd.MarkWitnessReport(from) }

// Deprecated: use [FailureDetector.RecordNonvoterReport].
func (fd *FailureDetector) ReportedOthers(from fsm.InstanceID, o NonvoterReport) {
	fd.RecordNonvoterReport(from, o)
}

// Deprecated: use [FailureDetector.Unreachable].
func (fd *FailureDetector) Silent(now Instant, id fsm.InstanceID) bool {
	return fd.Unreachable(now, id)
}

// Deprecated: use [FailureDetector.Report].
func (fd *FailureDetector) Tells(
	now Instant, voters VoterSet, nodes []fsm.Node,
) (hears []PeerContact, others NonvoterReport) {
	return fd.Report(now, voters, nodes)
}

// Deprecated: use [FailureDetector.NextCampaign].
func (fd *FailureDetector) CampaignTurn(
	now Instant, leader fsm.InstanceID, voters VoterSet, witnesses func(fsm.InstanceID) bool, last Instant,
) (Instant, bool) {
	return fd.NextCampaign(now, leader, voters, witnesses, last)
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
func (c *GroupListCache) Is(d Digest) bool { return c.HasDigest(d) }

// Deprecated: use [GroupListCache.Expand].
func (c *GroupListCache) Spell(r Renewal) (Renewal, bool) { return c.Expand(r) }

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

// Deprecated: use [ClusterConflictState].
type Stance = ClusterConflictState

// Deprecated: use [UnfitManualAddress].
const UnfitByHand = UnfitManualAddress

// Deprecated: use [VerdictConfirmed].
const Confirmed = VerdictConfirmed

// Deprecated: use [VerdictNotOwner].
const Stale = VerdictNotOwner

// Deprecated: use [VerdictEpochNotApplied].
const Behind = VerdictEpochNotApplied

// Deprecated: use [VerdictNotReady].
const NotReady = VerdictNotReady

// Deprecated: use [VerdictLeaseTooLong].
const TooLong = VerdictLeaseTooLong

// Deprecated: use [VerdictDuplicateRenewal].
const Repeated = VerdictDuplicateRenewal

// Deprecated: use [VerdictClonedInstance].
const Cloned = VerdictClonedInstance

// Deprecated: use [VerdictClockUnreliable].
const ClockOff = VerdictClockUnreliable

// Deprecated: use [VerdictOldEpoch].
const Renewed = VerdictOldEpoch

// Deprecated: use [Voter.RetryDeferred].
func (v *Voter) Again(p VoterInput) (replies []AddressedAnswer, need time.Duration) {
	return v.RetryDeferred(p)
}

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

// Deprecated: use [Voter.StoredEntryCount].
func (v *Voter) Words() int { return v.StoredEntryCount() }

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

// Deprecated: use [StartupLogPosition].
type LogAtStart = StartupLogPosition

// Deprecated: use [UnfitNoAdvertSource].
const UnfitNoSource = UnfitNoAdvertSource

// Deprecated: use [UnfitReleasedByOperator].
const UnfitReleased = UnfitReleasedByOperator

// Deprecated: use [UnfitKernelRefused].
const UnfitKernel = UnfitKernelRefused

// Deprecated: use [UnfitClockSlewed].
const UnfitClock = UnfitClockSlewed

// Deprecated: use [UnfitCheckFailed].
const UnfitCheck = UnfitCheckFailed

// Deprecated: use [UnfitRoleCheckFailed].
const UnfitRole = UnfitRoleCheckFailed

// Deprecated: use [AddressedAnswer].
type Reply = AddressedAnswer

// Deprecated: use [PeerQueryResult].
type Peer = PeerQueryResult

// Deprecated: use [FormationDecision].
type Formation = FormationDecision

// Deprecated: use [MaxAdvertSources].
const MaxSources = MaxAdvertSources

// Deprecated: use [CampaignStagger].
const CampaignStep = CampaignStagger

// Deprecated: use [GroupState.HoldsAllVIPs].
func (g GroupState) HoldsAll() bool { return g.HoldsAllVIPs() }

// Deprecated: use [Holder.RecordRelease].
func (h *Holder) Released(at Instant) { h.RecordRelease(at) }

// Deprecated: use [Voter.HandleRenewal].
func (v *Voter) Renewal(in VoterInput, r Renewal) (a Answer, need time.Duration) {
	return v.HandleRenewal(in, r)
}

// Deprecated: use [Voter.HandleRelease].
func (v *Voter) Release(now Instant, r Release) { v.HandleRelease(now, r) }

// Deprecated: use [Timestamp].
type Stamp = Timestamp

// Deprecated: use [UnfitCheckNotPassedYet].
const UnfitUnproven = UnfitCheckNotPassedYet

// Deprecated: use [PhaseServing].
const PhaseOpen = PhaseServing

// Deprecated: use [GraceWithLifetimeFence].
const GraceLifetime = GraceWithLifetimeFence

// Deprecated: use [GraceWithBPFFence].
const GraceBPF = GraceWithBPFFence

// Deprecated: use [AddDriftMargin].
func WithDrift(d time.Duration) time.Duration { return AddDriftMargin(d) }

// Deprecated: use [WaitAfterRestart].
func RestartWait(maxBound time.Duration) time.Duration { return WaitAfterRestart(maxBound) }

// Deprecated: use [Holder.NextLeaseStart].
func (h *Holder) NextStart(now Instant, own VoterLog) (Instant, bool) {
	return h.NextLeaseStart(now, own)
}

// Deprecated: use [VoterSetTracker.RecordSnapshot].
func (t *VoterSetTracker) Snapshot(term, index uint64, set VoterSet) bool {
	return t.RecordSnapshot(term, index, set)
}

// Deprecated: use [LeaseVerdict].
type Verdict = LeaseVerdict
