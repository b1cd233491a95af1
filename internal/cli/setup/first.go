// Package setup makes a host a node. It writes the first configuration of a cluster, serves the invitation by which other
// hosts fetch theirs, and starts the daemon.
package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Answers are the facts about a new cluster that only people know, as they wrote them.
type Answers struct {
	Cluster   string
	Node      string   // the name of this node
	Address   string   // the address of this node, with or without a port
	Peers     []string // the addresses of the other nodes; this one may be among them
	VIPs      []string // each one as [GROUP=]ADDRESS[/LENGTH]
	Interface string   // the device for the VIPs; if it is empty, the device that is in their network
	Witness   string   // the line of a witness that serves many clusters; empty if there is none
}

// DefaultGroup is the group of the addresses that were given without a group's name.
const DefaultGroup = "web"

// flags has the flag of the command line for each key of the file.
var flagsByConfigKey = []struct{ key, flag string }{
	{"vips", "--vip"}, {"peers", "--peers"}, {"address", "--address"}, {"node", "--node"}, {"cluster", "--cluster"}, {"witness", "--witness"},
}

// First makes the files of a cluster's first node from the answers. The configuration is to be written to path, and the key
// beside it. links are the devices of this host. First checks the configuration as any other, but writes nothing.
func FirstNodeFiles(a Answers, path string, links []config.Link) (Files, error) {
	peers := []string{values.WithDefaultPort(a.Address)}
	for _, p := range splitPeers(a.Peers) {
		if !slices.Contains(peers, p) && !slices.Equal(a.Peers, []string{NoneAnswer}) {
			peers = append(peers, p)
		}
	}
	slices.SortFunc(peers, compareAddrPorts)
	type group struct {
		Addresses []string `yaml:"addresses,flow"`
		Interface string   `yaml:"interface,omitempty"`
	}
	groups := map[string]*group{}
	for _, v := range a.VIPs {
		name, address, named := strings.Cut(v, "=")
		if !named {
			name, address = DefaultGroup, v
		}
		if groups[name] == nil {
			groups[name] = &group{Interface: a.Interface}
		}
		groups[name].Addresses = append(groups[name].Addresses, withPrefixLength(address, links))
	}
	file := map[string]any{
		"cluster": a.Cluster, "node": a.Node, "address": values.WithDefaultPort(a.Address), "peers": peers,
		"key_file": filepath.Join(filepath.Dir(path), "cluster.key"), "vips": groups,
	}
	if a.Witness != "" {
		file["witness"] = a.Witness
	}
	text, err := yaml.Marshal(file)
	if err != nil {
		return Files{}, fmt.Errorf("write the configuration: %w", err)
	}
	cfg, err := config.Parse(path, text)
	if err == nil {
		err = config.CheckHost(cfg, links)
	}
	if err != nil {
		return Files{}, toFlagErrors(err)
	}
	return Files{Config: cfg, Key: peerlink.GenerateKey()}, nil
}

// byFlag changes errors so that they name flags. The places in the file would help nobody, since the user has not seen the file.
func toFlagErrors(err error) error {
	all, ok := errors.AsType[config.Errors](err)
	if !ok {
		return err
	}
	var out []error
	for _, e := range all {
		name := e.Path
		for _, f := range flagsByConfigKey {
			if strings.HasPrefix(e.Path, f.key) {
				name = f.flag
			}
		}
		if strings.HasSuffix(e.Path, ".interface") {
			name = "--interface"
		}
		text := e.Text + humanize.Prefixed(", got ", e.Value) + humanize.Prefixed("; ", strings.ReplaceAll(e.Hint, "write interface:", "write --interface"))
		out = append(out, &flagError{name, text})
	}
	return errors.Join(out...)
}

// A flagError says what is wrong with the value of a flag.
type flagError struct{ flag, text string }

func (e *flagError) Error() string { return e.flag + ": " + e.text }

// nodes returns the addresses that the user wrote for other nodes, each with a port. There may be several in one text.
func splitPeers(peers []string) (out []string) {
	for _, p := range peers {
		for one := range strings.FieldsFuncSeq(p, func(r rune) bool { return r <= ' ' || r == ';' || r == ',' }) {
			out = append(out, values.WithDefaultPort(one))
		}
	}
	return out
}

