package keepalived

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file handles keepalived's load balancer (LVS), which keeps running under `keepalived -C`. A
// VIP used to move when keepalived stopped, so the groups that the load balancer serves get a health
// check of that process.

// A loadBalancer holds the virtual servers of one node.
type loadBalancer struct {
	first  *statement     // the first virtual_server, or nil if the node has none
	ranges []addressRange // the addresses of all virtual servers, sorted by their start
	// hasMark is true if a virtual server selects packets by firewall mark. Only the firewall knows
	// which addresses get the mark.
	hasMark bool
}

// An addressRange includes both of its ends.
type addressRange struct{ from, to netip.Addr }

// readLoadBalancer reads the virtual servers among the top-level statements of a file.
func readLoadBalancer(all []*statement) (lb loadBalancer) {
	usedGroups := map[string]bool{}
	for _, s := range all {
		if s.keyword() != "virtual_server" || !s.hasBlock {
			continue
		}
		lb.first = cmp.Or(lb.first, s)
		if s.arg(0) == "group" {
			usedGroups[s.arg(1)] = true
		} else {
			lb.add(s.arg(0))
		}
	}
	for _, s := range all {
		if s.keyword() == "virtual_server_group" && usedGroups[s.arg(0)] {
			for _, entry := range s.block {
				lb.add(entry.keyword())
			}
		}
	}
	lb.sortRanges()
	return lb
}

// add records the first word of a virtual server, or of an entry of a virtual_server_group.
func (lb *loadBalancer) add(word string) {
	if word == "fwmark" {
		lb.hasMark = true
	} else if r, ok := parseAddressRange(word); ok {
		lb.ranges = append(lb.ranges, r)
	}
}

// sortRanges sorts the ranges, and extends each one to the furthest end of those before it. A binary
// search can then tell whether any range contains an address.
func (lb *loadBalancer) sortRanges() {
	slices.SortFunc(lb.ranges, func(a, b addressRange) int { return a.from.Compare(b.from) })
	for i := 1; i < len(lb.ranges); i++ {
		if end := lb.ranges[i-1].to; lb.ranges[i].to.Less(end) {
			lb.ranges[i].to = end
		}
	}
}

// serves reports whether a virtual server may receive traffic for one of the addresses.
func (lb *loadBalancer) serves(addrs []netip.Addr) bool {
	return lb.hasMark || slices.ContainsFunc(addrs, func(a netip.Addr) bool {
		i, isStart := slices.BinarySearchFunc(lb.ranges, a, func(r addressRange, a netip.Addr) int {
			return r.from.Compare(a)
		})
		return isStart || i > 0 && !lb.ranges[i-1].to.Less(a)
	})
}

// parseAddressRange parses ADDRESS, ADDRESS/LENGTH, ADDRESS-ADDRESS or ADDRESS-END. END replaces the
// last byte of an IPv4 address, or the last hexadecimal group of an IPv6 address.
func parseAddressRange(text string) (r addressRange, ok bool) {
	if p, err := netip.ParsePrefix(text); err == nil {
		return addressRange{p.Masked().Addr(), lastAddress(p)}, true
	}
	start, end, _ := strings.Cut(text, "-")
	from, err := netip.ParseAddr(start)
	if err != nil {
		return r, false
	}
	if !strings.ContainsAny(end, ".:") {
		expanded := from.StringExpanded()
		end = expanded[:strings.LastIndexAny(expanded, ".:")+1] + end
	}
	to, err := netip.ParseAddr(end)
	if err != nil || to.Less(from) || to.BitLen() != from.BitLen() {
		to = from
	}
	return addressRange{from, to}, true
}

func lastAddress(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for bit := p.Bits(); bit < len(b)*8; bit++ {
		b[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(b) // the length is that of a valid address
	return last
}

// hasLoadBalancer reports whether keepalived keeps running on a node to which the output applies.
func (t *translation) hasLoadBalancer() bool {
	return slices.ContainsFunc(t.nodes, func(n *node) bool { return t.appliesTo(n) && n.balancer.first != nil })
}

// addLoadBalancerCheck adds the health check of keepalived to the groups that a virtual server uses.
// It leaves when_all_fail alone: a VIP may carry other services, and must not go down if keepalived
// is removed before the health check is.
func (t *translation) addLoadBalancerCheck() {
	// The timing is the default one, which tolerates a restart of keepalived.
	check := fsm.Check{Process: "keepalived", Interval: time.Second, Timeout: time.Second / 2, Rise: 2, Fall: 3}
	var origin *statement
	var names []string
	for _, g := range t.groups {
		owners := t.ownersOf(g)
		n, isServed := slicesx.Find(owners, func(n *node) bool { return n.balancer.serves(g.Addrs()) })
		if !isServed {
			continue
		}
		if origin == nil {
			origin = n.balancer.first
			check.Name = t.checkNames.allocate(check.Process, "check")
			t.checks = append(t.checks, importedCheck{check, origin})
		}
		g.Checks = slices.Concat(g.Checks, []string{check.Name}) // companions share the slice
		names = append(names, g.Name)
		for _, o := range owners {
			if o.balancer.first == nil {
				t.addFinding(filePos{File: o.source}, Decision, "virtual_server", "this file has none, so keepalived "+
					"-C does not run on %s, and the health check %s keeps the VIPs away from it; copy the virtual "+
					"servers to that host, or delete the health check", o.name, check.Name)
			}
		}
	}
	if origin != nil {
		t.addFinding(origin.pos, LVS, "health check "+check.Name, "added to %s, so that the VIPs still move if "+
			"keepalived stops. Delete it before you stop keepalived permanently, such as when another load balancer "+
			"replaces it", humanize.JoinTruncated(names))
	}
}

// reportSyncDaemons reports the edit that keeps the synchronization of connections running. Under
// `keepalived -C`, a sync daemon that follows the state of an instance never starts.
func (n *node) reportSyncDaemons() {
	const text = "under keepalived -C this starts no sync daemon, so a failover would break connections; at the " +
		"cut-over, replace it with `%s` in global_defs"
	if s := n.global.syncDaemon; s != nil {
		if line, isBound := n.unboundSyncDaemon(s.arg(0), s.words[min(2, len(s.words)):]); isBound {
			n.report(s, LVS, text, line)
		}
	}
	for _, in := range n.instances {
		if s := in.stmt.find("lvs_sync_daemon_interface"); s != nil {
			line, _ := n.unboundSyncDaemon(s.arg(0), wordList{"inst", in.name})
			n.report(s, LVS, text, line)
		}
	}
}

// syncDaemonOptions lists the options of lvs_sync_daemon, each of which takes one value.
var syncDaemonOptions = []string{"inst", "id", "maxlen", "port", "ttl", "group"}

// unboundSyncDaemon returns the lvs_sync_daemon statement without its instance, and whether options
// named one. The sync ID defaults to the virtual router ID of that instance, and must stay the same.
func (n *node) unboundSyncDaemon(iface string, options wordList) (line string, wasBound bool) {
	var kept []string
	instanceName := ""
	for len(options) > 0 {
		switch word := options.next(); {
		case word == "inst":
			instanceName = options.next()
		case slices.Contains(syncDaemonOptions, word):
			kept = append(kept, word, options.next())
		default:
			instanceName = word
		}
	}
	if in := n.instanceByName[instanceName]; in != nil && !slices.Contains(kept, "id") {
		kept = slices.Insert(kept, 0, "id", strconv.Itoa(int(in.ID)))
	}
	return strings.Join(slices.Insert(kept, 0, "lvs_sync_daemon", iface), " "), instanceName != ""
}
