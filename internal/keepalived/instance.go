package keepalived

import (
	"cmp"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/vrrpcompat"
)

// An instance is a vrrp_instance of one node, with keepalived's defaults.
type instance struct {
	fsm.VRRP // how this router speaks VRRP; an ID or a peer's TTL of 0 means that the file has none
	*node
	name  string
	s     *statement
	lines map[string]*statement // the statement that counts, for each keyword that has a value

	iface          string
	preempt        fsm.Preempt
	source         netip.Addr
	plainSum       bool // whether the checksum of version 3 leaves out the pseudo-header
	vips, excluded []vip
	routes         []written[fsm.Route]
	rules          []written[fsm.Rule]
	announce       fsm.Announce
	tracks         []use
	hooks          []notify

	// indexTracks derives these from tracks.
	tracked  map[trackerKey]bool
	weighted bool // whether an entry has a weight other than 0

	group *group // the group that was made from the instance, if any
}

// has reports whether the instance has a keyword that takes a value.
func (in *instance) has(keyword string) bool { return in.lines[keyword] != nil }

// master reports whether the instance has state MASTER.
func (in *instance) master() bool { return in.lines["state"].arg(0) == "MASTER" }

// v6 reports whether the instance speaks VRRP for IPv6. Its first address decides that.
func (in *instance) v6() bool {
	if len(in.vips) > 0 {
		return in.vips[0].Addr().Is6()
	}
	if len(in.excluded) > 0 {
		return in.excluded[0].Addr().Is6()
	}
	if len(in.Unicast) > 0 {
		return in.Unicast[0].Addr.Is6()
	}
	return in.has("native_ipv6")
}

// isVMACDevice reports whether name is the macvlan device that keepalived creates for use_vmac.
func (in *instance) isVMACDevice(name string) bool {
	defaultName := "vrrp." + in.lines["virtual_router_id"].arg(0)
	return in.has("use_vmac") && name == cmp.Or(in.lines["use_vmac"].arg(0), defaultName)
}

const notRun = "keepalived does not run this instance"

func (n *node) readInstance(s *statement) {
	name := s.arg(0)
	switch {
	case name == "":
		n.refuse(s, "vrrp_instance without a name", "write one after it")
		return
	case n.instanceByName[name] != nil:
		n.say(s, Lost, "a second instance of this name is not in the file; keepalived ignores it too")
		return
	case len(s.words) > 2:
		n.say(s, Trap, "a name of more than one word: "+notRun+"; here it is run as "+name)
	}
	in := &instance{node: n, name: name, s: s, lines: map[string]*statement{}, plainSum: n.global.plain, announce: n.global.announce}
	in.Version, in.Priority = uint8(n.global.version), 100
	all := n.look(grammar.Instance, "in vrrp_instance "+name, s.block)
	for _, st := range all {
		if st.keyword() != "state" || !in.master() { // nothing after state MASTER changes that
			in.lines[st.keyword()] = st
		}
	}
	device := in.lines["interface"]
	in.iface = cmp.Or(device.arg(0), n.global.iface)
	if why := reason(values.Device(in.iface)); device != nil && why != "" {
		in.say(device, Lost, why)
		in.iface = ""
	}
	for _, st := range all {
		if last := in.lines[st.keyword()]; !st.braces && last != st {
			n.say(st, Trap, "without effect: keepalived takes line %d", last.at.Line)
			continue
		}
		in.read(st)
	}
	in.finish()
	n.instances = append(n.instances, in)
	n.instanceByName[name] = in
}

// read reads a statement as far as it does not depend on others. finish does the rest.
func (in *instance) read(s *statement) {
	switch s.keyword() {
	case "virtual_ipaddress":
		in.vips = append(in.vips, in.readVIPs(s)...)
	case "virtual_ipaddress_excluded":
		in.excluded = append(in.excluded, in.readVIPs(s)...)
	case "virtual_routes":
		in.routes = append(in.routes, readLines(in.node, s, readRoute)...)
	case "virtual_rules":
		in.rules = append(in.rules, readLines(in.node, s, readRule)...)
	case "unicast_peer":
		in.readPeers(s)
	case "authentication":
		in.readAuth(s)
	case "track_interface", "track_script", "track_file", "track_process":
		in.tracks = append(in.tracks, in.readUses(s)...)
	case "notify", "notify_master", "notify_backup", "notify_fault":
		in.hooks = append(in.hooks, in.readNotify(s)...)
		in.lines["notify"] = cmp.Or(in.lines["notify"], s)
	case "garp_master_repeat":
		in.announce.Repeat = in.repeat(s)
	case "garp_master_refresh":
		in.announce.Refresh = in.refresh(s)
	case "virtual_router_id":
		in.ID = uint8(in.integer(s, 1, 255, 0))
	case "priority":
		in.Priority = uint8(in.integer(s, 1, 255, 100))
	case "version":
		in.Version = uint8(in.integer(s, 2, 3, in.global.version))
	case "mcast_src_ip", "unicast_src_ip":
		in.source = cmp.Or(in.address(s, s.arg(0)), in.source)
	case "v3_checksum_as_v2":
		in.plainSum = in.boolean(s) || in.plainSum
	case "strict_mode":
		in.strict(s)
	case "use_vmac":
		if len(s.words) > 1 {
			in.say(s, Changed, "vmac: true; the devices have names of their own (qv4-51-…), and the hardware address is always that of the virtual router id")
		}
	}
}

