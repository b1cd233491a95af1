package values

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/util/netipx"
)

// This file parses addresses and networks. For invalid input, the Parse functions return a
// description of the problem and a hint.

// DefaultPort is the default port for traffic between nodes. SuggestedHTTPPort is the port that
// hints suggest for the http key.
const (
	DefaultPort       = 7950
	SuggestedHTTPPort = 7951
)

var limitedBroadcast = netip.AddrFrom4([4]byte{255, 255, 255, 255})

const (
	msgIPv4Mapped  = "must not be an IPv4-mapped IPv6 address"
	msgBadPort     = "must have a port from 1 to 65535"
	msgNotNetwork  = "must be a network with a prefix length"
	msgNotAddrPort = "must be ADDRESS:PORT"
)

// ParseVIP parses an address with a prefix length. It must be a unicast address that can be
// assigned to a host.
func ParseVIP(s string) (p netip.Prefix, text, hint string) {
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, "must be an IP address with a prefix length" + IPv4ErrorDetail(s), "use " + suggestVIP(s)
	}
	a := p.Addr()
	network, broadcast := netipx.ReservedAddrs(p)
	switch {
	case a.Is4In6():
		text = msgIPv4Mapped
		hint = "use " + suggestVIP(s)
	case a.IsUnspecified() || a.Is4() && a.As4()[0] == 0:
		text = "must not be an unspecified address"
		hint = "use the address that clients connect to"
	case a.IsLoopback():
		text = "must not be a loopback address, which clients on other hosts cannot reach"
		hint = "use an address in the clients' network"
	case a.IsMulticast():
		text = "must not be a multicast address"
		hint = "use a unicast address"
	case a == limitedBroadcast:
		text = "must not be the broadcast address"
		hint = "use the address that clients connect to"
	case p.Bits() == 0:
		text = "must not have prefix length 0, which would make every address directly connected"
		hint = "use the prefix length of the subnet"
	case a == network:
		text = "is the network address of its subnet"
		hint = "use a host address in " + p.String()
	case a == broadcast:
		text = "is the broadcast address of its subnet"
		hint = "use a host address in " + p.Masked().String()
	}
	return p, text, hint
}

// ipv4Like matches strings that start like an IPv4 address.
var ipv4Like = regexp.MustCompile(`^[0-9]+\.`)

// IPv4ErrorDetail explains why s is a malformed IPv4 address, as a suffix for an error message that
// starts with ": ". It returns "" if s is valid or does not resemble an IPv4 address.
func IPv4ErrorDetail(s string) string {
	s, _, _ = strings.Cut(s, "/")
	if _, err := netip.ParseAddr(s); err != nil && ipv4Like.MatchString(s) {
		_, reason, _ := strings.Cut(err.Error(), "): ")
		return ": " + reason
	}
	return ""
}

func suggestVIP(s string) string {
	address, length, _ := strings.Cut(s, "/")
	a, err := netip.ParseAddr(address)
	if p, errPort := netip.ParseAddrPort(address); errPort == nil {
		a = p.Addr()
		err = nil
	}
	const example = "an address such as 10.0.0.200/24 or 2001:db8::200/64"
	if err != nil {
		return example
	}
	if a.Zone() != "" {
		return fmt.Sprintf("{address: %s/%s, interface: %s}", a.WithZone(""), cmp.Or(length, "64"), a.Zone())
	}
	vip := netip.PrefixFrom(a, 64)
	if a.Unmap().Is4() {
		vip = netip.PrefixFrom(a.Unmap(), 24)
	}
	if _, problem, _ := ParseVIP(vip.String()); problem != "" {
		return example
	}
	return vip.String() + ", with the prefix length of your subnet"
}

// ParseNetwork parses a network in CIDR notation. All host bits must be zero.
func ParseNetwork(s string) (p netip.Prefix, text, hint string) {
	p, err := netip.ParsePrefix(s)
	a, addrErr := netip.ParseAddr(s)
	switch {
	case err != nil && addrErr == nil && a.Zone() == "":
		return p, msgNotNetwork, fmt.Sprintf("use %s/%d for this single address", a.Unmap(), a.Unmap().BitLen())
	case err != nil:
		return p, msgNotNetwork + IPv4ErrorDetail(s), "use a network such as 192.0.2.0/24 or 2001:db8::/48"
	case p.Addr().Is4In6():
		return p, "must not be an IPv4-mapped IPv6 network", "use a network such as 192.0.2.0/24"
	case p != p.Masked():
		whole := netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
		return p, "has host bits set",
			fmt.Sprintf("use %s for the network, or %s for the single address", p.Masked(), whole)
	}
	return p, "", ""
}

