package fence

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/linktopo"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// This file maintains the list of internal interfaces: those that lead only to local containers and
// VMs. The fence treats every other interface as an uplink, so an interface that is missing from
// the list is blocked. All functions must be called in the fence's network namespace.

// updateInternalLinks classifies all interfaces. On error the list stays as it is.
func (f *Fence) updateInternalLinks() error {
	f.internalMu.Lock()
	defer f.internalMu.Unlock()
	links, err := rtnetlink.Dump("interfaces", netlink.LinkList)
	if err != nil {
		return err
	}
	addrs, err := rtnetlink.Dump("addresses", func() ([]linktopo.Address, error) {
		return f.addressesInVIPSubnets(allInterfaces)
	})
	if err != nil {
		return err
	}
	wanted, err := f.findInternal(links, addrs)
	if err != nil {
		return err
	}
	have, err := readSmallMap[uint32, uint8](f.maps[internalMap])
	if err != nil {
		return fmt.Errorf("read the fence's internal interfaces: %w", err)
	}
	return syncMap(f.maps[internalMap], have, wanted)
}

// updateInternalLink classifies one interface. If that fails, it removes the interface from the
// list.
func (f *Fence) updateInternalLink(index int) error {
	f.internalMu.Lock()
	defer f.internalMu.Unlock()
	key := uint32(index)
	internal, queryErr := f.findInternalAround(index)
	if flags, ok := internal[key]; ok {
		return f.maps[internalMap].Put(key, flags)
	}
	if err := f.maps[internalMap].Delete(key); !errors.Is(err, ebpf.ErrKeyNotExist) {
		return errors.Join(queryErr, err)
	}
	return queryErr
}

// recheckInternalLink is like updateInternalLink, after a change that cannot make an interface
// internal. It costs one lookup for an uplink, whose VIPs change all the time.
func (f *Fence) recheckInternalLink(index int) {
	var flags uint8
	if m := f.maps[internalMap]; m != nil && m.Lookup(uint32(index), &flags) == nil {
		_ = f.updateInternalLink(index) // the interface is gone, or the next scan tries again
	}
}

// findInternalAround is like findInternal for one interface and its master.
func (f *Fence) findInternalAround(index int) (map[uint32]uint8, error) {
	var links []netlink.Link
	var addrs []linktopo.Address
	for index != 0 && len(links) < 2 {
		l, err := netlink.LinkByIndex(index)
		if err != nil {
			return nil, fmt.Errorf("query interface %d: %w", index, err)
		}
		found, err := f.addressesInVIPSubnets(index)
		if err != nil {
			return nil, err
		}
		links = append(links, l)
		addrs = append(addrs, found...)
		index = l.Attrs().MasterIndex
	}
	return f.findInternal(links, addrs)
}

// addressesInVIPSubnets returns those addresses of one or all interfaces whose subnet contains a VIP.
// No other address affects whether an interface is internal.
func (f *Fence) addressesInVIPSubnets(index int) (addrs []linktopo.Address, err error) {
	vips := f.tables.vips.Load().blocklist
	err = forEachAddress(index, func(a linktopo.Address) {
		if a.SubnetContainsAny(vips) {
			addrs = append(addrs, a)
		}
	})
	return addrs, err
}

// findInternal returns the map entries for the internal interfaces among links.
func (f *Fence) findInternal(links []netlink.Link, addrs []linktopo.Address) (map[uint32]uint8, error) {
	host := linktopo.Host{Links: links, Addresses: addrs, Uplinks: map[int]bool{}, VIPs: f.tables.vips.Load().blocklist}
	byIndex := map[int]netlink.Link{}
	for _, l := range links {
		byIndex[l.Attrs().Index] = l
		host.Uplinks[l.Attrs().Index] = f.isListedUplink(l.Attrs().Index)
	}
	proxies, err := rtnetlink.ProxyInterfaces() // also caches the setting of a bridge for its many ports
	if err != nil {
		return nil, err
	}
	isProxy := func(index int) bool {
		l := byIndex[index]
		if l == nil {
			return false
		}
		if _, known := proxies[index]; !known {
			proxies[index] = hasProxyARP(l.Attrs().Name)
		}
		return proxies[index]
	}
	allProxy := hasProxyARP("all")
	internal := map[uint32]uint8{}
	for _, l := range host.Internal() {
		a := l.Attrs()
		var flags uint8
		if allProxy || isProxy(a.Index) || isProxy(a.MasterIndex) { // a bridge replies through its ports
			flags = proxyFlag
		}
		internal[uint32(a.Index)] = flags
	}
	return internal, nil
}

// hasProxyARP reports whether proxy_arp is set for the named interface. Proxy Neighbor Discovery
// has no such setting, but needs an entry for each address.
func hasProxyARP(name string) bool {
	value, err := os.ReadFile("/proc/sys/net/ipv4/conf/" + name + "/proxy_arp")
	return err == nil && strings.TrimSpace(string(value)) != "0"
}
