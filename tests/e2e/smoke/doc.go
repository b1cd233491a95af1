// Package smoke has the only end-to-end test of the short tier: a cluster of real daemons beside
// keepalived, which goes through a kill, a partition and a move.
package smoke
