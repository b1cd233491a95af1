package keepalived

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/keepalived/grammar"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vrrpcompat"
)

// An instance is a vrrp_instance block of one node, with keepalived's defaults applied.
type instance struct {
	fsm.VRRP // the VRRP ID and each peer's TTL limits are 0 if the file does not set them
	*node
	name      string
	stmt      *statement
	byKeyword map[string]*statement // effective statement for each keyword

	iface          string
	preempt        fsm.Preempt
	source         netip.Addr
	plainChecksum  bool // the VRRPv3 checksum omits the pseudo-header
	strict         bool // strict_mode, or else vrrp_strict
	usesAH         bool // keepalived sends its adverts with auth_type AH
	isPasswordCut  bool // keepalived's password ends inside a multi-byte character
	vips, excluded []vip
	advertised     []netip.Addr // the entries of virtual_ipaddress that keepalived accepts
	routes         []sourced[fsm.Route]
	linkRoutes     []linkRoute
	rules          []sourced[fsm.Rule]
	announce       fsm.AnnounceConfig
	tracks         []trackRef
	hooks          []notifyCommand

	tracked map[trackerKey]bool // see indexTracks
	// The sums of the positive and of the negative weights in tracks, which addTracking computes.
	bonus, penalty int

	group *group // group created from the instance, if any
}

// hasKeyword reports whether the instance's block contains the keyword.
func (in *instance) hasKeyword(keyword string) bool { return in.byKeyword[keyword] != nil }

// isMaster reports whether the instance is configured with state MASTER.
func (in *instance) isMaster() bool { return in.byKeyword["state"].arg(0) == "MASTER" }

// startsAsMaster reports whether keepalived takes the VIPs at startup without waiting for adverts.
func (in *instance) startsAsMaster() bool {
	return in.Priority == 255 && in.byKeyword["state"].arg(0) != "BACKUP"
}

// isIPv6 reports whether the instance runs VRRP over IPv6, which is determined by its first
// address.
func (in *instance) isIPv6() bool {
	if len(in.vips) > 0 {
		return in.vips[0].Addr().Is6()
	}
	if len(in.excluded) > 0 {
		return in.excluded[0].Addr().Is6()
	}
	if len(in.Unicast) > 0 {
		return in.Unicast[0].Addr.Is6()
	}
	return in.hasKeyword("native_ipv6")
}

// addresses returns the instance's VIPs, including those that are not advertised.
func (in *instance) addresses() []netip.Addr {
	return slicesx.Map(slices.Concat(in.vips, in.excluded), vip.Addr)
}

// vmacNamePattern describes the name of the interface that quorate creates for vmac: true.
func (in *instance) vmacNamePattern() string {
	if in.isIPv6() {
		return fmt.Sprintf("qv6-%d-…", in.ID)
	}
	return fmt.Sprintf("qv4-%d-…", in.ID)
}

const msgNotRun = "keepalived does not run this instance"

func (n *node) readInstance(s *statement) {
	name := s.arg(0)
	switch {
	case name == "":
		n.reject(s, "vrrp_instance without a name", "add a name after the keyword")
		return
	case n.instanceByName[name] != nil:
		n.report(s, Lost, "duplicate instance name; omitted, as keepalived ignores it too")
		return
	case len(s.words) > 2:
		n.report(s, Trap, "the name has more than one word: "+msgNotRun+"; it is imported as "+name)
	}
	in := &instance{
		node:          n,
		name:          name,
		stmt:          s,
		byKeyword:     map[string]*statement{},
		plainChecksum: n.global.plainChecksum,
		strict:        n.global.strict,
		announce:      n.global.announce,
	}
	in.Version = uint8(n.global.version)
	in.Priority = 100
	all := n.filterStatements(grammar.Instance, "in vrrp_instance "+name, s.block)
	for _, st := range all {
		// A later state statement does not override MASTER.
		if st.keyword() != "state" || !in.isMaster() {
			in.byKeyword[settingOf(st)] = st
		}
	}
	ifaceStmt := in.byKeyword["interface"]
	in.iface = cmp.Or(ifaceStmt.arg(0), n.global.iface)
	if reason := checkVIPInterface(in.iface); ifaceStmt != nil && reason != "" {
		in.report(ifaceStmt, Lost, reason)
		in.iface = ""
	}
	for _, st := range all {
		if last := in.byKeyword[settingOf(st)]; !st.hasBlock && last != st {
			n.report(st, Trap, "has no effect: keepalived uses line %d instead", last.pos.Line)
			continue
		}
		in.readStatement(st)
	}
	in.applyDefaults()
	in.reportMissingPeers()
	n.instances = append(n.instances, in)
	n.instanceByName[name] = in
}

