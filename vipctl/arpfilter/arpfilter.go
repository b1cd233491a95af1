// Package arpfilter blocks ARP for the cluster's virtual IP addresses (VIPs) on interfaces that do
// not have the fence. The ARP filter lives in the kernel and keeps working without a running
// process.
//
// Linux replies to ARP for any of its IPv4 addresses on every interface. An interface created while
// the daemon is running briefly has no fence, and one created after the daemon has died never gets
// it. nftables rules, in contrast, apply to all interfaces, including future ones. This package
// therefore maintains a table of the arp family with two sets, the VIPs and the interfaces that
// have the fence, and drops ARP for the VIPs on every other interface. ARP for other addresses is
// not affected.
//
// IPv6 needs no such table, because Linux replies to a Neighbor Solicitation only for the addresses
// of the receiving interface.
//
// This package exists for quorate's own use, and is exported only for compatibility. It is not
// meant for other programs.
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

// A Filter manages the nftables table that filters ARP for one cluster's VIPs. Its methods operate
// in the calling thread's network namespace. It is not safe for concurrent use.
type Filter struct {
	table     *nftables.Table
	addresses *nftables.Set
	devices   *nftables.Set
	written   tableContent // contents last written; the sets are nil if unknown
	removed   bool         // this process has made sure that the table does not exist
}

// ErrUnavailable means that the kernel does not support the table. Retrying will not help.
var ErrUnavailable = errors.New("the kernel lacks nftables for ARP (CONFIG_NF_TABLES and CONFIG_NF_TABLES_ARP)")

// A keySet holds the elements of an nftables set in the kernel's encoding.
type keySet map[[4]byte]bool

// A tableContent holds the elements of the table's two sets.
type tableContent struct{ addresses, devices keySet }

// New returns the Filter for the daemon identified by tag (see fence.Options.Tag). It does not
// change the kernel.
func New(tag string) *Filter {
	t := &nftables.Table{Name: "quorate-" + tag, Family: nftables.TableFamilyARP}
	return &Filter{
		table:     t,
		addresses: &nftables.Set{Table: t, ID: 1, Name: "addresses", KeyType: nftables.TypeIPAddr},
		devices: &nftables.Set{
			Table:        t,
			ID:           2,
			Name:         "covered",
			KeyType:      nftables.TypeIFIndex,
			KeyByteOrder: binaryutil.NativeEndian,
		},
	}
}

// Set blocks ARP for the IPv4 addresses among addrs on all interfaces except those whose indexes
// are in devices. It writes only the changes since the previous call.
//
// If addrs has no IPv4 address, the table is removed. It is also removed on error, because an
// outdated table could stop an owner from replying to ARP.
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
		return errors.Join(fmt.Errorf("write nftables table arp %s: %w", f.table.Name, err), f.Remove())
	}
	return nil
}

// Changed reports whether another program has modified the table since the last Set, as a firewall
// reload that starts with "flush ruleset" does. If so, the next Set rewrites the whole table.
func (f *Filter) Changed() bool {
	if f.written.addresses == nil || f.isIntact() {
		return false
	}
	f.written = tableContent{}
	return true
}

// Remove deletes the table if it exists.
func (f *Filter) Remove() error {
	f.written = tableContent{}
	c := &nftables.Conn{}
	c.DelTable(f.table)
	if err := c.Flush(); err != nil && !errors.Is(err, unix.ENOENT) && !isUnavailable(err) {
		return fmt.Errorf("delete nftables table arp %s: %w", f.table.Name, err)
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

// replaceTable atomically replaces the whole table.
func (f *Filter) replaceTable(want tableContent) error {
	c := &nftables.Conn{}
	c.AddTable(f.table) // deleting a missing table would fail, so create it first
	c.DelTable(f.table)
	c.AddTable(f.table)
	if err := errors.Join(c.AddSet(f.addresses, nil), c.AddSet(f.devices, nil),
		forEachChunk(c.SetAddElements, f.addresses, want.addresses),
		forEachChunk(c.SetAddElements, f.devices, want.devices)); err != nil {
		return err
	}
	const (
		in, out = 0, 1 // NF_ARP_IN and NF_ARP_OUT in include/uapi/linux/netfilter_arp.h
		// Offsets of the IPv4 addresses in ARP with 6-byte MAC addresses (RFC 826).
		sender, target = 14, 24
	)
	f.addChain(c, "input", in, expr.MetaKeyIIF, target)
	f.addChain(c, "output", out, expr.MetaKeyOIF, sender)
	// ENOENT means that the kernel lacks the chain type.
	if err := c.Flush(); isUnavailable(err) || errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	} else if err != nil {
		return err
	}
	f.written = want
	f.removed = false
	return nil
}

// isUnavailable reports whether err means that the kernel does not support nftables.
func isUnavailable(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT)
}

// addChain adds a chain that drops ARP packets which have one of the VIPs at offset and pass
// through an interface that the fence is not attached to.
func (f *Filter) addChain(c *nftables.Conn, name string, hook nftables.ChainHook, device expr.MetaKey, offset uint32) {
	chain := c.AddChain(&nftables.Chain{
		Table:    f.table,
		Name:     name,
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookRef(hook),
		Priority: nftables.ChainPriorityFilter,
	})
	const register, lengths = 1, 4 // offset of the one-byte link-layer and protocol address lengths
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

// applyDiff updates the sets with the difference between the last written contents and want.
func (f *Filter) applyDiff(want tableContent) error {
	c := &nftables.Conn{}
	changed := false
	for _, s := range []struct {
		set        *nftables.Set
		have, want keySet
	}{{f.addresses, f.written.addresses, want.addresses}, {f.devices, f.written.devices, want.devices}} {
		removed := difference(s.have, s.want)
		added := difference(s.want, s.have)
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

// isIntact reports whether the table still has both rules and exactly the interfaces that this
// process wrote.
func (f *Filter) isIntact() bool {
	c := &nftables.Conn{}
	for _, name := range []string{"input", "output"} {
		if rules, err := c.GetRules(f.table, &nftables.Chain{Name: name}); err != nil || len(rules) != 1 {
			return false
		}
	}
	found, err := c.GetSetElements(f.devices)
	return err == nil && len(found) == len(f.written.devices) &&
		!slices.ContainsFunc(found, func(e nftables.SetElement) bool {
			return len(e.Key) != 4 || !f.written.devices[[4]byte(e.Key)]
		})
}

// forEachChunk calls fn with the elements of set, in chunks that fit into one netlink attribute.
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
