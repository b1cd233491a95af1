//go:build race

package bubble

import "hash/crc32"

// The race detector makes a run five times as slow. It finds races even if they do no harm, so a
// few runs are enough.
const longSeeds = 2

// topologiesFor returns one topology, which differs between tests. It is for tests that simulate many
// minutes, in which the same code runs again and again. The build without the detector runs them all.
func topologiesFor(test string) []topology {
	i := crc32.ChecksumIEEE([]byte(test)) % uint32(len(topologies))
	return topologies[i : i+1]
}
