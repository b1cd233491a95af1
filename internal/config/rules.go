package config

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A ruleHint holds the hint shown when a cluster configuration violates a rule that involves
// several keys. Every node enforces these rules (see fsm.ProblemCode). The hints for single values
// are in the key table.
type ruleHint struct {
	// dependsOn lists, separated by spaces, the other keys that the rule reads in the same or an
	// enclosing section. If one of them is invalid, the violation is not reported.
	dependsOn string
	hint      string
}

var ruleHints = map[fsm.ProblemCode]ruleHint{
	fsm.ProblemCheckWithoutType: {strings.Join(checkKeys.requireAny, " "),
		"add one of " + humanize.Join(checkKeys.requireAny)},
	fsm.ProblemCheckMultipleTypes: {"",
		"define a separate health check for each; a group can list several, and all must pass"},
	fsm.ProblemInsecureWithoutTLS: {"url", "remove the key"},
	fsm.ProblemCAWithoutTLS:       {"url", "use https:// in the URL, or remove the key"},
	fsm.ProblemInsecureWithCA:     {"", "remove one of them"},
	fsm.ProblemNoAddresses:        {"", "add an address such as 10.0.0.200/24, or remove the group"},
	fsm.ProblemVMACWithoutVRRP:    {"vrrp", "add vrrp: {id: …}, or remove vmac"},
	fsm.ProblemVRRPv2WithIPv6: {"",
		"use 3, use both to send version 2 for IPv4 as well, or create one group per address family"},
	fsm.ProblemVRRPv3WithPassword: {"version", "remove the key, or set version to 2 or both"},
	fsm.ProblemVRRPInterval:       {"version", "use 1s, or omit the key"},
	fsm.ProblemTTLRange:           {"max_ttl", "set both to 255 to accept only routers on the same link"},
	fsm.ProblemNoPeerForFamily:    {"", "add a peer in that address family, or create one group per address family"},
	fsm.ProblemNoAdvertisedAddress: {"addresses",
		"remove the key from one of them, or move them to a separate group without vrrp that is together with this one"},
	fsm.ProblemIPv4Only: {"address", "remove the key"},
	fsm.ProblemDuplicateRoute: {"to via interface source table metric onlink",
		"remove one of them, or give them different metrics"},
	fsm.ProblemNextHopIsVIP: {"", "use the router's address"},
	fsm.ProblemNoNextHop: {"interface",
		"add via: with the next hop, or interface: for a directly connected network"},
	fsm.ProblemOnLinkWithoutNextHop:   {"via", "set via, or remove the key"},
	fsm.ProblemOnLinkWithoutInterface: {"interface", "set interface in the route"},
	fsm.ProblemRuleFamilyMismatch:     {"from", "use the same address family for both"},
	fsm.ProblemRouteFamilyMismatch:    {"to", "use an address in the same family, or a separate route"},
	fsm.ProblemRuleWithoutSelector: {"from to interface mark", "add from: with a VIP of the group, or one of to:, " +
		"interface: and mark:"},
	fsm.ProblemBGPPrefixLength:  {"announce", "change the prefix length, or remove announce: bgp"},
	fsm.ProblemBGPWithVRRP:      {"announce", "remove one of them"},
	fsm.ProblemInvalidLabel:     {"", "use a label such as eth0:web"},
	fsm.ProblemTooLong:          {"", "use a shorter value"},
	fsm.ProblemApartFromSelf:    {"", "list only other groups"},
	fsm.ProblemTogetherWithSelf: {"", "list only other groups"},
	fsm.ProblemApartAndTogether: {"", "remove one of the two constraints"},
	fsm.ProblemPolicyMismatch:   {"", "use the same value in both groups"},
	fsm.ProblemDuplicate:        {"", "remove one of them"},

	fsm.ProblemVMACWithAdvertInterface: {"vrrp", "remove one of them"},
}

