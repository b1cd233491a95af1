package keepalived

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/config/values"
)

// This file works out which interfaces keepalived creates, and their names.

// A virtualLink is a macvlan or ipvlan interface that exists only while keepalived runs.
type virtualLink struct {
	parent string
	owner  *instance
	isVMAC bool   // created for the instance's use_vmac, which the import turns into vmac: true
	vips   []vip  // the owner's VIPs on the interface
	mac    string // empty for an ipvlan

	// The remaining fields are set by identifyVirtualLinks.
	nameOnHost  string // empty if the host does not have the interface
	isNameTaken bool   // the host has another kind of interface with this name
	isInDoubt   bool   // an instance runs on an interface with this name, which may be the user's own
}

// maxLinkDepth limits how many stacked interfaces are followed, because a file can describe a cycle.
const maxLinkDepth = 8

// findVirtualLinks sets n.virtualLinks. It must run after all instances have been read.
func (n *node) findVirtualLinks() {
	n.virtualLinks = map[string]*virtualLink{}
	names := linkNamer{used: map[string]bool{}, next: map[string]int{}}
	for _, in := range n.instances {
		names.used[in.configuredLinkName()] = true
	}
	for _, in := range n.instances {
		in.addVirtualLinks(names)
	}
	n.identifyVirtualLinks()
	for _, l := range n.virtualLinks {
		for range maxLinkDepth {
			if below := n.linkNamed(l.parent, nil); below != nil {
				l.parent = below.parent
			}
		}
	}
}

// linkStatement returns the statement that gives the instance an interface of its own, or nil.
func (in *instance) linkStatement() *statement {
	return cmp.Or(in.byKeyword["use_vmac"], in.stmt.find("use_ipvlan"))
}

// configuredLinkName returns the name among the arguments of linkStatement, or "" if keepalived chooses one.
func (in *instance) configuredLinkName() string {
	s := in.linkStatement()
	if s == nil {
		return ""
	}
	for _, word := range s.words[1:] {
		_, isAddress := parseNetwork(word)
		isMode := s.keyword() == "use_ipvlan" && slices.Contains([]string{"bridge", "private", "vepa"}, word)
		if !isMode && !isAddress && values.IsInterfaceName(word) { // a MAC address is not a valid name
			return word
		}
	}
	return ""
}

// virtualMAC returns the MAC address of the instance's macvlans for an address family. use_vmac can
// give another address, or its first five bytes, which keepalived completes with the virtual router ID.
func (in *instance) virtualMAC(isIPv6 bool) string {
	if s := in.byKeyword["use_vmac"]; s != nil {
		for _, word := range s.words[1:] {
			if mac, ok := parseMAC(word, in.ID); ok {
				return mac.String()
			}
		}
	}
	if isIPv6 {
		return net.HardwareAddr{0, 0, 0x5e, 0, 2, in.ID}.String()
	}
	return net.HardwareAddr{0, 0, 0x5e, 0, 1, in.ID}.String()
}

// parseMAC parses five or six hexadecimal bytes that are separated by colons. The sixth defaults to last.
func parseMAC(word string, last byte) (mac net.HardwareAddr, ok bool) {
	for part := range strings.SplitSeq(strings.TrimSuffix(word, ":"), ":") {
		b, err := strconv.ParseUint(part, 16, 8)
		if err != nil {
			return nil, false
		}
		mac = append(mac, byte(b))
	}
	if len(mac) == 5 {
		mac = append(mac, last)
	}
	return mac, len(mac) == 6
}

// addVirtualLinks adds the instance's own interface, and then those for its VIPs with use_vmac or
// use_vmac_addr. keepalived creates one for each parent and address family.
func (in *instance) addVirtualLinks(names linkNamer) {
	type place struct {
		parent string
		isIPv6 bool
	}
	if in.iface == "" {
		return
	}
	links := map[place]*virtualLink{}
	own := place{in.iface, in.isIPv6()}
	prefix := cmp.Or(in.global.vmacPrefix, "vrrp")
	ownName := in.configuredLinkName()
	if s := in.linkStatement(); s != nil && ownName != in.iface {
		if ownName == "" {
			ownName = names.generate(prefix, in.ID, own.isIPv6)
		}
		links[own] = &virtualLink{parent: in.iface, owner: in, isVMAC: s.keyword() == "use_vmac"}
		if links[own].isVMAC {
			links[own].mac = in.virtualMAC(own.isIPv6)
		}
		in.virtualLinks[ownName] = links[own]
	}
	coversAll := in.stmt.contains("use_vmac_addr")
	for _, v := range slices.Concat(in.vips, in.excluded) {
		at := place{cmp.Or(v.spec.Interface, in.iface), v.Addr().Is6()}
		if at.parent == ownName {
			at.parent = in.iface
		}
		needsLink := slices.Contains(v.stmt.words, "use_vmac") || coversAll && at != own
		if needsLink && links[at] == nil {
			links[at] = &virtualLink{parent: at.parent, owner: in, mac: in.virtualMAC(at.isIPv6)}
			name := names.generate(cmp.Or(in.global.vmacAddrPrefix, prefix), in.ID, at.isIPv6)
			in.virtualLinks[name] = links[at]
		}
		if l := links[at]; l != nil {
			l.vips = append(l.vips, v)
		}
	}
}

// A linkNamer generates the names of keepalived's interfaces, in the order of the file.
type linkNamer struct {
	used map[string]bool
	next map[string]int // by first choice of name, the last number that was tried
}

// generate returns the first unused name of vrrp.51, vrrp1.51, vrrp2.51 and so on. For IPv6, the
// second choice is vrrp6.51.
func (n linkNamer) generate(prefix string, id uint8, isIPv6 bool) string {
	format := func(number string) string {
		suffix := fmt.Sprintf("%s.%d", number, id)
		return prefix[:min(len(prefix), values.MaxInterfaceNameLen-len(suffix))] + suffix
	}
	first := format("")
	name := first
	if n.used[name] && isIPv6 {
		name = format("6")
	}
	for n.used[name] {
		n.next[first]++
		name = format(strconv.Itoa(n.next[first]))
	}
	n.used[name] = true
	return name
}
