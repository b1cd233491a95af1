//go:build !race

package bubble

const usualSeeds = 10
