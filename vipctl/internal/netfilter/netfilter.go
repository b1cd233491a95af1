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
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
)

// ErrUnavailable means that the kernel does not support a table. Retrying will not help.
var ErrUnavailable = errors.New("the kernel lacks nftables for ARP or IP " +
	"(CONFIG_NF_TABLES, CONFIG_NF_TABLES_ARP and CONFIG_NF_TABLES_INET)")

// A Filter manages the tables of one cluster: one of the arp family, and one of the inet family.
// Its methods operate in the calling thread's network namespace. It is not safe for concurrent use.
type Filter struct {
	arp, ip             *table
	arpVIPs, ipv4, ipv6 *nftables.Set
}

// Config is what a Filter filters. A table without VIPs is removed.
type Config struct {
	ARP     []netip.Addr // the VIPs whose ARP packets are filtered; IPv6 addresses are ignored
	IP      []netip.Addr // the VIPs whose IP packets are filtered, including Neighbor Discovery
	Covered []int        // the indexes of the interfaces that have the fence
}

// New returns the Filter for the daemon identified by tag (see fence.Options.Tag). It does not
// change the kernel.
func New(tag string) *Filter {
	f := &Filter{
		arp: newTable(nftables.TableFamilyARP, "arp", tag),
		ip:  newTable(nftables.TableFamilyINet, "inet", tag),
	}
	f.arpVIPs = &nftables.Set{Table: f.arp.Table, ID: 2, Name: "addresses", KeyType: nftables.TypeIPAddr}
	f.ipv4 = &nftables.Set{Table: f.ip.Table, ID: 2, Name: "ipv4", KeyType: nftables.TypeIPAddr}
	f.ipv6 = &nftables.Set{Table: f.ip.Table, ID: 3, Name: "ipv6", KeyType: nftables.TypeIP6Addr}
	f.arp.chains = arpChains(f.arpVIPs, f.arp.covered)
	f.ip.chains = ipChains(f.ipv4, f.ipv6, f.ip.covered)
	return f
}

func newTable(family nftables.TableFamily, familyName, tag string) *table {
	t := &nftables.Table{Name: "quorate-" + tag, Family: family}
	return &table{
		Table: t,
		label: familyName + " " + t.Name,
		covered: &nftables.Set{
			Table:        t,
			ID:           1,
			Name:         "covered",
			KeyType:      nftables.TypeIFIndex,
			KeyByteOrder: binaryutil.NativeEndian,
		},
	}
}

// Set makes the tables filter what cfg says. It writes only the changes since the previous call, in
// one transaction. A table that cannot be written is removed, and does not affect the other one.
func (f *Filter) Set(cfg Config) error {
	return apply(f.arpUpdate(cfg.ARP, cfg.Covered), f.ipUpdate(cfg.IP, cfg.Covered))
}

// SetARP is like Set, but leaves the table for IP packets as it is.
func (f *Filter) SetARP(vips []netip.Addr, covered []int) error {
	return apply(f.arpUpdate(vips, covered))
}

// An update is a table and what it must contain. want is nil if the table must not exist.
type update struct {
	*table
	want content
}

func (f *Filter) arpUpdate(vips []netip.Addr, covered []int) update {
	ipv4, _ := splitByFamily(vips)
	if len(ipv4) == 0 {
		return update{table: f.arp}
	}
	return update{f.arp, content{f.arp.covered: indexSet(covered), f.arpVIPs: ipv4}}
}

func (f *Filter) ipUpdate(vips []netip.Addr, covered []int) update {
	if len(vips) == 0 {
		return update{table: f.ip}
	}
	ipv4, ipv6 := splitByFamily(vips)
	return update{f.ip, content{f.ip.covered: indexSet(covered), f.ipv4: ipv4, f.ipv6: ipv6}}
}

// apply changes the sets of the tables that exist, and writes the other tables whole. If the change
// fails, it writes those tables whole too.
func apply(updates ...update) error {
	var errs []error
	var queued []update
	changes := &nftables.Conn{}
	for _, u := range updates {
		if u.written == nil || u.want == nil {
			errs = append(errs, u.write(u.want))
		} else {
			queued = append(queued, u)
		}
	}
	var changeErr error
	for _, u := range queued {
		changeErr = errors.Join(changeErr, u.queueChanges(changes, u.want))
	}
	if changeErr == nil {
		changeErr = changes.Flush()
	}
	for _, u := range queued {
		if changeErr == nil {
			u.written = u.want
		} else {
			errs = append(errs, u.write(u.want))
		}
	}
	return errors.Join(errs...)
}

func indexSet(indexes []int) keySet {
	set := keySet{}
	for _, index := range indexes {
		set[string(binaryutil.NativeEndian.PutUint32(uint32(index)))] = true
	}
	return set
}

func splitByFamily(addrs []netip.Addr) (ipv4, ipv6 keySet) {
	ipv4 = keySet{}
	ipv6 = keySet{}
	for _, a := range addrs {
		a = a.Unmap()
		if a.Is4() {
			ipv4[string(a.AsSlice())] = true
		} else if a.Is6() {
			ipv6[string(a.AsSlice())] = true
		}
	}
	return ipv4, ipv6
}

// Changed reports whether another program has modified a table since the last Set, as a firewall
// reload that starts with "flush ruleset" does. If so, the next Set rewrites that table.
func (f *Filter) Changed() bool {
	c, err := nftables.New(nftables.AsLasting())
	if err == nil {
		defer c.CloseLasting()
	}
	changed := false
	for _, t := range []*table{f.arp, f.ip} {
		if t.written != nil && (err != nil || !t.isIntact(c)) {
			t.written = nil
			changed = true
		}
	}
	return changed
}

// HasIPTable reports whether the table for IP packets exists, whichever process has written it.
func (f *Filter) HasIPTable() bool {
	_, err := (&nftables.Conn{}).ListTableOfFamily(f.ip.Name, f.ip.Family)
	return err == nil
}

// Remove deletes the tables that exist.
func (f *Filter) Remove() error { return errors.Join(f.arp.remove(), f.ip.remove()) }
