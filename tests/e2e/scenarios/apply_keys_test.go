package scenarios

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A keyCase is a group in which one key is added, changed and removed again.
type keyCase struct {
	key string
	// The group's keys. VALUE stands for one of the values, and # for a number that is unique to
	// the case. A VIP that ends in .1 or ::1 must stay on the host throughout.
	group  string
	values [3]string // initial, added, changed
}

const (
	withVIP4 = "addresses: [172.20.#.1/24], "
	withVIP6 = "addresses: ['fd20:#::1/64'], "
	// The route shows whether the kernel has dropped something along with a replaced address.
	routeFromVIP = ", routes: [{to: 172.21.#.0/24, via: 172.20.#.254, source: 172.20.#.1}]"
)

var keyCases = []keyCase{
	{"addresses.address", "addresses: [172.20.#.1/VALUE]", [3]string{"24", "25", "32"}},
	{"addresses.address", "addresses: ['fd20:#::2/VALUE']", [3]string{"64", "80", "128"}},
	{"addresses.address", "addresses: [VALUE172.20.#.1/24]", [3]string{"", "172.20.#.2/24, ", "172.20.#.3/24, "}},
	{"addresses.address", "addresses: [172.20.#.1/32VALUE", [3]string{"]",
		", 172.21.#.2/24], routes: [{to: 172.23.#.0/24, via: 172.21.#.254}]",
		", 172.22.#.2/24], routes: [{to: 172.23.#.0/24, via: 172.22.#.254}]"}},
	{"addresses.interface", "addresses: [172.20.#.1/24, {address: 172.21.#.2/24, VALUE}]",
		[3]string{"", "interface: eth2", "interface: eth1"}},
	{"addresses.interface", "addresses: [{address: 172.20.#.1/24, VALUE}]", [3]string{"", "interface: eth1", ""}},
	{"addresses.scope", "addresses: [{address: 172.20.#.1/24, VALUE}]", [3]string{"", "scope: link", "scope: site"}},
	{"addresses.label", "addresses: [{address: 172.20.#.1/24, VALUE}, 172.20.#.2/24]" + routeFromVIP,
		[3]string{"", "label: 'eth1:a'", "label: 'eth1:b'"}},
	{"addresses.label", "addresses: [{address: 172.20.#.1/32, VALUE}]", [3]string{"", "label: 'eth1:c'", "label: eth1"}},
	{"addresses.noprefixroute", "addresses: [{address: 172.20.#.1/24, VALUE}, 172.20.#.2/24]",
		boolValues("noprefixroute")},
	{"addresses.noprefixroute", "addresses: [{address: 'fd20:#::1/64', VALUE}]", boolValues("noprefixroute")},
	{"addresses.permanent", "addresses: [{address: 172.20.#.1/24, VALUE}]" + routeFromVIP, boolValues("permanent")},
	{"addresses.permanent", "addresses: [{address: 'fd20:#::1/64', VALUE}]", boolValues("permanent")},
	{"addresses.advertise", "addresses: [172.21.#.1/24, {address: 172.20.#.1/24, VALUE}], vrrp: {id: #, interval: 3s}",
		[3]string{"", "advertise: false", "advertise: true"}},

	{"routes.to", withVIP4 + "routes: [VALUE]", [3]string{"",
		"{to: 172.21.#.0/24, interface: eth1}", "{to: 172.20.#.0/24, interface: eth1, source: 172.20.#.1}"}},
	{"routes.via", withVIP4 + "routes: [{to: 172.21.#.0/24, interface: eth1, VALUE}]",
		[3]string{"", "via: 172.20.#.253", "via: 172.20.#.254"}},
	{"routes.via", withVIP6 + "routes: [{to: 'fd21:#::/64', interface: eth1, VALUE}]",
		[3]string{"", "via: 'fd20:#::fd'", "via: 'fe80::fe'"}},
	{"routes.interface", withVIP4 + "routes: [{to: 172.21.#.0/24, via: 172.20.#.254, VALUE}]",
		[3]string{"", "interface: eth1", "interface: eth2, onlink: true"}},
	{"routes.source", "addresses: [172.20.#.1/24, 172.20.#.2/24], routes: [{to: 172.20.#.0/24, interface: eth1, VALUE}]",
		[3]string{"", "source: 172.20.#.1", "source: 172.20.#.2"}},
	{"routes.source", "addresses: ['fd20:#::1/64', 'fd20:#::2/64'], " +
		"routes: [{to: 'fd21:#::/64', interface: eth1, VALUE}]",
		[3]string{"", "source: 'fd20:#::1'", "source: 'fd20:#::2'"}},
	{"routes.table", withVIP4 + "routes: [{to: 172.20.#.0/24, interface: eth1, VALUE}]",
		[3]string{"", "table: 1#", "table: 254"}},
	{"routes.metric", withVIP4 + "routes: [{to: 172.20.#.0/24, interface: eth1, VALUE}]",
		[3]string{"", "metric: 5", "metric: 6"}},
	{"routes.metric", withVIP6 + "routes: [{to: 'fd20:#::/64', interface: eth1, source: 'fd20:#::1', VALUE}]",
		[3]string{"", "metric: 256", "metric: 257"}},
	{"routes.onlink", withVIP4 + "routes: [{to: 172.21.#.0/24, via: 172.20.#.254, interface: eth1, VALUE}]",
		boolValues("onlink")},
	{"routes.onlink", withVIP6 + "routes: [{to: 'fd21:#::/64', via: 'fd20:#::fe', interface: eth1, VALUE}]",
		boolValues("onlink")},

	{"rules.from", withVIP4 + "rules: [{to: 172.21.#.0/24, table: 7, priority: 1#, VALUE}]",
		[3]string{"", "from: 172.20.#.1/32", "from: 172.20.#.0/24"}},
	{"rules.to", withVIP4 + "rules: [{from: 172.20.#.1/32, table: 7, priority: 1#, VALUE}]",
		[3]string{"", "to: 172.21.#.0/24", "to: 172.22.#.0/24"}},
	{"rules.interface", withVIP4 + "rules: [{from: 172.20.#.1/32, table: 7, priority: 1#, VALUE}]",
		[3]string{"", "interface: eth1", "interface: eth2"}},
	{"rules.mark", withVIP4 + "rules: [{from: 172.20.#.1/32, table: 7, priority: 1#, VALUE}]",
		[3]string{"", "mark: 1", "mark: 2"}},
	// The order of rules with the same priority matters.
	{"rules.table", withVIP4 + "rules: [{from: 172.20.#.1/32, priority: 1#, table: VALUE}, " +
		"{from: 172.20.#.0/24, priority: 1#, table: 6}]", [3]string{"7", "8", "9"}},
	// The kernel's choice of a priority depends on the other rules of the family, so no other case
	// has IPv6 rules.
	{"rules.priority", withVIP6 + "rules: [{from: 'fd20:#::1/128', table: 7, VALUE}, {from: 'fd20:#::/64', table: 8}, " +
		"{from: 'fd20:#::/48', table: 9, priority: 50}]", [3]string{"", "priority: 100", "priority: 200"}},
}

