// Package arpfilter blocks ARP for the cluster's virtual IP addresses (VIPs) on interfaces that do
// not have the fence. The ARP filter lives in the kernel and keeps working without a running
// process.
//
// Linux replies to ARP for any of its IPv4 addresses on every interface. nftables rules apply to
// all interfaces, including future ones. This package therefore maintains a table of the arp family
// with two sets, the VIPs and the interfaces that have the fence, and drops ARP for the VIPs on
// every other interface. ARP for other addresses is not affected.
//
// Package fence maintains the same table, and another one for IP packets. This package is for a
// process that cannot load the fence. It exists for quorate's own use. It is not meant for other
// programs.
package arpfilter

import (
	"net/netip"

	"github.com/quorate/quorate/vipctl/internal/netfilter"
)

// A Filter manages the nftables table that filters ARP for one cluster's VIPs. Its methods operate
// in the calling thread's network namespace. It is not safe for concurrent use.
type Filter struct{ tables *netfilter.Filter }

// ErrUnavailable means that the kernel does not support the table. Retrying will not help.
var ErrUnavailable = netfilter.ErrUnavailable

// New returns the Filter for the daemon identified by tag (see fence.Options.Tag). It does not
// change the kernel.
func New(tag string) *Filter { return &Filter{netfilter.New(tag)} }

// Set blocks ARP for the IPv4 addresses among addrs on all interfaces except those whose indexes
// are in devices. It writes only the changes since the previous call, and does not touch the
// fence's table for IP packets.
//
// If addrs has no IPv4 address, the table is removed. It is also removed on error, because an
// outdated table could stop an owner from replying to ARP.
func (f *Filter) Set(addrs []netip.Addr, devices []int) error { return f.tables.SetARP(addrs, devices) }

// Changed reports whether another program has modified, deleted or added the table since the last
// Set or Remove, as a firewall reload does. If so, the next Set restores the table. After Remove,
// Changed also reports that the fence's table for IP packets has come back.
func (f *Filter) Changed() bool { return f.tables.Changed() }

// Remove deletes the table and the fence's table for IP packets, if they exist.
func (f *Filter) Remove() error { return f.tables.Remove() }
