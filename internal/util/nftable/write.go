package nftable

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// UpdateKeys does the work of Set in one transaction for all those tables in which only the keys
// of sets must change, and writes only those keys. The caller must still call Set for each table,
// which handles other changes and any failure.
func UpdateKeys(wants map[*Table]*Content) {
	b := newBatch()
	var queued []*Table
	for t, want := range wants {
		if !t.known || !t.written.differsOnlyInKeys(want) || t.written.equal(want) {
			continue
		}
		for i, set := range want.Sets {
			have := t.written.Sets[i].Keys
			declared := t.declare(set, i)
			b.sendKeys(b.SetDeleteElements, declared, have.without(set.Keys))
			b.sendKeys(b.SetAddElements, declared, set.Keys.without(have))
		}
		queued = append(queued, t)
	}
	if b.commit() != nil {
		return
	}
	for _, t := range queued {
		t.remember(wants[t])
	}
}

// Lease atomically replaces the keys of a leased set. The kernel deletes them after the duration,
// so that they cannot outlast the program's knowledge.
func (t *Table) Lease(set string, keys Keys, duration time.Duration) error {
	declared := &nftables.Set{Table: t.id, Name: set, HasTimeout: true}
	b := newBatch()
	b.FlushSet(declared)
	// The kernel counts in milliseconds, and keeps a key with a timeout of 0 forever.
	declared.Timeout = max(duration, time.Millisecond)
	b.sendKeys(b.SetAddElements, declared, keys)
	return b.commit()
}

// write makes the table equal to want, whatever it contains now.
func (t *Table) write(want *Content) error {
	if want == nil {
		return t.remove()
	}
	have, err := t.read(want)
	if err == nil && have.equal(want) {
		return nil
	}
	// Keep the chains if possible. A packet could pass a new chain before the commit, and the old
	// one after it, and would then meet no rule.
	if have != nil && have.fitsInto(want) {
		b := newBatch()
		b.FlushTable(t.id)
		if err := t.fill(b, want); err == nil {
			return nil
		}
	}
	b := newBatch()
	b.AddTable(t.id) // deleting a missing table would fail, so create it first
	b.DelTable(t.id)
	b.AddTable(t.id)
	return t.fill(b, want)
}

// fill adds want to a table without rules, whose sets and chains may exist, and commits b.
func (t *Table) fill(b *batch, want *Content) error {
	for i, set := range want.Sets {
		b.addSet(t.declare(set, i), set.Keys)
	}
	for _, ch := range want.Chains {
		chain := b.AddChain(&nftables.Chain{
			Table:    t.id,
			Name:     ch.Name,
			Type:     nftables.ChainTypeFilter,
			Hooknum:  &ch.Hook,
			Priority: &ch.Priority,
		})
		for _, rule := range ch.Rules {
			b.AddRule(&nftables.Rule{Table: t.id, Chain: chain, Exprs: rule})
			b.size += bytesPerRule
		}
	}
	err := b.commit()
	if err == nil {
		t.unsupported = false
	}
	return err
}

func (t *Table) remove() error {
	b := newBatch()
	b.DelTable(t.id)
	err := b.commit()
	t.unsupported = IsUnsupported(err)
	if t.unsupported || errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// declare returns the declaration of the set at a position in Content.Sets.
func (t *Table) declare(s Set, position int) *nftables.Set {
	set := &nftables.Set{
		Table:      t.id,
		ID:         uint32(position + 1),
		Name:       s.Name,
		KeyType:    s.KeyType,
		Anonymous:  s.Inline,
		Constant:   s.Inline,
		Interval:   s.Ranges,
		HasTimeout: s.Leased,
	}
	if s.KeyType == nftables.TypeIFIndex {
		set.KeyByteOrder = binaryutil.NativeEndian
	}
	return set
}

// A batch collects the requests of one transaction.
type batch struct {
	*nftables.Conn
	// size is the socket buffer size that the transaction needs. A transaction is one datagram,
	// and the default buffers hold only a few thousand keys.
	size int
	err  error
}

// Generous estimates for batch.size. The kernel echoes each rule in a buffer of its own.
const (
	minBatchSize = 256 << 10
	bytesPerRule = 8 << 10
	bytesPerKey  = 64
)

func newBatch() *batch {
	b := &batch{size: minBatchSize}
	b.Conn, b.err = nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetWriteBuffer(b.size), c.SetReadBuffer(b.size))
	}))
	return b
}

// addSet adds a set with exactly the given keys. The set may exist already, unless it is inline.
// A leased set keeps its keys.
func (b *batch) addSet(set *nftables.Set, keys Keys) {
	if set.Anonymous {
		b.sendKeys(b.AddSet, set, keys)
		return
	}
	b.err = errors.Join(b.err, b.AddSet(set, nil))
	if set.HasTimeout {
		return
	}
	b.FlushSet(set)
	b.sendKeys(b.SetAddElements, set, keys)
}

// sendKeys calls request with the keys, in chunks that fit into one netlink attribute.
func (b *batch) sendKeys(request func(*nftables.Set, []nftables.SetElement) error, set *nftables.Set, keys Keys) {
	list := slices.Collect(maps.Keys(keys))
	if set.Interval {
		// The kernel needs the bounds of ranges in order, to check that they do not overlap.
		slices.Sort(list)
	}
	for chunk := range slices.Chunk(list, MaxInlineKeys) {
		elements := make([]nftables.SetElement, len(chunk))
		for i, key := range chunk {
			elements[i] = nftables.SetElement{Key: []byte(key), Timeout: set.Timeout}
			if set.Interval {
				elements[i].Key, elements[i].IntervalEnd = parseBoundKey(key)
			}
		}
		b.err = errors.Join(b.err, request(set, elements))
	}
	b.size += len(keys) * bytesPerKey
}

func (b *batch) commit() error {
	if b.err != nil {
		return b.err
	}
	return b.Flush()
}
