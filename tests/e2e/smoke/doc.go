// Package smoke has the only end-to-end test of the short tier. It runs a cluster of real daemons
// next to keepalived, and injects a kill, a partition and a move.
package smoke