// withLength adds the prefix length to an address without one. The length is that of the host's network that contains the
// address.
func withPrefixLength(s string, links []config.Link) string {
	a, err := netip.ParseAddr(s)
	names := config.InterfacesFor(a, links)
	if err != nil || len(names) == 0 {
		return s
	}
	bits := 0
	for _, l := range links {
		for _, la := range l.Addresses {
			if l.Name == names[0] && la.Prefix.Contains(a) {
				bits = max(bits, la.Prefix.Bits())
			}
		}
	}
	return netip.PrefixFrom(a, bits).String()
}

// byAddress compares two nodes by their addresses as numbers, so that 10.0.0.9 comes before 10.0.0.10.
func compareAddrPorts(a, b string) int {
	x, _ := netip.ParseAddrPort(a)
	y, _ := netip.ParseAddrPort(b)
	return cmp.Or(x.Compare(y), cmp.Compare(a, b))
}

// An Own is one of this host's addresses, by which other hosts could reach it.
type LocalAddr struct {
	Address   netip.Addr
	Interface string
}

// OwnAddresses returns this host's addresses. Those that the other nodes probably use come first: addresses on the device of
// the default route, then IPv4 before IPv6, then private before public ones.
func LocalAddrs(links []config.Link) ([]LocalAddr, error) {
	routes, err := rtnetlink.Dump("this host's routes", func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}
	defaultIndex := -1 // the device of the default route
	for _, r := range routes {
		if r.Dst == nil || r.Dst.IP.IsUnspecified() {
			defaultIndex = r.LinkIndex
			break
		}
	}
	defaultInterface := ""
	if l, err := netlink.LinkByIndex(defaultIndex); err == nil {
		defaultInterface = l.Attrs().Name
	}
	return rankLocalAddrs(links, defaultInterface), nil
}

func rankLocalAddrs(links []config.Link, defaultInterface string) []LocalAddr {
	var all []LocalAddr
	for _, l := range links {
		for _, a := range l.Addresses {
			if ip := a.Prefix.Addr(); !l.Loopback && ip.IsGlobalUnicast() {
				all = append(all, LocalAddr{ip, l.Name})
			}
		}
	}
	rank := func(o LocalAddr) (n int) {
		for i, good := range []bool{o.Address.IsPrivate(), o.Address.Is4(), o.Interface == defaultInterface} {
			if !good {
				n += 1 << i
			}
		}
		return n
	}
	slices.SortStableFunc(all, func(a, b LocalAddr) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// Towards returns the address from which this host's kernel sends to another host. It is not valid if there is no route to it.
func RouteSource(dst netip.Addr) netip.Addr {
	routes, err := netlink.RouteGet(dst.AsSlice())
	if err != nil || len(routes) == 0 {
		return netip.Addr{}
	}
	from, _ := netip.AddrFromSlice(routes[0].Src)
	return from.Unmap()
}

// Likeliest guesses the address by which the other nodes reach this host. If one of the peers is an address of this host, it
// is that one. Else it is the address from which this host sends to a peer, which towards returns. If there is none either,
// it is the host's first address. It is empty if the host has no address.
func GuessNodeAddress(local []LocalAddr, peers []string, routeSource func(netip.Addr) netip.Addr) string {
	isLocal := func(a netip.Addr) bool {
		return slices.ContainsFunc(local, func(o LocalAddr) bool { return o.Address == a })
	}
	var others []netip.Addr
	for _, p := range splitPeers(peers) {
		addr, err := netip.ParseAddrPort(p)
		if err != nil {
			continue // the checks will say later what is wrong with it
		}
		if isLocal(addr.Addr()) {
			return p
		}
		others = append(others, addr.Addr())
	}
	for _, o := range others {
		if from := routeSource(o); isLocal(from) {
			return from.String()
		}
	}
	if len(local) == 0 {
		return ""
	}
	return local[0].Address.String()
}
