package core_test

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/agent/core"
)

// The receiver has the whole list after one cycle of pages, even if the list has changed or earlier
// pages were lost.
func TestPager(t *testing.T) {
	t.Parallel()
	const room = 8
	r := rand.New(rand.NewPCG(1, 2))
	var turns core.Pager[uint32]
	var known []uint32
	for range 2000 {
		var all []uint32
		for range r.IntN(5 * room) {
			all = append(all, r.Uint32N(100))
		}
		slices.Sort(all)
		all = slices.Compact(all)
		turns.Next(all, room, cmp.Compare) // is lost
		for range 2 + len(all)/(room-1) {
			known = core.MergePage(known, turns.Next(all, room, cmp.Compare), room)
		}
		if !slices.Equal(known, all) {
			t.Fatalf("known: %v, and the list is %v", known, all)
		}
	}
}
