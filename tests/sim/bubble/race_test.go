//go:build race

package bubble

// The race detector makes a run five times as long. It sees a race whether or not that does harm,
// and so it needs few runs.
const longSeeds = 2
