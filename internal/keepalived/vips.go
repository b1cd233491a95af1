package keepalived

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/keepalived/grammar"
)

// A vip is one entry of virtual_ipaddress or virtual_ipaddress_excluded.
type vip struct {
	netip.Prefix
	spec fsm.AddressSpec // spec.Interface comes from the entry's dev option
	stmt *statement
	// autoInterface is true if the interface name differs between nodes, so that each node must
	// select the interface itself.
	autoInterface bool
	// preferredLifetime is the argument of the preferred_lft option, if any.
	preferredLifetime string
	isDropped         bool // keepalived discards the entry because of an invalid option
}

// isPreferredIPv6 reports whether keepalived adds the VIP as a preferred IPv6 address.
// By default it deprecates only a /128.
func (v vip) isPreferredIPv6() bool {
	if v.preferredLifetime == "" {
		return v.Addr().Is6() && !v.IsSingleIP()
	}
	return v.Addr().Is6() && v.preferredLifetime != "0"
}

// zonedAddr returns the address that identifies the VIP on a host. An IPv6 link-local address gets
// its interface as the zone, because it is a distinct address on each interface.
func (v vip) zonedAddr() netip.Addr {
	if fsm.IsIPv6LinkLocal(v.Addr()) {
		return v.Addr().WithZone(v.spec.Interface)
	}
	return v.Addr()
}

// scopes maps the names of address scopes, and their numbers in the kernel and rt_scopes(5), to
// fsm.AddressScope. The zero value is the global scope.
var scopes = map[string]fsm.AddressScope{
	"global":   0,
	"0":        0,
	"universe": 0,
	"site":     fsm.ScopeSite,
	"200":      fsm.ScopeSite,
	"link":     fsm.ScopeLink,
	"253":      fsm.ScopeLink,
	"host":     fsm.ScopeHost,
	"254":      fsm.ScopeHost,
}

func (in *instance) readVIPs(s *statement) []vip {
	var out []vip
	for _, e := range s.block {
		v := vip{stmt: e}
		reason := in.readVIP(&v)
		if reason == "" {
			reason = in.readVIPOptions(&v)
		}
		if s.keyword() == "virtual_ipaddress" && v.IsValid() && !v.isDropped {
			in.advertised = append(in.advertised, v.Addr())
		}
		if reason != "" {
			in.report(e, Lost, reason)
			continue
		}
		out = append(out, v)
	}
	return out
}

const msgSecondAddress = "keepalived reads only one address per line and ignores this word; move it to its own line"

// readVIP parses the address at the start of the entry into v. If the address cannot be used as a
// VIP, it returns the reason.
func (n *node) readVIP(v *vip) (reason string) {
	text, length, has := strings.Cut(v.stmt.keyword(), "/")
	a, err := netip.ParseAddr(text)
	if err != nil || a.Zone() != "" {
		return "not an IP address" + values.IPv4ErrorDetail(text) + "; keepalived ignores the line too"
	}
	bits, rest := cutLeadingInt(length)
	if rest = strings.Trim(rest, ",;"); rest != "" {
		n.addFinding(v.stmt.pos, Lost, rest, msgSecondAddress)
	}
	if !has {
		bits = a.BitLen()
	} else if bits < 0 || bits > a.BitLen() {
		bits = a.BitLen()
		n.report(v.stmt, Trap, "invalid prefix length, so it is imported as /%d, as in keepalived", bits)
	}
	v.Prefix = netip.PrefixFrom(a, bits)
	_, reason, _ = values.ParseVIP(v.Prefix.String())
	return reason
}

// msgAddressDropped ends a finding about a VIP that keepalived discards but the output includes.
const msgAddressDropped = "keepalived drops the whole address; the import keeps it"