// ParseSecondNetwork parses a network on which nodes can reach each other.
func ParseSecondNetwork(s string) (p netip.Prefix, text, hint string) {
	if p, text, hint = ParseNetwork(s); text != "" {
		return p, text, hint
	}
	switch a := p.Addr(); {
	case a.IsUnspecified(), a.IsMulticast():
		return p, "is not a network of host addresses", "use the subnet of an interface, such as 10.1.0.0/24"
	case a.Is6() && a.IsLinkLocalUnicast():
		return p, "is link-local, so it does not identify an interface", "use a unique local network, such as fd01::/64"
	}
	return p, "", ""
}

// ParseRouteDestination parses the destination of a route. For "default" it returns the zero
// Prefix, because the address family depends on the next hop.
func ParseRouteDestination(s string) (p netip.Prefix, text, hint string) {
	if s == "default" {
		return netip.Prefix{}, "", ""
	}
	return ParseNetwork(s)
}

// ParseRuleSelector parses the network that a routing rule matches. It rejects a prefix length of
// zero, which would match all traffic.
func ParseRuleSelector(s string) (p netip.Prefix, text, hint string) {
	p, text, hint = ParseNetwork(s)
	if p.Bits() == 0 {
		return p, "matches every address, so all of the host's traffic would use the table",
			"use a VIP of the group, such as 10.0.0.200/32, or omit the key"
	}
	return p, text, hint
}

func ParseNextHop(s string) (a netip.Addr, text, hint string) {
	a, err := netip.ParseAddr(s)
	switch {
	case err != nil:
		return a, "must be the IP address of a router" + IPv4ErrorDetail(s),
			"use an address such as 10.0.0.254 or 2001:db8::1"
	case !isRouterAddr(a):
		return a, "must be the unicast address of a router on the link",
			"use the address of the next hop, or omit the key and set interface"
	case a.Zone() != "":
		return a, "must be an address without a zone",
			"use " + a.WithZone("").Unmap().String() + ", and add interface: " + a.Zone() + " to the route"
	case a.Is4In6():
		return a, msgIPv4Mapped, "use " + a.Unmap().String()
	}
	return a, "", ""
}

// ParseUnicastPeer parses the address of a VRRP unicast peer.
func ParseUnicastPeer(s string) (a netip.Addr, text, hint string) {
	a, err := netip.ParseAddr(s)
	switch {
	case err != nil || a.Zone() != "":
		return a, "must be the IP address of a router, without a port or zone" + IPv4ErrorDetail(s),
			"use an address such as 10.0.0.2 or fe80::2"
	case !isRouterAddr(a):
		return a, "must be the unicast address of a router",
			"use the address of the router's interface, or remove unicast to use multicast"
	case a.Is4In6():
		return a, msgIPv4Mapped, "use " + a.Unmap().String()
	}
	return a, "", ""
}

func isRouterAddr(a netip.Addr) bool { return isUnicast(a) && !a.IsLoopback() }

// isUnicast reports whether a identifies one host, regardless of a zone or an IPv4-mapped form.
func isUnicast(a netip.Addr) bool {
	a = a.WithZone("").Unmap()
	return !a.IsUnspecified() && !a.IsMulticast() && a != limitedBroadcast
}

// ParseRouteSource parses the source address of a route. It never fails: for invalid input it
// returns the unspecified address, which is then rejected by the rule that the source must be a VIP
// of the group.
func ParseRouteSource(s string) (netip.Addr, string, string) {
	a, err := netip.ParseAddr(s)
	if err != nil {
		a = netip.IPv4Unspecified()
	}
	return a, "", ""
}

// ParseAddrPort parses a node address in the form ADDRESS:PORT.
func ParseAddrPort(s string) (p netip.AddrPort, text, hint string) {
	p, err := netip.ParseAddrPort(s)
	switch {
	case err != nil:
		host, _, _ := strings.Cut(s, ":")
		return p, msgNotAddrPort + IPv4ErrorDetail(host), "use " + suggestAddrPort(s)
	case p.Port() == 0:
		return p, msgBadPort, "use " + suggestNodeAddress(p.Addr(), DefaultPort)
	case p.Addr().Zone() != "":
		return p, "must not be a link-local address with a zone, because zones are local to one host",
			"use a global or unique local address"
	case p.Addr().Is4In6():
		return p, msgIPv4Mapped, "use " + suggestNodeAddress(p.Addr(), p.Port())
	case !isUnicast(p.Addr()):
		return p, "must be a unicast address", "use the address at which the other nodes reach this one"
	}
	return p, "", ""
}

// ParseNodeAddress is like ParseAddrPort, but an address without a port has DefaultPort.
func ParseNodeAddress(s string) (p netip.AddrPort, text, hint string) {
	return ParseAddrPort(WithDefaultPort(s))
}

