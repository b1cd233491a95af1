// Package arpfilter keeps a host silent for the cluster's addresses on devices that do not have the fence, without a
// process.
//
// Linux answers ARP for each of its IPv4 addresses on every device. A device that appears while the daemon lives has no
// fence for a moment, and one that appears after the daemon has died never gets it. nftables acts on all devices at
// once, also on those to come. So there is a table of the family arp, which has the addresses and the devices with the
// fence, and drops ARP for the addresses on every other device. It leaves ARP for other addresses alone.
//
// Neighbor Solicitations need no such table, because Linux answers them only for the addresses of the device that is
// asked.
package arpfilter

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// A Filter is the table of one fence, in the network namespace of the calling thread. It
// is not safe for concurrent use.
type Filter struct {
	table     *nftables.Table
	addresses *nftables.Set
	devices   *nftables.Set
	written   tableContent // what this process has written; the maps are nil if it has written nothing yet
	removed   bool         // this process has checked that there is no table
}

// ErrUnavailable means that this kernel cannot have the table, so that there is no point in trying again.
var ErrUnavailable = errors.New("the kernel lacks nftables for ARP (CONFIG_NF_TABLES and CONFIG_NF_TABLES_ARP)")

// keys are the elements of a set, as the kernel has them.
type keySet map[[4]byte]bool

// A content has the elements of the table's sets.
type tableContent struct{ addresses, devices keySet }

// New returns the filter of the fence with the tag, and changes nothing.
func New(tag string) *Filter {
	t := &nftables.Table{Name: "quorate-" + tag, Family: nftables.TableFamilyARP}
	return &Filter{
		table:     t,
		addresses: &nftables.Set{Table: t, ID: 1, Name: "addresses", KeyType: nftables.TypeIPAddr},
		devices:   &nftables.Set{Table: t, ID: 2, Name: "covered", KeyType: nftables.TypeIFIndex, KeyByteOrder: binaryutil.NativeEndian},
	}
}

// Set keeps the host silent for the IPv4 addresses among addrs, on all devices except these. It writes only what has
// changed since the last call.
//
// If there are no such addresses, there is no table. After an error there is none either, because one that is out of
// date would keep an owner from answering.
func (f *Filter) Set(addrs []netip.Addr, devices []int) error {
	want := newTableContent(addrs, devices)
	if len(want.addresses) == 0 {
		if f.removed {
			return nil
		}
		return f.Remove()
	}
	if f.written.addresses != nil && f.applyDiff(want) == nil {
		return nil
	}
	if err := f.replaceTable(want); err != nil {
		return errors.Join(fmt.Errorf("write table arp %s of nftables: %w", f.table.Name, err), f.Remove())
	}
	return nil
}

// Changed reports whether somebody has changed the table since the last Set, as each reload of a firewall
// does that begins with "flush ruleset". The next Set then writes all of it.
func (f *Filter) Changed() bool {
	if f.written.addresses == nil || f.isIntact() {
		return false
	}
	f.written = tableContent{}
	return true
}

// Remove takes the table off the host, if there is one.
func (f *Filter) Remove() error {
	f.written = tableContent{}
	c := &nftables.Conn{}
	c.DelTable(f.table)
	if err := c.Flush(); err != nil && !errors.Is(err, unix.ENOENT) && !isUnavailable(err) {
		return fmt.Errorf("remove table arp %s of nftables: %w", f.table.Name, err)
	}
	f.removed = true
	return nil
}

func newTableContent(addrs []netip.Addr, devices []int) tableContent {
	c := tableContent{keySet{}, keySet{}}
	for _, a := range addrs {
		a = a.Unmap()
		if a.Is4() {
			c.addresses[a.As4()] = true
		}
	}
	for _, d := range devices {
		c.devices[[4]byte(binaryutil.NativeEndian.PutUint32(uint32(d)))] = true
	}
	return c
}

