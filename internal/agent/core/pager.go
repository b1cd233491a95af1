package core

import (
	"cmp"
	"slices"
)

// A Pager transmits a sorted list that is too long for one renewal, one page per renewal. Pages
// wrap around from the last entry to the first, and each page begins with the last entry of the
// previous page. There are thus no gaps between pages, and any value that a page omits between its
// first and last entries has been deleted from the list.
type Pager[T any] struct{ last T }

// Next returns the next page of the sorted list all, with at most pageSize entries.
func (p *Pager[T]) Next(all []T, pageSize int, compare func(a, b T) int) []T {
	if len(all) < pageSize {
		return all // the receiver treats a short page as the whole list
	}
	from, _ := slices.BinarySearchFunc(all, p.last, compare)
	page := make([]T, 0, pageSize)
	for i := range pageSize {
		page = append(page, all[(from+i)%len(all)])
	}
	p.last = page[pageSize-1]
	return page
}

// MergePage merges a received page (a consecutive part of a sorted list) into known, the receiver's
// copy of that list, and returns the updated copy. See Pager.
func MergePage[T cmp.Ordered](known, page []T, pageSize int) []T {
	if len(page) < pageSize {
		return slices.Sorted(slices.Values(page)) // old hosts of a shared witness send it unsorted
	}
	first, last := page[0], page[len(page)-1]
	out := slices.Clone(page)
	for _, v := range known {
		within := first <= v && v <= last
		if first > last { // the page wraps around the end of the list
			within = first <= v || v <= last
		}
		if !within {
			out = append(out, v)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
