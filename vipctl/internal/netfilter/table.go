package netfilter

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// A keySet holds the elements of an nftables set in the kernel's encoding.
type keySet map[string]bool

// A content holds the elements of each set of a table.
type content map[*nftables.Set]keySet

// A chain is a base chain with fixed rules.
type chain struct {
	name     string
	hook     nftables.ChainHook
	priority nftables.ChainPriority
	rules    [][]expr.Any
}

// A table is an nftables table whose rules are fixed, and whose sets change.
type table struct {
	*nftables.Table
	label   string // the family and the name, as the nft command shows them
	chains  []chain
	covered *nftables.Set // the interfaces that have the fence

	written content // nil if the table does not exist, or its contents are unknown
	removed bool    // this process has made sure that the table does not exist
	// unavailable is the error with which the kernel has refused the table for good, or nil.
	unavailable error
}

// write replaces the whole table, or removes it if want is nil. It also removes the table on error,
// because an outdated table could block the owner of a VIP.
func (t *table) write(want content) error {
	switch {
	case want == nil && t.removed:
		return nil
	case want == nil:
		return t.remove()
	case t.unavailable != nil:
		return t.unavailable
	}
	err := t.replace(want)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("write nftables table %s: %w", t.label, err)
	if errors.Is(err, ErrUnavailable) {
		t.unavailable = err
	}
	return errors.Join(err, t.remove())
}

// replace atomically replaces the whole table.
func (t *table) replace(want content) error {
	c := &nftables.Conn{}
	c.AddTable(t.Table) // deleting a missing table would fail, so create it first
	c.DelTable(t.Table)
	c.AddTable(t.Table)
	byID := func(a, b *nftables.Set) int { return int(a.ID) - int(b.ID) }
	for _, set := range slices.SortedFunc(maps.Keys(want), byID) {
		if err := c.AddSet(set, nil); err != nil {
			return err
		}
		if err := forEachChunk(c.SetAddElements, set, want[set]); err != nil {
			return err
		}
	}
	for _, ch := range t.chains {
		added := c.AddChain(&nftables.Chain{
			Table:    t.Table,
			Name:     ch.name,
			Type:     nftables.ChainTypeFilter,
			Hooknum:  &ch.hook,
			Priority: &ch.priority,
		})
		for _, rule := range ch.rules {
			c.AddRule(&nftables.Rule{Table: t.Table, Chain: added, Exprs: rule})
		}
	}
	err := c.Flush()
	if isUnavailable(err) || errors.Is(err, unix.ENOENT) { // ENOENT: the kernel lacks the chain type
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if err != nil {
		return err
	}
	t.written = want
	t.removed = false
	return nil
}

// remove deletes the table if it exists.
func (t *table) remove() error {
	t.written = nil
	c := &nftables.Conn{}
	c.DelTable(t.Table)
	if err := c.Flush(); err != nil && !errors.Is(err, unix.ENOENT) && !isUnavailable(err) {
		return fmt.Errorf("delete nftables table %s: %w", t.label, err)
	}
	t.removed = true
	return nil
}

// isUnavailable reports whether err means that the kernel does not support nftables.
func isUnavailable(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT)
}

// queueChanges adds the differences between the last written contents and want to the transaction
// of c.
func (t *table) queueChanges(c *nftables.Conn, want content) error {
	for set, have := range t.written {
		if err := forEachChunk(c.SetDeleteElements, set, difference(have, want[set])); err != nil {
			return err
		}
		if err := forEachChunk(c.SetAddElements, set, difference(want[set], have)); err != nil {
			return err
		}
	}
	return nil
}

// isIntact reports whether the table still has all its rules, and exactly the interfaces that this
// process wrote.
func (t *table) isIntact(c *nftables.Conn) bool {
	for _, ch := range t.chains {
		rules, err := c.GetRules(t.Table, &nftables.Chain{Name: ch.name})
		if err != nil || len(rules) != len(ch.rules) {
			return false
		}
	}
	elements, err := c.GetSetElements(t.covered)
	found := keySet{}
	for _, e := range elements {
		found[string(e.Key)] = true
	}
	return err == nil && maps.Equal(found, t.written[t.covered])
}

// forEachChunk calls fn with the elements of set, in chunks that fit into one netlink attribute.
func forEachChunk(fn func(*nftables.Set, []nftables.SetElement) error, s *nftables.Set, set keySet) error {
	const chunkSize = 1000
	for chunk := range slices.Chunk(slices.Collect(maps.Keys(set)), chunkSize) {
		var elements []nftables.SetElement
		for _, k := range chunk {
			elements = append(elements, nftables.SetElement{Key: []byte(k)})
		}
		if err := fn(s, elements); err != nil {
			return err
		}
	}
	return nil
}

func difference(a, b keySet) keySet {
	diff := keySet{}
	for k := range a {
		if !b[k] {
			diff[k] = true
		}
	}
	return diff
}
