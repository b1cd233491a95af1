package nodestatus

// Flapping describes the repeated failovers of a group.
type Flapping struct {
	// Number of failovers from an owner that had brought the VIPs up, as far as the event history reaches.
	Failovers int     `json:"failovers"`
	PeriodMS  float64 `json:"period_ms"` // Time from the first of these failovers to the last.
	From      string  `json:"from"`      // Name of the node that lost the group in the last failover.
	// Reason for the last failover; see docs/reasons.md for the reasons.
	Reason string `json:"reason"`
	Cause  string `json:"cause"` // Human-readable cause of the last failover.
}