// checkDocumentRules reports the violations that fsm.Document.AllProblems finds, with file
// positions and hints. It skips those that follow from an error that was already reported.
func (c *checker) checkDocumentRules() {
	for p := range c.cfg.Document.AllProblems() {
		if c.IsDone() {
			return
		}
		rule := ruleHints[p.Code]
		if c.election == ElectVRRP && p.Code == fsm.ProblemPolicyMismatch {
			// With `election: vrrp`, groups that must be together need not agree on placement and
			// preempt. In that mode each group holds its own election, and addresses are only
			// compared per link.
			continue
		}
		v, parent := c.lookup(p.Path)
		if parent.state == stateInvalid || v.hasError() || c.hasInvalidKey(p.Path, rule.dependsOn) {
			continue
		}
		if p.First != "" {
			first, _ := c.lookup(p.First)
			p.Text += ", " + describeFirstUse(first)
		}
		switch {
		case !v.isAbsent():
			c.reject(v, p.Text, cmp.Or(rule.hint, c.referenceHint(v)))
		case p.Code == fsm.ProblemNoNextHop:
			c.AddMissing(parent.pos, v.path, rule.hint)
		default:
			c.Add(parent.pos, v.path, p.Text, p.Value, rule.hint)
		}
	}
}

// lookup returns the value at path, and the section that contains it or would contain it.
func (c *checker) lookup(path string) (v, parent *value) {
	parent = c.enclosingSection(path)
	key := path[strings.LastIndexByte(path, '.')+1:]
	switch v, ok := c.byPath[path]; {
	case ok:
		return v, parent
	case parent.shorthandFor != nil && parent.shorthandFor.keys[0].name == key:
		// The section is written as a plain value, which is shorthand for its first key.
		return parent, parent
	}
	return parent.child(key), parent
}

// enclosingSection returns the innermost section in the file that contains path.
func (c *checker) enclosingSection(path string) *value {
	for i := strings.LastIndexByte(path, '.'); i > 0; i = strings.LastIndexByte(path, '.') {
		path = path[:i]
		if v, ok := c.byPath[path]; ok {
			return v
		}
	}
	return c.root
}

// hasInvalidKey reports whether any of the space-separated keys has an error in one of the sections
// that enclose path.
func (c *checker) hasInvalidKey(path, keys string) bool {
	for parent := c.enclosingSection(path); ; parent = c.enclosingSection(parent.path) {
		for key := range strings.FieldsSeq(keys) {
			if v := parent.child(key); v.hasError() {
				return true
			}
		}
		if parent == c.root {
			return false
		}
	}
}

// hasError reports whether v or any of its descendants is invalid.
func (v *value) hasError() bool {
	for _, in := range v.keys {
		if in.hasError() {
			return true
		}
	}
	return v.state == stateInvalid || slices.ContainsFunc(v.items, (*value).hasError)
}

// referenceHint returns the hint for a reference to an undefined group or health check, or for a
// route source that is not a VIP of the group.
func (c *checker) referenceHint(v *value) string {
	if c.IsFull() {
		return "" // the error is only counted
	}
	switch v.key.kind {
	case kindGroup:
		return c.undefinedNameHint(v.text, c.root.child("vips"), "define it under vips, or correct the name")
	case kindCheck:
		return c.undefinedNameHint(v.text, c.root.child("checks"), "define it under checks: at the top level of the file")
	case kindAddress:
		var own []string
		route := c.enclosingSection(v.path)
		to, _ := route.child("to").parsed.(netip.Prefix)
		for _, item := range c.enclosingSection(route.path).child("addresses").items {
			if p, ok := item.child("address").parsed.(netip.Prefix); ok && p.Addr().Is4() == to.Addr().Is4() {
				own = append(own, p.Addr().String())
			}
			if len(own) == 5 {
				break
			}
		}
		return "use " + strings.Join(own, " or ") + ", or omit the key"
	}
	return ""
}

// maxNameComparisons limits how many names are compared to find suggestions for one file.
const maxNameComparisons = 20_000

// undefinedNameHint suggests the defined name that is closest to name. If none is close, it returns
// hint followed by up to ten defined names.
func (c *checker) undefinedNameHint(name string, definitions *value, hint string) string {
	known := slicesx.Map(definitions.items, func(v *value) string { return v.name })
	if c.nameComparisons < maxNameComparisons {
		c.nameComparisons += len(known)
		if near, ok := values.Nearest(name, known); ok {
			return "did you mean " + near + "?"
		}
	}
	if len(known) > 0 {
		hint += "; defined names: " + humanize.Join(known[:min(len(known), 10)])
	}
	return hint
}