// readVIPOptions parses the options that follow the address. If an option makes the VIP unusable,
// it returns the reason.
func (in *instance) readVIPOptions(v *vip) (reason string) {
	for line := v.stmt.words[1:]; len(line) > 0; {
		name := line.next()
		arg := ""
		o, known := grammar.VIPOptions[name]
		if o.TakesArg {
			arg = line.next()
		}
		_, err := netip.ParseAddr(arg)
		isBroadcastArg := err == nil || arg == "+" || arg == "-"
		missingArg := o.TakesArg && arg == ""
		badBroadcast := (name == "brd" || name == "broadcast") && !isBroadcastArg
		labelTooLong := name == "label" && len(arg) > values.MaxInterfaceNameLen
		if missingArg || badBroadcast || labelTooLong {
			v.isDropped = true
			in.addFinding(v.stmt.pos, Trap, strings.TrimSpace(name+" "+arg),
				"invalid option value, so "+msgAddressDropped)
		}
		scope, ok := scopes[arg]
		switch {
		case !known:
			in.addFinding(v.stmt.pos, Lost, name, msgSecondAddress)
		case o.Class != "":
			in.addFinding(v.stmt.pos, o.Class, strings.TrimSpace(name+" "+arg), o.Text)
		case name == "noprefixroute":
			v.spec.NoPrefixRoute = true
		case arg == "":
		case name == "brd" || name == "broadcast":
			if isBroadcastArg {
				in.reportBroadcast(*v, name, arg)
			}
		case name == "preferred_lft" && v.Addr().Is4():
			in.addFinding(v.stmt.pos, Trap, name+" "+arg, "applies only to IPv6 addresses, so it is not imported")
		case name == "preferred_lft":
			v.preferredLifetime = arg
		case name == "dev":
			if reason := checkVIPInterface(arg); reason != "" {
				return reason
			}
			// Record the VIP's interface only if it differs from the vrrp_instance's own, whose
			// name may vary between nodes.
			if arg != in.iface {
				v.spec.Interface = arg
			}
		case name == "label" && v.Addr().Is6():
			in.addFinding(v.stmt.pos, Trap, name+" "+arg, "an IPv6 address has no label, so it is not imported")
		case v.Addr().Is6() && ok:
			// The scope of an IPv6 address follows from the address.
		case name == "label":
			v.spec.Label = arg
		case name == "scope" && ok:
			v.spec.Scope = scope
		case name == "scope":
			in.addFinding(v.stmt.pos, Lost, "scope "+arg, "not a standard scope; use global, site, link or host")
		}
	}
	return ""
}

// reportBroadcast reports the option brd. The kernel treats the last address of a subnet as a broadcast
// address in any case, so only another one is lost.
func (n *node) reportBroadcast(v vip, option, arg string) {
	if arg == "+" || arg == lastAddress(v.Prefix).String() {
		n.addFinding(v.stmt.pos, Changed, option+" "+arg, "quorate sets no broadcast address; the subnet's broadcasts "+
			"still arrive, but programs that list the addresses do not see one for the VIP")
		return
	}
	n.addFinding(v.stmt.pos, Lost, option+" "+arg, "quorate sets no broadcast address; only the last address of the "+
		"subnet is one")
}

// checkVIPInterface returns why an interface cannot carry imported VIPs, or "" if it can.
func checkVIPInterface(name string) (reason string) {
	reason = joinHint(values.CheckInterface(name))
	if name == "lo" {
		reason += ", or, if a routing daemon announced the VIP, a group with announce: bgp (see docs/bgp.md)"
	}
	return reason
}

// addVIP adds a VIP and its options to a group.
func (t *translation) addVIP(g *group, v vip) {
	g.Addresses = append(g.Addresses, v.Prefix)
	t.instanceByVIP[v.zonedAddr()] = g.origin.name
	s := v.spec
	if s.Interface == g.Interface {
		s.Interface = ""
	}
	if iface := cmp.Or(s.Interface, g.Interface); s.Label != "" {
		reason := joinHint(values.CheckLabel(s.Label, iface))
		if iface == "" {
			reason = "a label must start with the interface name, but the interface is selected by subnet; set " +
				"interface to keep the label"
		}
		if reason != "" {
			t.addFinding(v.stmt.pos, Lost, "label "+s.Label, reason)
			s.Label = ""
		}
	}
	if s != (fsm.AddressSpec{}) {
		g.Specs[v.Addr()] = s
	}
	if v.isPreferredIPv6() {
		t.reportDeprecatedIPv6(v)
	}
}

// reportDeprecatedIPv6 reports that a VIP is no longer a preferred address. The import does not set
// permanent itself: few setups need it, and a dead daemon then leaves the address on the host.
func (t *translation) reportDeprecatedIPv6(v vip) {
	remedy := "if you rely on that, set permanent: true on the address (see docs/addresses.md)"
	if t.isStandalone() {
		remedy = "if you rely on that, use --election raft and set permanent: true on the address"
	}
	t.addFinding(v.stmt.pos, Changed, "IPv6 VIP", "keepalived adds a permanent, preferred address, but quorate a "+
		"deprecated one with a short lifetime, so the host does not choose it as a source address, and dnsmasq does "+
		"not advertise its prefix for use; "+remedy)
}

// dedupe returns the values without duplicates, in order of first occurrence.
func dedupe[T comparable](all []T) []T {
	var out []T
	seen := map[T]bool{}
	for _, v := range all {
		if !seen[v] {
			seen[v] = true
			out = append(out, v)
		}
	}
	return out
}
