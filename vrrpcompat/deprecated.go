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
func (l *NeighbourTable) Heard(now election.Instant, o Origin, a Advert, sum Checksum, refused *Reject) {
	l.RecordAdvert(now, o, a, sum, refused)
}

// Deprecated: use [NeighbourTable.RecordMalformed].
func (l *NeighbourTable) Undecoded(now election.Instant, o Origin, refused *Reject, payload []byte) {
	l.RecordMalformed(now, o, refused, payload)
}

// Deprecated: use [NeighbourTable.Expire].
func (l *NeighbourTable) Forget(now election.Instant) { l.Expire(now) }

// Deprecated: use [ChecksumDetector].
type Mirror = ChecksumDetector

// Deprecated: use [ChecksumDetector.Variant].
func (m *ChecksumDetector) Form() Checksum { return m.Variant() }

// Deprecated: use [ChecksumDetector.Source].
func (m *ChecksumDetector) Teacher() (netip.Addr, bool) { return m.Source() }

// Deprecated: use [Neighbour.IsActive].
func (n *Neighbour) Speaking(now election.Instant) bool { return n.IsActive(now) }

// Deprecated: use [SetServing].
type Speaking = SetServing

// Deprecated: use [Virtual.CheckAdvert].
func (v *Virtual) Refuse(a Advert, from, self netip.Addr) *Reject {
	return v.CheckAdvert(a, from, self)
}

// Deprecated: use [PriorityRelease].
const Release = PriorityRelease

// Deprecated: use [PriorityDefault].
const Default = PriorityDefault

// Deprecated: use [PriorityOwner].
const Owner = PriorityOwner

// Deprecated: use [Version.BackupBeatsFailover].
func (v Version) Outruns(p Priority, active Centis, worst time.Duration) bool {
	return v.BackupBeatsFailover(p, active, worst)
}

// Deprecated: use [Version.EarliestTakeover].
func (v Version) EarliestClaim(p Priority, active Centis) time.Duration {
	return v.EarliestTakeover(p, active)
}