// settingOf returns the key of s in byKeyword. keepalived obeys the later of preempt and nopreempt, so the two
// share a key.
func settingOf(s *statement) string {
	if s.keyword() == "nopreempt" {
		return "preempt"
	}
	return s.keyword()
}

// reportMissingPeers reports an instance that keepalived keeps down for lack of a unicast peer.
func (in *instance) reportMissingPeers() {
	if len(in.Unicast) == 0 {
		in.report(in.stmt.find("unicast_fault_no_peer"), Decision, "without a unicast peer, keepalived keeps this "+
			"instance in the state FAULT, but quorate serves its VIPs; remove the group if they must stay down")
	}
}

// readStatement applies one statement of the instance. Settings that depend on other statements are
// left to applyDefaults.
func (in *instance) readStatement(s *statement) {
	switch s.keyword() {
	case "virtual_ipaddress":
		in.vips = append(in.vips, in.readVIPs(s)...)
	case "virtual_ipaddress_excluded":
		in.excluded = append(in.excluded, in.readVIPs(s)...)
	case "virtual_routes":
		routes := readEntries(in.node, s, parseRoute)
		in.reportRouteAttributes(routes)
		in.routes = append(in.routes, routes...)
	case "virtual_rules":
		in.rules = append(in.rules, readEntries(in.node, s, parseRule)...)
	case "unicast_peer":
		in.readPeers(s)
	case "authentication":
		in.readAuth(s)
	case "track_interface", "track_script", "track_file", "track_process":
		in.tracks = append(in.tracks, in.readTrackRefs(s)...)
	case "notify", "notify_master", "notify_backup", "notify_fault", "notify_stop":
		in.hooks = append(in.hooks, in.readNotify(s)...)
		in.byKeyword["notify"] = cmp.Or(in.byKeyword["notify"], s)
	case "garp_master_repeat":
		in.announce.Repeat = in.readGARPRepeat(s)
	case "garp_master_refresh":
		in.announce.Refresh = in.readGARPRefresh(s)
	case "virtual_router_id":
		in.ID = uint8(in.readInt(s, 1, 255, 0))
	case "priority":
		in.Priority = uint8(in.readInt(s, 1, 255, 100))
	case "version":
		in.Version = uint8(in.readInt(s, 2, 3, in.global.version))
	case "mcast_src_ip", "unicast_src_ip":
		in.source = cmp.Or(in.readAddress(s, s.arg(0)), in.source)
	case "v3_checksum_as_v2":
		in.plainChecksum = in.readBool(s) || in.plainChecksum
	case "strict_mode":
		in.strict = in.readStrict(s)
	}
}

func (in *instance) readPeers(s *statement) {
	for _, e := range s.block {
		p := fsm.UnicastPeer{Addr: in.readAddress(e, e.keyword())}
		for line := e.words[1:]; len(line) > 0; {
			switch w := line.next(); {
			case w == "min_ttl":
				p.MinTTL = cmp.Or(in.readTTL(e, w, line.next()), p.MinTTL)
			case w == "max_ttl":
				p.MaxTTL = cmp.Or(in.readTTL(e, w, line.next()), p.MaxTTL)
			case strings.ContainsAny(w, ".:"):
				in.addFinding(e.pos, Lost, w, msgSecondAddress)
			default:
				in.addFinding(e.pos, Trap, w,
					"not an option of a unicast peer, so it is ignored; the options are min_ttl and max_ttl")
			}
		}
		if p.Addr.IsValid() {
			in.Unicast = append(in.Unicast, p)
		}
	}
	if len(s.block) == 0 {
		in.report(s, Trap, "the list is empty, so keepalived uses multicast")
	}
}

