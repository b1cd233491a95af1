//go:build !race

package bubble

const longSeeds = 10

func topologiesFor(string) []topology { return topologies }
