package fsm

import "errors"

// ErrLevelTooLow is wrapped by the error for a request that needs a feature above the cluster's level.
var ErrLevelTooLow = errors.New("upgrade every node first")

// A Gate is the cluster format version, or level, that introduced a feature. Code asks for a feature
// by name and never compares a level with a number:
//
//	if gateHookFailures.In(state.Level) {
//
// The value of a released gate never changes.
type Gate uint8

// A running cluster has the features of all these gates, because none is above MinLevel. They exist
// so that a stored log is replayed with the rules under which it was written.
const (
	gateVersionedSnapshots Gate = 1  // a snapshot starts with its level
	gateStrictValidation   Gate = 1  // a configuration has a bounded lease and no control characters in names
	gateBGP                Gate = 4  // announce: bgp
	gateUnconfirmedHolds   Gate = 4  // State.HeldOn
	gateConfigParts        Gate = 5  // Document.Part
	gateSharedLinkLocal    Gate = 5  // groups on different links share a link-local address
	gateKeepConnections    Gate = 6  // keep_connections
	gateKeepOnFailover     Gate = 7  // keep_connections_on_failover
	gateCheckModes         Gate = 7  // selects_role and owner_only
	gateHookRetries        Gate = 7  // retries for hooks
	gateHookFailures       Gate = 7  // Report.Hooks
	gateBeforeActiveHook   Gate = 8  // the before_active hook
	gateHookRerun          Gate = 8  // rerun for hooks
	gateKeepChildren       Gate = 8  // keep_children
	gatePermanentAddresses Gate = 8  // a VIP that is installed without a lifetime
	gateStopFailures       Gate = 8  // Report.NodeHooks: the failures of backup and fault hooks
	gateAdvertInterface    Gate = 10 // vrrp.interface
	gateFullWeights        Gate = 11 // Report.FullWeights, and selects_role with a weight
	gateDaemonStopHook     Gate = 11 // the hook named stop
	gateCappedOutages      Gate = 12 // the new owner's report limits Event.Before, which comes from wall clocks
)

// In reports whether a cluster or a node at the given level has the feature.
func (g Gate) In(level uint8) bool {
	if level == 2 || level == 3 { // never released, and equivalent to level 4
		level = 4
	}
	return level >= g.Level()
}

// Level returns the first released level that has the feature.
func (g Gate) Level() uint8 { return uint8(g) }
