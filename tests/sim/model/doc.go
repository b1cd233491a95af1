// Package model contains a Spin model of the lease protocol (lease.pml). Its tests exhaustively
// search a small bounded state space for two hosts that serve at once. They require that there is
// no such state, and that there is one whenever a safety rule is disabled.
package model