// splitUnbracketed splits an IPv6 address without brackets from a suffix that looks like a port,
// but could also be the address's last group.
func splitUnbracketed(s string) (host netip.Addr, port uint16, ok bool) {
	i := max(0, strings.LastIndexByte(s, ':'))
	host, err := netip.ParseAddr(s[:i])
	if err != nil || len(s)-i <= 4 {
		return host, 0, false
	}
	n, err := strconv.ParseUint(s[i+1:], 10, 16)
	return host, uint16(n), err == nil && n != 0
}

// WithDefaultPort appends DefaultPort to an IP address. It returns s unchanged if s is not an IP
// address or might already end in a port.
func WithDefaultPort(s string) string {
	a, err := netip.ParseAddr(strings.Trim(s, "[]"))
	if _, _, hasPort := splitUnbracketed(s); err != nil || hasPort {
		return s
	}
	return netip.AddrPortFrom(a, DefaultPort).String()
}

func suggestAddrPort(s string) string {
	if host, port, ok := splitUnbracketed(s); ok {
		return suggestNodeAddress(host, port)
	}
	host, _, _ := strings.Cut(s, "/")
	if a, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return suggestNodeAddress(a, DefaultPort)
	}
	return fmt.Sprintf("an IP address (not a hostname) and a port, such as 10.0.0.1:%d or \"[fd00::1]:%d\"",
		DefaultPort, DefaultPort)
}

// suggestNodeAddress returns a with the port, or an example if a cannot be a node address.
func suggestNodeAddress(a netip.Addr, port uint16) string {
	if a.Zone() != "" || !isUnicast(a) {
		return fmt.Sprintf("a value such as 10.0.0.1:%d", port)
	}
	return yamlfile.Literal(netip.AddrPortFrom(a.Unmap(), port).String())
}

// ParseHTTPAddress parses the listen address in the http key. An empty string is valid and disables
// the HTTP server.
func ParseHTTPAddress(s string) (address, text, hint string) {
	if s == "" {
		return "", "", ""
	}
	p, err := netip.ParseAddrPort(s)
	if err != nil {
		return "", msgNotAddrPort, "use " + suggestHTTPAddress(s)
	}
	a := p.Addr()
	switch {
	case p.Port() == 0:
		text = msgBadPort
		hint = "use " + suggestListenAddress(a, SuggestedHTTPPort)
	case a.Is4In6():
		text = msgIPv4Mapped
		hint = "use " + suggestListenAddress(a, p.Port())
	case a.IsMulticast() || a == limitedBroadcast:
		text = "must be an address of this host"
		hint = fmt.Sprintf("use 127.0.0.1:%d for local access only", p.Port())
	}
	return p.String(), text, hint
}

// suggestListenAddress returns a with the port, or an example if no server can listen on a.
func suggestListenAddress(a netip.Addr, port uint16) string {
	a = a.Unmap()
	if a.IsMulticast() || a == limitedBroadcast {
		return fmt.Sprintf("a value such as 127.0.0.1:%d", port)
	}
	return yamlfile.Literal(netip.AddrPortFrom(a, port).String())
}

func suggestHTTPAddress(s string) string {
	port := strconv.Itoa(SuggestedHTTPPort)
	if host, p, err := net.SplitHostPort(s); err == nil && isPort(p) {
		port = p
		if host == "" || host == "localhost" {
			return "127.0.0.1:" + port
		}
	} else if a, err := netip.ParseAddr(s); err == nil {
		return suggestListenAddress(a, SuggestedHTTPPort)
	} else if isPort(s) {
		return "127.0.0.1:" + s
	}
	return "an IP address (not a hostname) and a port, such as 127.0.0.1:" + port
}

// ParseBGPNeighbor parses the address of a BGP neighbor.
func ParseBGPNeighbor(s string) (a netip.Addr, text, hint string) {
	a, err := netip.ParseAddr(s)
	if err != nil || a.IsUnspecified() || a.IsMulticast() || a.Is4In6() || a.Zone() != "" {
		return a, "must be the IP address of a router" + IPv4ErrorDetail(s),
			"use an address such as 10.0.0.254, without a port"
	}
	return a, "", ""
}

// ParseBGPSource parses a local address for BGP sessions.
func ParseBGPSource(s string) (a netip.Addr, text, hint string) {
	a, err := netip.ParseAddr(s)
	if err != nil || !a.IsGlobalUnicast() || a.Is4In6() {
		return a, "must be an address of this host that its neighbors can reach" + IPv4ErrorDetail(s),
			"use a permanent address of this host, such as 10.0.0.11"
	}
	return a, "", ""
}
