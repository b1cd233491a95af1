// Package setup implements `quorate init`, which turns a host into a node. It prompts for the
// settings of a new cluster, writes the first node's configuration and the cluster key, and starts
// the daemon. It also issues and serves the join token with which the other hosts fetch their
// configuration and the key, and it can undo the setup.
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

// Answers holds the settings for a new cluster as the user entered them, in flags or at prompts.
type Answers struct {
	Cluster   string
	Node      string   // the name of this node
	Address   string   // the address of this node, with or without a port
	Peers     []string // the addresses of the other nodes; may also include this node
	VIPs      []string // each in the form [GROUP=]ADDRESS[/LENGTH]
	Interface string   // the interface for the VIPs; if empty, the interface in their subnet
	Witness   string   // the token of a shared witness; empty if there is none
	Lease     string   // the lease of every node; empty for the default
	// SecondNetwork is the second network between the nodes; empty if there is none.
	SecondNetwork string

	isLeaseForVM bool // Lease comes from ProposeVMLease or from the prompt that follows, not from a flag
}

// DefaultGroup is the group for VIPs that are given without a group name.
const DefaultGroup = "web"

// flagsByConfigKey maps configuration keys to the command line flags that set them.
var flagsByConfigKey = []struct{ key, flag string }{
	{"vips", "--vip"},
	{"peers", "--peers"},
	{"address", "--address"},
	{"node", "--node"},
	{"cluster", "--cluster"},
	{"witness", "--witness"},
	{"lease", "--lease"},
	{"second_network", "--second-network"},
}

// FirstNodeFiles builds the configuration and a new cluster key for the first node of a cluster.
// path is where the configuration will be written, and the key goes into the same directory. The
// configuration gets the usual validation against links, this host's interfaces. Nothing is written
// to disk.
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
			name = DefaultGroup
			address = v
		}
		if groups[name] == nil {
			groups[name] = &group{Interface: a.Interface}
		}
		groups[name].Addresses = append(groups[name].Addresses, withPrefixLength(address, links))
	}
	file := map[string]any{
		"cluster":  a.Cluster,
		"node":     a.Node,
		"address":  values.WithDefaultPort(a.Address),
		"peers":    peers,
		"key_file": filepath.Join(filepath.Dir(path), "cluster.key"),
		"vips":     groups,
	}
	if a.Witness != "" {
		file["witness"] = a.Witness
	}
	if a.SecondNetwork != "" {
		file["second_network"] = a.SecondNetwork
	}
	if a.Lease != "" {
		file["lease"] = a.Lease
	}
	text, err := yaml.Marshal(file)
	if err != nil {
		return Files{}, fmt.Errorf("write the configuration: %w", err)
	}
	cfg, err := config.Parse(path, text)
	if err == nil {
		err = config.CheckBootstrap(cfg)
	}
	if err == nil {
		err = config.CheckHostForInit(*cfg, links)
	}
	if err != nil {
		return Files{}, toFlagErrors(err)
	}
	if a.isLeaseForVM {
		cfg.Renew = config.AdvisedRenew(cfg.Lease)
	}
	return Files{Config: cfg, Key: peerlink.GenerateKey()}, nil
}

// toFlagErrors rewrites configuration errors to refer to flags. File positions would not help,
// because the user has never seen the generated file.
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
		text := e.Text + humanize.Prefixed(", got ", e.Value) + humanize.Prefixed("; ", e.Hint)
		out = append(out, &flagError{name, text})
	}
	return errors.Join(out...)
}

// A flagError reports an invalid flag value.
type flagError struct{ flag, text string }

func (e *flagError) Error() string { return e.flag + ": " + e.text }

// splitPeers returns the node addresses in peers, adding the default port where it is missing. One
// element may contain several addresses, separated by whitespace, commas or semicolons.
func splitPeers(peers []string) (out []string) {
	for _, p := range peers {
		for one := range strings.FieldsFuncSeq(p, func(r rune) bool { return r <= ' ' || r == ';' || r == ',' }) {
			out = append(out, values.WithDefaultPort(one))
		}
	}
	return out
}

// withPrefixLength appends a prefix length to a bare address, taken from the host's subnet that
// contains the address. It returns s unchanged if s is not a bare address or there is no such
// subnet.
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

// compareAddrPorts orders node addresses numerically, so that 10.0.0.9 comes before 10.0.0.10.
func compareAddrPorts(a, b string) int {
	x, _ := netip.ParseAddrPort(a)
	y, _ := netip.ParseAddrPort(b)
	return cmp.Or(x.Compare(y), cmp.Compare(a, b))
}

// A LocalAddr is an address of this host at which other hosts may be able to reach it.
type LocalAddr struct {
	Address   netip.Addr
	Interface string
}

// LocalAddrs returns this host's addresses, ordered by how likely the other nodes are to use them.
// It prefers the interface of the default route, then IPv4 to IPv6, and then private to public
// addresses.
func LocalAddrs(links []config.Link) ([]LocalAddr, error) {
	defaultRoutes, err := rtnetlink.Dump("this host's routes", func() (found []netlink.Route, err error) {
		err = netlink.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, 0, func(r netlink.Route) (more bool) {
			if r.Dst == nil || r.Dst.IP.IsUnspecified() {
				found = append(found, r)
			}
			return len(found) == 0
		})
		return found, err
	})
	if err != nil {
		return nil, err
	}
	defaultInterface := ""
	if len(defaultRoutes) > 0 {
		if l, err := netlink.LinkByIndex(defaultRoutes[0].LinkIndex); err == nil {
			defaultInterface = l.Attrs().Name
		}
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

// RouteSource returns the source address that the kernel would use to reach dst, or the zero Addr
// if there is no route.
func RouteSource(dst netip.Addr) netip.Addr {
	routes, err := netlink.RouteGet(dst.AsSlice())
	if err != nil || len(routes) == 0 {
		return netip.Addr{}
	}
	from, _ := netip.AddrFromSlice(routes[0].Src)
	return from.Unmap()
}

// GuessNodeAddress guesses the address at which the other nodes reach this host. In order of
// preference, it returns:
//
//   - an entry of peers that is a local address
//   - the local address that routeSource returns for one of the peers
//   - the first local address
//
// It returns "" if the host has no address.
func GuessNodeAddress(local []LocalAddr, peers []string, routeSource func(netip.Addr) netip.Addr) string {
	isLocal := func(a netip.Addr) bool {
		return slices.ContainsFunc(local, func(o LocalAddr) bool { return o.Address == a })
	}
	var others []netip.Addr
	for _, p := range splitPeers(peers) {
		addr, err := netip.ParseAddrPort(p)
		if err != nil {
			continue // validation reports the invalid address later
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
