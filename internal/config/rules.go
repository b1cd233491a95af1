package config

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An advice says what to write if a file breaks a rule between keys. All nodes check documents by these rules (fsm.Problem). The
// table of keys has the advice for single values.
type advice struct {
	said string // a part of the rule's own message
	// of has other keys that the rule looks at, beside the value or above it. If one of them has an error of its own, the rule
	// reports nothing.
	of string
	do string
}

var advices = []advice{
	{"tests nothing", strings.Join(checkKeys.some, " "), "write one of " + humanize.All(checkKeys.some)},
	{"a check tests one thing", "", "make a check of each; a group may name several, and all must pass"},
	{"the URL is http: there is no", "url", "remove the key"},
	{"is for https, and the URL is http", "url", "write https:// in the URL, or remove the key"},
	{"contradicts ca", "", "keep one of the two"},
	{"must name at least one address", "", "write [10.0.0.200/24], or remove the group"},
	{"a virtual MAC address is made", "vrrp", "write vrrp: {id: …}, or leave vmac out"},
	{"version 2 knows no IPv6", "", "write 3, or both for version 2 beside it in IPv4, or make a group for each family"},
	{"version 3 has no authentication", "version", "leave the key out, or write version: 2 or both"},
	{"in whole", "version", "write 1s, or leave the key out"},
	{"must be at most max_ttl", "max_ttl", "write both 255 for routers on the same link only"},
	{"nobody would hear its adverts", "", "add the address of a peer in that family, or make a group for each family"},
	{"would leave adverts without an address", "addresses",
		"remove the key from one of them, or put these into a group of their own without vrrp, together with this one"},
	{"is for IPv4", "address", "remove the key"},
	{"the same network in the same table", "to via interface source table metric onlink", "keep one of the two, or give one another metric"},
	{"is an address of the group itself", "", "write the router's address"},
	{"required", "interface", "write via: with the next hop, or interface: for a network on the link itself"},
	{"is about the next hop", "via", "remove the key, or write via:"},
	{"needs interface", "interface", "write interface: beside it"},
	{"nothing matches both", "from", "write both of one family"},
	{"is of another family", "to", "write an address of the same family, or another route"},
	{"selects nothing", "from to interface mark", "write from: with an address of the group, or to:, interface: or mark:"},
	{"must be a single address", "announce", "write it so, or leave out announce: bgp"},
	{"VRRP is for routers on one LAN", "announce", "remove one of the two"},
	{"must be DEVICE or DEVICE:TEXT", "", "write one such as eth0:web"},
	{"must have at most", "", "write a shorter one"},
	{"a group cannot be apart", "", "write the names of other groups"},
	{"a group is together", "", "write the names of other groups"},
	{"is to be together", "", "remove one of the two"},
	{"move as one", "", "write the same in both"},
	{"written twice", "", "keep one of the two"},
}

// problems reports where the document breaks the rules that all nodes have.
func (c *checker) problems() {
	for _, p := range c.cfg.Document.Problems() {
		a, _ := slicesx.Find(advices, func(a advice) bool { return strings.Contains(p.Text, a.said) })
		if c.election == ElectVRRP && a.said == "move as one" {
			continue // there each group elects alone, and nobody compares addresses without their links
		}
		v, in := c.find(p.Path)
		if in.have == broken || v.wrong() || c.unclear(p.Path, a.of) {
			continue
		}
		if p.First != "" {
			first, _ := c.find(p.First)
			p.Text += ", " + seeAlso(first)
		}
		if v.absent() {
			c.Add(in.pos, v.path, p.Text, p.Value, a.do)
		} else {
			c.bad(v, p.Text, cmp.Or(a.do, c.instead(v)))
		}
	}
}

// find returns the value at a path, and the section that it is in or would be in.
func (c *checker) find(path string) (v, in *value) {
	in = c.around(path)
	key := path[strings.LastIndexByte(path, '.')+1:]
	switch v, ok := c.where[path]; {
	case ok:
		return v, in
	case in.instead != nil && in.instead.keys[0].name == key: // it is written without the section's keys
		return in, in
	}
	return in.at(key), in
}

// around returns the innermost section in the file that contains a path.
func (c *checker) around(path string) *value {
	for i := strings.LastIndexByte(path, '.'); i > 0; i = strings.LastIndexByte(path, '.') {
		path = path[:i]
		if v, ok := c.where[path]; ok {
			return v
		}
	}
	return c.top
}

// unclear reports whether one of these keys has an error, beside a path or above it.
func (c *checker) unclear(path, keys string) bool {
	for in := c.around(path); ; in = c.around(in.path) {
		for key := range strings.FieldsSeq(keys) {
			if v := in.at(key); v.wrong() {
				return true
			}
		}
		if in == c.top {
			return false
		}
	}
}

// wrong reports whether there is an error in the value or below it.
func (v *value) wrong() bool {
	for _, in := range v.keys {
		if in.wrong() {
			return true
		}
	}
	return v.have == broken || slices.ContainsFunc(v.items, (*value).wrong)
}

// instead returns what to write for a name that nothing has, or for an address that the group does not have.
func (c *checker) instead(v *value) string {
	switch v.key.kind {
	case kindGroup:
		return defined(v.text, c.top.at("vips"), "write it under vips, or correct the name")
	case kindCheck:
		return defined(v.text, c.top.at("checks"), "write it under checks: at the top level of the file")
	case kindAddress:
		var own []string
		route := c.around(v.path)
		to, _ := route.at("to").read.(netip.Prefix)
		for _, item := range c.around(route.path).at("addresses").items {
			if p, ok := item.at("address").read.(netip.Prefix); ok && p.Addr().Is4() == to.Addr().Is4() {
				own = append(own, p.Addr().String())
			}
		}
		return "write " + strings.Join(own[:min(len(own), 5)], " or ") + ", or leave the key out"
	}
	return ""
}

// defined says where to define a name, or which defined name was probably meant.
func defined(name string, in *value, do string) string {
	known := slicesx.Map(in.items, func(v *value) string { return v.name })
	if near, ok := values.Nearest(name, known); ok {
		return "did you mean " + near + "?"
	}
	if len(known) > 0 {
		do += "; there are " + humanize.All(known[:min(len(known), 10)])
	}
	return do
}
