//go:build !race

package bubble

const longSeeds = 10
