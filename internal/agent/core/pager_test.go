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
	const pageSize = 8
	r := rand.New(rand.NewPCG(1, 2))
	var pager core.Pager[uint32]
	var known []uint32
	for range 2000 {
		var all []uint32
		for range r.IntN(5 * pageSize) {
			all = append(all, r.Uint32N(100))
		}
		slices.Sort(all)
		all = slices.Compact(all)
		pager.Next(all, pageSize, cmp.Compare) // this page is lost
		for range 2 + len(all)/(pageSize-1) {
			known = core.MergePage(known, pager.Next(all, pageSize, cmp.Compare), pageSize)
		}
		if !slices.Equal(known, all) {
			t.Fatalf("after one cycle of pages the receiver's list = %v, want %v", known, all)
		}
	}
}
