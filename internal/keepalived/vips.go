package keepalived

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/keepalived/grammar"
)

// A vip is one line of virtual_ipaddress.
type vip struct {
	netip.Prefix
	spec fsm.AddressSpec // its Interface is the device that the line names
	s    *statement
	// found is true if the device has different names on the nodes, so that each node has to find its own.
	found bool
}

// onLink returns the address as a host tells it from others: a link-local one on another device is another address.
func (v vip) onLink() netip.Addr {
	if fsm.OneLink(v.Addr()) {
		return v.Addr().WithZone(v.spec.Interface)
	}
	return v.Addr()
}

// scopes has the words for the scopes of addresses, and the numbers that the kernel and rt_scopes(5)
// use for them. The value 0 is the global scope.
var scopes = map[string]fsm.Scope{"global": 0, "0": 0, "universe": 0, "site": fsm.ScopeSite, "200": fsm.ScopeSite,
	"link": fsm.ScopeLink, "253": fsm.ScopeLink, "host": fsm.ScopeHost, "254": fsm.ScopeHost}

func (in *instance) readVIPs(s *statement) []vip {
	var out []vip
	for _, e := range s.block {
		v := vip{s: e}
		why := in.readVIP(&v)
		if why == "" {
			why = in.vipOptions(&v)
		}
		if why != "" {
			in.say(e, Lost, why)
			continue
		}
		out = append(out, v)
	}
	return out
}

const secondAddress = "keepalived reads one address from a line, and ignores this; write it on its own"

// readVIP reads the address at the beginning of a line. It returns why no host can have it.
func (n *node) readVIP(v *vip) (why string) {
	text, length, has := strings.Cut(v.s.keyword(), "/")
	a, err := netip.ParseAddr(text)
	if err != nil || a.Zone() != "" {
		return "not an address" + values.Fault(text) + "; keepalived ignores the line too"
	}
	bits, rest := leading(length)
	if rest = strings.Trim(rest, ",;"); rest != "" {
		n.add(v.s.at, Lost, rest, secondAddress)
	}
	if !has || bits < 0 || bits > a.BitLen() {
		bits = a.BitLen()
		n.say(v.s, Trap, "no length of a prefix, so keepalived takes /%d, and it is written so; that of the network, such as /24 or /64, is usual here", bits)
	}
	v.Prefix = netip.PrefixFrom(a, bits)
	_, why, _ = values.VIP(v.Prefix.String())
	return why
}

// leftOut ends the reasons why keepalived does not serve an address that has been written here.
const leftOut = "keepalived leaves the whole address out; here it is held"

// vipOptions reads the options after an address. It returns why the address cannot be used with one of them.
func (in *instance) vipOptions(v *vip) (why string) {
	for line := v.s.words[1:]; len(line) > 0; {
		name, arg := line.next(), ""
		o, known := grammar.VIP[name]
		if o.Follow {
			arg = line.next()
		}
		_, err := netip.ParseAddr(arg)
		broadcast := name != "brd" && name != "broadcast" || err == nil || arg == "+" || arg == "-"
		if o.Follow && arg == "" || !broadcast || name == "label" && len(arg) > values.LongestDevice {
			in.add(v.s.at, Trap, strings.TrimSpace(name+" "+arg), "not what may stand here, so "+leftOut)
		}
		scope, ok := scopes[arg]
		switch {
		case !known:
			in.add(v.s.at, Lost, name, secondAddress)
		case o.Class != "":
			in.add(v.s.at, o.Class, strings.TrimSpace(name+" "+arg), o.Text)
		case name == "noprefixroute":
			v.spec.NoPrefixRoute = true
		case arg == "":
		case name == "dev":
			if why := reason(values.Device(arg)); why != "" {
				return why
			}
			// The instance's own device stays unnamed, because its name may differ between nodes.
			if arg != in.iface && !in.isVMACDevice(arg) {
				v.spec.Interface = arg
			}
		case v.Addr().Is6(): // the kernel keeps no label of an IPv6 address, and its number says the scope
		case name == "label":
			v.spec.Label = arg
		case name == "scope" && ok:
			v.spec.Scope = scope
		case name == "scope":
			in.add(v.s.at, Lost, "scope "+arg, "not a scope that every host knows; choose: global, site, link or host")
		}
	}
	return ""
}

// place adds an address to a group, with its options.
func (t *translation) place(g *group, v vip) {
	g.Addresses = append(g.Addresses, v.Prefix)
	t.owner[v.onLink()] = g.Name
	s := v.spec
	if s.Interface == g.Interface {
		s.Interface = ""
	}
	if device := cmp.Or(s.Interface, g.Interface); s.Label != "" {
		why := reason(values.Label(s.Label, device))
		if device == "" {
			why = "the device is found by the address, and a label begins with its name; choose: interface, and the label with it"
		}
		if why != "" {
			t.add(v.s.at, Lost, "label "+s.Label, why)
			s.Label = ""
		}
	}
	if s != (fsm.AddressSpec{}) {
		g.Specs[v.Addr()] = s
	}
}

// dedupe returns the values without repeated ones.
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
