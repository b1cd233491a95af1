package vrrpcompat

import "github.com/quorate/quorate/election"

// Instant is an alias for election.Instant.
//
// Deprecated: use election.Instant.
type Instant = election.Instant
