package vrrpcompat

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
)

// Instant is an alias for election.Instant.
//
// Deprecated: use election.Instant.
type Instant = election.Instant

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [NeighbourProtocol].
type Dialect = NeighbourProtocol

// Deprecated: use [SetClusterSources].
type Insiders = SetClusterSources

// Deprecated: use [DetectResult].
type Lesson = DetectResult

// Deprecated: use [DetectUnchanged].
const LessonKnown = DetectUnchanged

// Deprecated: use [DetectSwitched].
const LessonLearned = DetectSwitched

// Deprecated: use [DetectConflict].
const LessonConflict = DetectConflict

// Deprecated: use [NeighbourTable].
type Listening = NeighbourTable

// Deprecated: use [NewNeighbourTable].
func NewListening() *NeighbourTable { return NewNeighbourTable() }

// Deprecated: use [NeighbourTable.RecordAdvert].
func (t *NeighbourTable) Heard(now election.Instant, o Origin, a Advert, sum Checksum, refused *Reject) {
	t.RecordAdvert(now, o, a, sum, refused)
}

// Deprecated: use [NeighbourTable.RecordMalformed].
func (t *NeighbourTable) Undecoded(now election.Instant, o Origin, refused *Reject, payload []byte) {
	t.RecordMalformed(now, o, refused, payload)
}

// Deprecated: use [NeighbourTable.Expire].
func (t *NeighbourTable) Forget(now election.Instant) { t.Expire(now) }

// Deprecated: use [ChecksumDetector].
type Mirror = ChecksumDetector

// Deprecated: use [ChecksumDetector.Variant].
func (d *ChecksumDetector) Form() Checksum { return d.Variant() }

// Deprecated: use [ChecksumDetector.Source].
func (d *ChecksumDetector) Teacher() (netip.Addr, bool) { return d.Source() }

// Deprecated: use [Neighbour.IsActive].
func (n *Neighbour) Speaking(now election.Instant) bool { return n.IsActive(now) }

// Deprecated: use [SetServing].
type Speaking = SetServing

// Deprecated: use [VirtualRouter.CheckAdvert].
func (v *VirtualRouter) Refuse(a Advert, from, self netip.Addr) *Reject {
	return v.CheckAdvert(a, from, self)
}

// Deprecated: use [PriorityRelease].
const Release = PriorityRelease

// Deprecated: use [PriorityDefault].
const Default = PriorityDefault

// Deprecated: use [PriorityOwner].
const Owner = PriorityOwner

// Deprecated: use [Version.BackupTakesOverWithin].
func (v Version) Outruns(p Priority, active Centis, worst time.Duration) bool {
	return v.BackupTakesOverWithin(p, active, worst)
}

// Deprecated: use [Version.EarliestTakeover].
func (v Version) EarliestClaim(p Priority, active Centis) time.Duration {
	return v.EarliestTakeover(p, active)
}

// Deprecated: use [VirtualRouter].
type Virtual = VirtualRouter

// Deprecated: use [ProtocolUndecodable].
const Unreadable = ProtocolUndecodable

// Deprecated: use [ProtocolVRRP].
const SpeaksVRRP = ProtocolVRRP

// Deprecated: use [ProtocolCARP].
const SpeaksCARP = ProtocolCARP

// Deprecated: use [ChecksumPlain].
const Plain = ChecksumPlain

// Deprecated: use [ChecksumPseudoHeader].
const PseudoHeader = ChecksumPseudoHeader

// Deprecated: use [ChecksumGroupPseudoHeader].
const GroupPseudoHeader = ChecksumGroupPseudoHeader

// Deprecated: use [StateChanged].
type Changed = StateChanged

// Deprecated: use [OutrankedAlarm].
type Alarm = OutrankedAlarm

// Deprecated: use [OutrankedAlarmCleared].
type AlarmOver = OutrankedAlarmCleared

// Deprecated: use [AdvertRejected].
type Refused = AdvertRejected

// Deprecated: use [AdvertReceived].
type Received = AdvertReceived

// Deprecated: use [SendAdvert].
type Send = SendAdvert

// Deprecated: use [ConfigField].
type Field = ConfigField

// Deprecated: use [ConfigMismatch].
type Difference = ConfigMismatch

// Deprecated: use [HopLimitRange].
type Hops = HopLimitRange

// Deprecated: use [OutrankedPolicy].
type Policy = OutrankedPolicy

// Deprecated: use [YieldGate.NextTick].
func (g *YieldGate) Wake() (at election.Instant, ok bool) { return g.NextTick() }

// Deprecated: use [Router.NextTick].
func (r *Router) Wake() (election.Instant, bool) { return r.NextTick() }

// Deprecated: use [YieldGate].
type Gate = YieldGate

// Deprecated: use [NewYieldGate].
func NewGate(now election.Instant, cfg YieldGateConfig) (*YieldGate, error) {
	return NewYieldGate(now, cfg)
}

// Deprecated: use [YieldGateConfig].
type GateConfig = YieldGateConfig

// Deprecated: use [PacketCounts].
type Counts = PacketCounts

// Deprecated: use [PacketMeta].
type Meta = PacketMeta

// Deprecated: use [FieldVRIDCollision].
const FieldCollision = FieldVRIDCollision
