package core

import (
	"cmp"
	"slices"
)

// Turns name a list that is longer than a renewal has room for: each renewal names the next part of it. The list is sorted, after
// its last entry comes the first again, and each part begins with the last entry of the one before. So nothing lies between two
// parts, and what a part leaves out between its first and its last entry has left the list.
type Pager[T any] struct{ last T }

// Next returns what the next renewal names of a sorted list. It has room for so many entries.
func (p *Pager[T]) Next(all []T, pageSize int, compare func(a, b T) int) []T {
	if len(all) < pageSize {
		return all // who gets less than fits knows that it is everything
	}
	from, _ := slices.BinarySearchFunc(all, p.last, compare)
	page := make([]T, 0, pageSize)
	for i := range pageSize {
		page = append(page, all[(from+i)%len(all)])
	}
	p.last = page[pageSize-1]
	return page
}

// WithPart returns what is known of a sorted list after another part of it was heard.
func MergePage[T cmp.Ordered](known, page []T, pageSize int) []T {
	if len(page) < pageSize {
		return slices.Sorted(slices.Values(page)) // release 1c6c6ae does not sort it
	}
	first, last := page[0], page[len(page)-1]
	out := slices.Clone(page)
	for _, v := range known {
		if within := first <= v && v <= last || first > last && (first <= v || v <= last); !within {
			out = append(out, v)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
