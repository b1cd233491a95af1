// Package nftable keeps an nftables table equal to a desired content.
//
// Such a table is a part of the host's firewall. Administrators save it with `nft list ruleset`,
// and load the copy at boot or on top of the live table. A table must therefore be loadable on a
// host with other interfaces, and its program must notice any difference and undo it.
package nftable

import (
	"errors"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// A Table manages one nftables table. Its methods operate in the calling thread's network
// namespace. It is not safe for concurrent use.
type Table struct {
	id *nftables.Table

	known   bool     // the table had the content written when it was last written or compared
	written *Content // nil if the table must not exist
	// intactAt is the generation of the ruleset in which the table was last found to have the
	// content written, or 0.
	intactAt uint32
	// unsupported is set if the kernel has no nftables for the family, so that no table can appear.
	unsupported bool
}

// New returns a Table. It does not change the kernel.
func New(family nftables.TableFamily, name string) *Table {
	return &Table{id: &nftables.Table{Family: family, Name: name}}
}

// Set atomically gives the table the content want, or deletes the table if want is nil. It writes
// nothing if the table is known or found to have that content. The caller must not modify want
// afterwards.
func (t *Table) Set(want *Content) error {
	UpdateKeys(map[*Table]*Content{t: want})
	if t.known && t.written.equal(want) {
		return nil
	}
	t.known = false
	if err := t.write(want); err != nil {
		return err
	}
	t.remember(want)
	return nil
}

// Sync is like Set, but also undoes the changes that other programs have made.
func (t *Table) Sync(want *Content) error {
	t.Changed()
	return t.Set(want)
}

func (t *Table) remember(written *Content) {
	t.known = true
	t.written = written
	t.intactAt = 0
}

// Delete deletes the table if it exists, even if another program has added it since the last Set.
func (t *Table) Delete() error {
	t.known = false
	return t.Set(nil)
}

// Changed reports whether the table differs from the content of the last successful Set, in its
// existence, flags, chains, rules, sets or keys. If so, the next Set restores the table. Unless the
// host's ruleset has changed since the previous call, Changed makes only one small request.
func (t *Table) Changed() bool {
	if !t.known || t.unsupported {
		return false
	}
	generation := readGeneration() // first, so that a change during the comparison is not missed
	if generation != 0 && generation == t.intactAt {
		return false
	}
	have, err := t.read(t.written)
	if err != nil || !have.equal(t.written) {
		t.known = false
		return true
	}
	t.intactAt = generation
	return false
}

// IsUnsupported reports whether err means that the kernel lacks nftables, or a feature of it.
func IsUnsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT)
}
