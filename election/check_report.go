package election

// A CheckReport describes the recent runs of a group's health checks on one node.
type CheckReport struct {
	Trend CheckTrend
	// Subject holds the health checks whose last run failed on the owner, as far as they matter for
	// a move. A standby repeats the set to which its Trend refers, or uses AllChecks if the owner's
	// reports do not reach it.
	Subject CheckSet
	// OtherRole is true unless all health checks that select a role are known to pass.
	OtherRole bool
	// Pending is true if the sender counts a health check as failing only because it has no result
	// yet.
	Pending bool
}

// A CheckTrend tells the leader whether a move would take a group to a node that is better off. It
// is zero if there is nothing to compare, and on a standby that has no result yet.
type CheckTrend uint8

const (
	_ CheckTrend = iota

	// Reported by the owner.

	TrendSuspect // a run has failed, but all health checks still count as passing
	// A health check counts as failing, but it has failed only once, its last run passed, or the
	// before_active hook has only just started the service.
	TrendUnsettled
	TrendFailing // a health check counts as failing, and has failed repeatedly

	// Reported by a standby, about those health checks in Subject that count as passing there.

	TrendVerified // each has passed in a run that started after the failure on the owner
	TrendDoubtful // one has failed, or recovered so recently that the owner may be about to follow
)

// A CheckSet is a set of a group's health checks, by their position in fsm.Group.Checks. Positions
// that are 16 apart share a bit, so a set may contain more health checks than were added.
type CheckSet uint16

// AllChecks contains every health check of a group.
const AllChecks = ^CheckSet(0)

// CheckAt returns the set that contains the health check at position i.
func CheckAt(i int) CheckSet { return 1 << (i % 16) }

// Contains reports whether every health check in o is also in s.
func (s CheckSet) Contains(o CheckSet) bool { return s&o == o }