func (in *instance) readPeers(s *statement) {
	for _, e := range s.block {
		p := fsm.Peer{Addr: in.address(e, e.keyword())}
		for line := e.words[1:]; len(line) > 0; {
			switch w := line.next(); {
			case w == "min_ttl":
				p.MinTTL = cmp.Or(in.readTTL(e, w, line.next()), p.MinTTL)
			case w == "max_ttl":
				p.MaxTTL = cmp.Or(in.readTTL(e, w, line.next()), p.MaxTTL)
			case strings.ContainsAny(w, ".:"):
				in.add(e.at, Lost, w, secondAddress)
			default:
				in.add(e.at, Trap, w, "not an option of a unicast peer, so it is ignored; the options are min_ttl and max_ttl")
			}
		}
		if p.Addr.IsValid() {
			in.Unicast = append(in.Unicast, p)
		}
	}
	if len(s.block) == 0 {
		in.say(s, Trap, "an empty list: keepalived speaks multicast then")
	}
}

// readTTL parses the value of a peer's min_ttl or max_ttl option. It returns 0, which means no
// limit, if the value is invalid.
func (in *instance) readTTL(peer *statement, option, value string) uint8 {
	subject := strings.TrimSpace(option + " " + value)
	ttl, err := strconv.ParseUint(value, 10, 8)
	switch {
	case err != nil:
		in.add(peer.at, Trap, subject, "must be a number from 0 to 255, so the option is left out")
		return 0
	case ttl == 0 && option == "max_ttl":
		in.add(peer.at, Trap, subject, "keepalived discards every advert from this peer; max_ttl: 1, the lowest possible limit, is written")
		return 1
	}
	return uint8(ttl)
}

func (in *instance) readAuth(s *statement) {
	for _, st := range in.look(grammar.Auth, "in authentication", s.block) {
		in.lines[st.keyword()] = st
		if len(st.words) > 2 {
			in.say(st, Trap, "more than one word: keepalived takes the first; write it in double quotes")
		}
	}
}

// finish applies keepalived's defaults. They depend on each other, so all statements must have been
// read before.
func (in *instance) finish() {
	if in.v6() {
		if in.Version == 2 {
			in.say(in.lines["version"], Changed, "vrrp.version: 3, since version 2 has no IPv6; keepalived speaks it all the same, so the routers outside need version 3 too")
		}
		in.Version = 3
	}
	if in.master() && !in.has("priority") {
		in.Priority = 255
		in.say(in.s, Trap, "state MASTER without priority: keepalived has 255, an address owner")
	}
	if in.Priority == 255 && !in.plain() {
		in.say(cmp.Or(in.lines["priority"], in.s), Decision, "255 is for a router that has the address as its own, which no node of a cluster has; "+
			"choose: priority 254 for this node, as it is written, or leave this address to that router")
	}
	interval := in.seconds(in.lines["advert_int"], 0.01, 255, 1)
	if in.Version == 2 {
		in.Interval = max(interval.Round(time.Second), time.Second)
	} else {
		in.Interval = min(interval.Round(vrrpcompat.Centi), vrrpcompat.MaxCentis.Duration())
	}
	in.finishPassword()
	in.finishPreempt()
	if in.iface == "" && !in.has("interface") && len(in.Unicast) == 0 {
		in.say(in.s, Trap, "no interface and no unicast_peer: "+notRun)
	}
	if in.source.IsValid() && len(in.Unicast) > 0 {
		in.say(cmp.Or(in.lines["unicast_src_ip"], in.lines["mcast_src_ip"]), Changed, "adverts are sent from the address of the device")
	}
}

func (in *instance) finishPassword() {
	s, kind := in.lines["auth_pass"], in.lines["auth_type"].arg(0)
	switch {
	case in.Version == 3 || in.global.strict:
		in.say(s, Trap, "keepalived uses no password with version 3 or vrrp_strict")
	case kind != "PASS":
		in.say(cmp.Or(s, in.lines["auth_type"]), Lost, "only auth_type PASS is spoken; choose: that in the outside routers, or none")
	default:
		in.Password = s.arg(0)
	}
	if most := fsm.MaxVRRPPassword; len(in.Password) > most {
		in.Password = strings.ToValidUTF8(in.Password[:most], "")
		in.say(s, Trap, "keepalived sends the first %d bytes and drops the rest without a word; these are written, but not a letter of which they have a part: "+
			"then choose a new auth_pass of letters and digits in every keepalived.conf before you import again", most)
	}
}

func (in *instance) finishPreempt() {
	no, delay := in.lines["nopreempt"], in.lines["preempt_delay"]
	in.preempt.Yes = no == nil || in.Priority == 255
	switch {
	case in.Priority == 255:
		in.say(no, Trap, "keepalived ignores it with priority 255")
	case in.master():
		in.say(no, Decision, "with state MASTER keepalived ignores it: this node takes the address back as soon as it returns; "+
			"choose: preempt: false, as it is written and as the file says, or true, as keepalived has behaved")
	}
	if d := in.seconds(delay, 0, 1000, 0); in.preempt.Yes {
		in.preempt.Delay = d
	}
	if in.master() {
		in.say(delay, Trap, "with state MASTER keepalived ignores it; here it counts")
	}
}

// reason returns what is wrong with a value, and what to do about it. It is empty if nothing is wrong.
func reason(text, do string) string {
	if text == "" {
		return ""
	}
	return text + "; " + do
}