// write makes the whole table anew. All of it takes effect at once, in place of the one before.
func (f *Filter) replaceTable(want tableContent) error {
	c := &nftables.Conn{}
	c.AddTable(f.table) // so that there is one to delete
	c.DelTable(f.table)
	c.AddTable(f.table)
	if err := errors.Join(c.AddSet(f.addresses, nil), c.AddSet(f.devices, nil),
		forEachChunk(c.SetAddElements, f.addresses, want.addresses), forEachChunk(c.SetAddElements, f.devices, want.devices)); err != nil {
		return err
	}
	const (
		in, out        = 0, 1   // NF_ARP_IN and NF_ARP_OUT of include/uapi/linux/netfilter_arp.h
		sender, target = 14, 24 // where ARP has the IPv4 addresses when hardware addresses have six bytes (RFC 826)
	)
	f.addChain(c, "input", in, expr.MetaKeyIIF, target)
	f.addChain(c, "output", out, expr.MetaKeyOIF, sender)
	if err := c.Flush(); isUnavailable(err) || errors.Is(err, unix.ENOENT) { // of the sort of chain
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	} else if err != nil {
		return err
	}
	f.written, f.removed = want, false
	return nil
}

// isUnavailable reports whether an error means that the kernel has no nftables.
func isUnavailable(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT)
}

// chain drops what has one of the addresses at the offset and passes a device that is not covered.
func (f *Filter) addChain(c *nftables.Conn, name string, hook nftables.ChainHook, device expr.MetaKey, offset uint32) {
	chain := c.AddChain(&nftables.Chain{Table: f.table, Name: name, Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookRef(hook), Priority: nftables.ChainPriorityFilter})
	const register, lengths = 1, 4 // of hardware and of protocol addresses, a byte each
	c.AddRule(&nftables.Rule{Table: f.table, Chain: chain, Exprs: []expr.Any{
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: lengths, Len: 2},
		&expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: []byte{6, 4}},
		&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4},
		&expr.Lookup{SourceRegister: register, SetID: f.addresses.ID, SetName: f.addresses.Name},
		&expr.Meta{Key: device, Register: register},
		&expr.Lookup{SourceRegister: register, SetID: f.devices.ID, SetName: f.devices.Name, Invert: true},
		&expr.Counter{},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}})
}

// change writes the difference between what is there and what is wanted.
func (f *Filter) applyDiff(want tableContent) error {
	c := &nftables.Conn{}
	changed := false
	for _, s := range []struct {
		set        *nftables.Set
		have, want keySet
	}{{f.addresses, f.written.addresses, want.addresses}, {f.devices, f.written.devices, want.devices}} {
		removed, added := difference(s.have, s.want), difference(s.want, s.have)
		if err := forEachChunk(c.SetDeleteElements, s.set, removed); err != nil {
			return err
		}
		if err := forEachChunk(c.SetAddElements, s.set, added); err != nil {
			return err
		}
		changed = changed || len(removed)+len(added) > 0
	}
	if !changed {
		return nil
	}
	if err := c.Flush(); err != nil {
		return err
	}
	f.written = want
	return nil
}

// stands reports whether the table has both rules, and the devices that this process has written.
func (f *Filter) isIntact() bool {
	c := &nftables.Conn{}
	for _, name := range []string{"input", "output"} {
		if rules, err := c.GetRules(f.table, &nftables.Chain{Name: name}); err != nil || len(rules) != 1 {
			return false
		}
	}
	found, err := c.GetSetElements(f.devices)
	return err == nil && len(found) == len(f.written.devices) && !slices.ContainsFunc(found, func(e nftables.SetElement) bool {
		return len(e.Key) != 4 || !f.written.devices[[4]byte(e.Key)]
	})
}

// eachChunk calls do with as many elements at a time as one netlink attribute can hold.
func forEachChunk(fn func(*nftables.Set, []nftables.SetElement) error, s *nftables.Set, set keySet) error {
	const chunkSize = 1000
	for chunk := range slices.Chunk(slices.Collect(maps.Keys(set)), chunkSize) {
		var elements []nftables.SetElement
		for _, k := range chunk {
			elements = append(elements, nftables.SetElement{Key: k[:]})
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
