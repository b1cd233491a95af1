package election

// A CheckReport describes the recent runs of a group's health checks on one node.
type CheckReport struct {
	Trend CheckTrend
	// Round identifies the failure on the owner to which Trend refers.
	Round uint8
	// OtherRole is true unless all health checks that select a role are known to pass.
	OtherRole bool
}

// A CheckTrend tells the leader whether a move would take a group to a node that is better off.
type CheckTrend uint8
