// Package netfilter maintains the nftables tables that complement the BPF fence. The tables live in
// the kernel and keep working without a running process.
//
// The fence must be attached to each interface, and cannot tell by itself which host has sent a
// frame. Netfilter's hooks, in contrast, apply to all interfaces, including future ones, and know
// the origin of each packet. The tables therefore do two things with the packets that this host
// sends from a virtual IP address (VIP):
//
//   - On an interface that is not known to have the fence, they drop them, as well as the packets
//     to the VIP that local programs would receive.
//   - On all other interfaces they set OwnMark, and leave the decision to the fence.
//
// No rule depends on a lease, so a takeover needs no nftables transaction.
package netfilter

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/nftable"
)

// ErrUnavailable means that the kernel does not support a table. Retrying will not help.
var ErrUnavailable = errors.New("the kernel lacks nftables for ARP or IP " +
	"(CONFIG_NF_TABLES, CONFIG_NF_TABLES_ARP and CONFIG_NF_TABLES_INET)")

// A Filter manages the tables of one cluster: one of the arp family, and one of the inet family.
// Its methods operate in the calling thread's network namespace. It is not safe for concurrent use.
type Filter struct{ arp, ip *table }

// Config is what a Filter filters. A table without VIPs is removed.
type Config struct {
	// The VIPs whose ARP packets are filtered. If the table for IP packets exists, it marks the
	// Neighbor Advertisements for the IPv6 addresses among them.
	ARP     []netip.Addr
	IP      []netip.Addr // the VIPs whose IP packets are filtered, including Neighbor Discovery
	Covered []int        // the indexes of the interfaces that have the fence
}

// New returns the Filter for the daemon identified by tag (see fence.Options.Tag). It does not
// change the kernel.
func New(tag string) *Filter {
	name := "quorate-" + tag
	return &Filter{
		arp: &table{Table: nftable.New(nftables.TableFamilyARP, name), label: "arp " + name},
		ip:  &table{Table: nftable.New(nftables.TableFamilyINet, name), label: "inet " + name},
	}
}

// Set makes the tables filter what cfg says. If only interfaces or IPv4 VIPs have changed since the
// previous call, it writes only those, in one transaction. A table that cannot be written is
// removed, and does not affect the other one.
func (f *Filter) Set(cfg Config) error {
	arp := arpContent(cfg)
	ip := ipContent(cfg)
	nftable.UpdateKeys(map[*nftable.Table]*nftable.Content{f.arp.Table: arp, f.ip.Table: ip})
	return errors.Join(f.arp.write(arp), f.ip.write(ip))
}

// SetARP is like Set, but leaves the table for IP packets as it is.
func (f *Filter) SetARP(vips []netip.Addr, covered []int) error {
	return f.arp.write(arpContent(Config{ARP: vips, Covered: covered}))
}

// Changed reports whether another program has modified, deleted or added a table since the last Set
// or Remove, as a firewall reload does. If so, the next Set restores that table.
//
//quorate:rule restore-changed-tables
func (f *Filter) Changed() bool {
	arpChanged := f.arp.Changed()
	ipChanged := f.ip.Changed()
	return arpChanged || ipChanged
}

// Remove deletes the tables that exist.
func (f *Filter) Remove() error { return errors.Join(f.arp.remove(), f.ip.remove()) }

// A table is one of the two tables of a Filter.
type table struct {
	*nftable.Table
	label string // the family and the name, as the nft command shows them
	// unavailable is the error with which the kernel has permanently refused the table, or nil.
	unavailable error
}

// write sets the content of the table, or removes the table if want is nil. It also removes the
// table on error, because an outdated table could block the owner of a VIP.
func (t *table) write(want *nftable.Content) error {
	if want != nil && t.unavailable != nil {
		return t.unavailable
	}
	err := t.Set(want)
	if err == nil {
		return nil
	}
	if nftable.IsUnsupported(err) || errors.Is(err, unix.ENOENT) { // ENOENT: the kernel lacks the chain type
		t.unavailable = fmt.Errorf("write nftables table %s: %w: %w", t.label, ErrUnavailable, err)
		return errors.Join(t.unavailable, t.remove())
	}
	return errors.Join(fmt.Errorf("write nftables table %s: %w", t.label, err), t.remove())
}

// remove deletes the table if it exists.
func (t *table) remove() error {
	if err := t.Delete(); err != nil {
		return fmt.Errorf("delete nftables table %s: %w", t.label, err)
	}
	return nil
}