// readTTL parses the value of a peer's min_ttl or max_ttl option. It returns 0, which means no
// limit, if the value is invalid.
func (in *instance) readTTL(peer *statement, option, value string) uint8 {
	subject := strings.TrimSpace(option + " " + value)
	ttl, err := strconv.ParseUint(value, 10, 8)
	switch {
	case err != nil:
		in.addFinding(peer.pos, Trap, subject, "must be a number from 0 to 255, so the option is omitted")
		return 0
	case ttl == 0 && option == "max_ttl":
		in.addFinding(peer.pos, Trap, subject, "keepalived discards every advert from this peer; imported as max_ttl: "+
			"1, the lowest possible limit")
		return 1
	}
	return uint8(ttl)
}

func (in *instance) readAuth(s *statement) {
	for _, st := range in.filterStatements(grammar.Auth, "in authentication", s.block) {
		in.byKeyword[st.keyword()] = st
		if len(st.words) > 2 {
			in.report(st, Trap, "keepalived uses only the first word; put the value in double quotes")
		}
	}
}

// applyDefaults applies keepalived's defaults. They depend on other settings, so it must run after
// all statements have been read.
func (in *instance) applyDefaults() {
	if in.isIPv6() {
		if in.Version == 2 {
			in.report(in.byKeyword["version"], Changed, "imported as vrrp.version: 3, because version 2 does not "+
				"support IPv6; keepalived sends version 2 anyway, so switch the external routers to version 3 too")
		}
		in.Version = 3
	}
	if in.isMaster() && !in.hasKeyword("priority") {
		in.Priority = 255
		in.report(in.stmt, Trap, "state MASTER without priority: keepalived uses 255, the priority of an address owner")
	}
	interval := in.readSeconds(in.byKeyword["advert_int"], 0.01, 255, 1)
	if in.Version == 2 {
		in.Interval = max(interval.Round(time.Second), time.Second)
	} else {
		in.Interval = min(interval.Round(vrrpcompat.Centi), vrrpcompat.MaxCentis.Duration())
	}
	in.resolvePassword()
	in.resolvePreempt()
	if in.iface == "" && !in.hasKeyword("interface") && len(in.Unicast) == 0 {
		in.report(in.stmt, Trap, "no interface and no unicast_peer: "+msgNotRun)
	}
}

func (in *instance) resolvePassword() {
	s := in.byKeyword["auth_pass"]
	kind := in.byKeyword["auth_type"].arg(0)
	switch {
	case in.Version == 3 || in.strict:
		in.report(s, Trap, "keepalived uses no password with version 3 or vrrp_strict")
	case kind != "PASS":
		in.report(cmp.Or(s, in.byKeyword["auth_type"]), Lost, "quorate supports only auth_type PASS; use PASS or no "+
			"authentication on the external routers")
		in.usesAH = kind == "AH" && s.arg(0) != "" // keepalived ignores a type without a password
	default:
		in.Password = s.arg(0)
	}
	if maxLen := fsm.MaxVRRPPassword; len(in.Password) > maxLen { // keepalived truncates it too
		in.Password = strings.ToValidUTF8(in.Password[:maxLen], "")
		in.isPasswordCut = len(in.Password) < maxLen
	}
}

func (in *instance) resolvePreempt() {
	var noPreempt *statement
	if last := in.byKeyword["preempt"]; last != nil && last.keyword() == "nopreempt" {
		noPreempt = last
	}
	delay := in.byKeyword["preempt_delay"]
	in.preempt.Yes = noPreempt == nil || in.Priority == 255
	if in.Priority == 255 {
		in.report(noPreempt, Trap, "keepalived ignores it with priority 255")
	}
	if d := in.readSeconds(delay, 0, 1000, 0); in.preempt.Yes {
		in.preempt.Delay = d
	}
}

// joinHint combines the error text and hint of a validation function into one message. It returns
// "" if text is empty, which means that the value is valid.
func joinHint(text, hint string) string {
	if text == "" {
		return ""
	}
	return text + "; " + hint
}
