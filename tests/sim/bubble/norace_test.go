//go:build !race

package bubble

import "testing"

const longSeeds = 10

func skipWithRaceDetector(*testing.T) {}
