package core

// RunCheck asks for a run of a health check outside its schedule. The result is a CheckResult whose
// Request is at least Gen.
type RunCheck struct {
	isEffect
	Check string
	Gen   uint64
	// Unlimited exempts the run from the limit of one extra run per interval.
	Unlimited bool
}

// A RunOutcome describes the last run of a health check, before rise and fall are applied. It is
// zero for health checks that select a role or run only on the owner, because their results are not
// compared between nodes.
type RunOutcome uint8

const (
	_ RunOutcome = iota
	RunPassed
	RunFailed
	// The run failed, and so did an earlier one without a recovery in between. The failure has
	// therefore lasted for at least one interval.
	RunFailedAgain
)

// IsFailure reports whether the run failed.
func (o RunOutcome) IsFailure() bool { return o == RunFailed || o == RunFailedAgain }