func boolValues(key string) [3]string { return [3]string{"", key + ": true", key + ": false"} }

// TestEveryKeyHasACase fails if a key of an address, route or rule is missing from keyCases.
func TestEveryKeyHasACase(t *testing.T) {
	type schema struct {
		Properties map[string]*schema
		Items      *schema
		AnyOf      []*schema
		Additional json.RawMessage `json:"additionalProperties"` // a schema or a boolean
	}
	var file, group schema
	must.Do(t, json.Unmarshal(config.JSONSchema(), &file))
	must.Do(t, json.Unmarshal(file.Properties["vips"].Additional, &group))
	var keys []string
	for _, list := range []string{"addresses", "routes", "rules"} {
		item := group.Properties[list].Items
		for _, form := range append(item.AnyOf, item) {
			for key := range form.Properties {
				keys = append(keys, list+"."+key)
			}
		}
	}
	covered := slicesx.Map(keyCases, func(c keyCase) string { return c.key })
	if missing := slicesx.Difference(keys, covered); len(missing) > 0 {
		t.Errorf("keyCases has no case for %v; add one, so that a change of the key is tested on the owner", missing)
	}
	if unknown := slicesx.Difference(covered, keys); len(unknown) > 0 {
		t.Errorf("keyCases has cases for %v, which the configuration schema lacks", unknown)
	}
}

const firstKeyCase = 100 // the number of keyCases[0]

func keyGroup(i int) string { return fmt.Sprint("case", firstKeyCase+i) }

// keyGroups returns the YAML of all cases with the value of the given step. They move together.
func keyGroups(step int) string {
	var b strings.Builder
	for i, c := range keyCases {
		keys := strings.ReplaceAll(c.group, "VALUE", c.values[step])
		keys = strings.ReplaceAll(keys, "#", fmt.Sprint(firstKeyCase+i))
		if i > 0 {
			keys += ", together: [" + keyGroup(0) + "]"
		}
		fmt.Fprintf(&b, "  %s: {interface: eth1, %s}\n", keyGroup(i), keys)
	}
	return b.String()
}

var (
	keyCaseSubnet = regexp.MustCompile(`\b(?:172\.2\d\.|fd2\d:)\d+`)
	// keyCaseNoise matches the interface index, and lifetimes that count down.
	keyCaseNoise = regexp.MustCompile(`^\d+: |\d+sec`)
	// The kernel cannot clear the metric of an IPv6 address that is no longer permanent, and the
	// metric has no effect there.
	unclearedMetric = regexp.MustCompile(`(inet6 \S+) metric 112( .* dynamic )`)
)

