//go:build race

package bubble

// The race detector makes a run five times as slow. It finds races even if they do no harm, so a
// few runs are enough.
const longSeeds = 2