// keyCaseState returns the addresses, routes and rules that the cases have on a host. Each route
// and rule has its position among those of its case, because their order matters.
func keyCaseState(t *testing.T, h *lab.Host) (state []string) {
	t.Helper()
	for line := range strings.Lines(runIP(t, h, "-o", "addr")) {
		if keyCaseSubnet.MatchString(line) {
			line = unclearedMetric.ReplaceAllString(line, "$1$2")
			state = append(state, keyCaseNoise.ReplaceAllString(line, ""))
		}
	}
	for _, command := range []string{"-4 route show table all", "-6 route show table all", "-4 rule", "-6 rule"} {
		position := map[string]int{}
		for line := range strings.Lines(runIP(t, h, strings.Fields(command)...)) {
			subnet := keyCaseSubnet.FindString(line)
			if subnet != "" && !strings.Contains(line, "table local") {
				position[subnet]++
				state = append(state, fmt.Sprintf("(%d) %s", position[subnet], keyCaseNoise.ReplaceAllString(line, "")))
			}
		}
	}
	return state
}

// watchVIPGaps returns a function that lists the cases' lasting VIPs that have been absent from the
// host at any time since the call.
func watchVIPGaps(t *testing.T, h *lab.Host) (gaps func() []netip.Addr) {
	t.Helper()
	updates := make(chan netlink.AddrUpdate, 1024)
	opt := netlink.AddrSubscribeOptions{ListExisting: true}
	must.Do(t, h.Do(func() error { return netlink.AddrSubscribeWithOptions(updates, t.Context().Done(), opt) }))
	var mu sync.Mutex
	var absent []netip.Addr
	go func() {
		present := map[netip.Addr][]string{} // with which prefix lengths
		for u := range updates {
			addr, _ := netip.AddrFromSlice(u.LinkAddress.IP)
			addr = addr.Unmap()
			entry := []string{u.LinkAddress.String()}
			present[addr] = slicesx.Difference(present[addr], entry)
			if u.NewAddr {
				present[addr] = slices.Concat(present[addr], entry)
			}
			if len(present[addr]) == 0 && addr.As16()[15] == 1 && keyCaseSubnet.MatchString(addr.String()) {
				mu.Lock()
				absent = append(absent, addr)
				mu.Unlock()
			}
		}
	}()
	return func() []netip.Addr {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(absent)
	}
}

// TestApplyMatchesMove checks that after a change of any key of an address, route or rule, the
// owner has the same ones as a node after a move, and that its VIPs stay on the host meanwhile.
func TestApplyMatchesMove(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{})
	for _, n := range c.Nodes {
		plugEdge(t, n.Host)
		runIP(t, n.Host, "link", "add", "eth2", "up", "type", "veth",
			"peer", "name", "f"+n.Name, "netns", c.Lab.SwitchNamespace())
		must.Do(t, run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", "f"+n.Name, "up"))
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	first := c.Nodes[0]
	base := string(must.Get(os.ReadFile(first.Config))(t))
	apply := func(step int) {
		must.Do(t, os.WriteFile(first.Config, []byte(base+keyGroups(step)), 0o644))
		if out := mustCLI(t, c, first, "apply", first.Config); strings.Contains(out, "undoes") {
			t.Errorf("quorate apply printed:\n%s\nwant no undone changes, because no other file was applied", out)
		}
	}
	var afterMove [3][]string
	for step := range afterMove {
		apply(step)
		afterMove[step] = keyCaseState(t, moveKeyGroups(t, c).Host)
	}

	must.Do(t, repeatOnStall(t, c, func(*stallWatch) error {
		apply(0)
		owner := moveKeyGroups(t, c)
		gaps := watchVIPGaps(t, owner.Host)
		for _, step := range []int{1, 2, 0} {
			apply(step)
			if err := waitForKeyCaseState(t, owner.Host, afterMove[step]); err != nil {
				return fmt.Errorf("after applying value %d of each case: %w", step, err)
			}
		}
		if absent := gaps(); len(absent) > 0 {
			return fmt.Errorf("%v left the owner during a change, want them to stay", absent)
		}
		return nil
	}))
}

// moveKeyGroups moves the groups of all cases to another node, and returns that node once it serves
// them.
func moveKeyGroups(t *testing.T, c *lab.Cluster) (to *lab.Node) {
	t.Helper()
	servesAll := func(n *lab.Node) bool {
		s, err := n.APIStatus(t.Context())
		for i := range keyCases {
			if v, _ := s.GroupByName(keyGroup(i)); err != nil || v.Owner != n.Name || v.State != "active" {
				return false
			}
		}
		return true
	}
	waitUntil(t, "a node serves the groups of all cases", 20*time.Second, func() bool {
		owner, ok := slicesx.Find(c.Nodes, servesAll)
		if ok {
			to = c.OtherNode(owner)
		}
		return ok
	})
	waitUntil(t, "the groups of all cases have moved to "+to.Name, 20*time.Second, func() bool {
		cliOutput(t, c, to, "move", keyGroup(0), to.Name) // rejected until the target has seen the change
		return servesAll(to)
	})
	return to
}

func waitForKeyCaseState(t *testing.T, h *lab.Host, want []string) error {
	t.Helper()
	for deadline := time.Now().Add(eventually.Slack); ; time.Sleep(50 * time.Millisecond) {
		got := keyCaseState(t, h)
		extra, missing := slicesx.Difference(got, want), slicesx.Difference(want, got)
		if len(extra)+len(missing) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the owner has:\n%swhereas a node after a move has:\n%s",
				strings.Join(extra, ""), strings.Join(missing, ""))
		}
	}
}
