package scenarios

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestPairs starts a small cluster for each row returned by covering, and kills each host in turn.
// Another host must take over that host's groups with their routes, rules and hooks, and all other
// groups must be unaffected.
func TestPairs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, r := range covering() {
		t.Run(r.String(), func(t *testing.T) {
			t.Parallel()
			eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { newTrial(t, r).run(t, retry) })
		})
	}
}

// A trial is the cluster of one row.
type trial struct {
	row
	dir    string
	binary string
	nodes  []*lab.Node // those that can have groups come first
	probes map[string][]*lab.Probe
}

const firstTable = 100 // of the routes of the first group

var trialGroups = []string{"web", "db"}

func newTrial(t *testing.T, r row) *trial {
	l := lab.NewForTest(t)
	c := &trial{row: r, dir: l.Dir(), probes: map[string][]*lab.Probe{}}
	var err error
	c.binary, err = buildQuorate()
	must.Do(t, err)
	must.Get(lab.RunCLI(t.Context(), c.binary, "keygen", "--out", c.dir+"/key"))(t)
	for i := range 3 {
		h := must.Get(l.AddHost(fmt.Sprintf("n%d", i+1), i+1))(t)
		n := &lab.Node{
			Name:   h.Name,
			Host:   h,
			Binary: c.binary,
			Nice:   lab.PackagedNice,
			Config: c.dir + "/" + h.Name + ".yaml",
			Socket: c.dir + "/" + h.Name + ".sock",
		}
		c.nodes = append(c.nodes, n)
	}
	judge := must.Get(l.AddHost("judge", 102))(t)
	for i, g := range trialGroups {
		for _, a := range c.addresses(i) {
			p := must.Get(judge.StartProbe(a.Addr(), 4*lab.DefaultPeriod, 0))(t)
			c.probes[g] = append(c.probes[g], p)
		}
	}
	witness := ""
	if r["voters"] == "quorate witness" {
		witness = c.startWitness(t)
	}
	for _, n := range c.nodes {
		must.Do(t, os.WriteFile(n.Config, []byte(c.config(n, witness)), 0o600))
	}
	must.Do(t, os.WriteFile(c.dir+"/document.yaml", []byte(c.document()), 0o600))
	return c
}

// startWitness starts a witness of many clusters on the last host, and returns its line.
func (c *trial) startWitness(t *testing.T) (line string) {
	h := c.nodes[2].Host
	dir := filepath.Join(c.dir, "witness")
	c.nodes = c.nodes[:2]
	must.Get(h.Start(lab.Command{
		Name: "witness",
		Args: []string{c.binary, "witness", "--address", c.address(h), "--dir", dir},
	}))(t)
	eventually.True(t, "the witness has a line", 5*time.Second, func() bool {
		out, err := lab.RunCLIOn(t.Context(), h, c.binary, "witness", "--token", "--dir", dir)
		line = strings.TrimSpace(string(out))
		return err == nil && line != ""
	})
	return line
}

func (c *trial) address(h *lab.Host) string {
	if c.row["family"] == "IPv6 between the nodes" {
		return netip.AddrPortFrom(h.IPv6, 7950).String()
	}
	return netip.AddrPortFrom(h.IPv4, 7950).String()
}

// addresses are those of a group.
func (c *trial) addresses(i int) (out []netip.Prefix) {
	if c.row["family"] != "IPv6" {
		out = append(out, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(200 + i)}), 24))
	}
	if c.row["family"] == "IPv6" || c.row["family"] == "both" {
		out = append(out, netip.MustParsePrefix(fmt.Sprintf("2001:db8::%d/64", 200+i)))
	}
	return out
}

func (c *trial) config(n *lab.Node, witness string) string {
	var peers []string
	for _, p := range c.nodes {
		peers = append(peers, fmt.Sprintf("%q", c.address(p.Host)))
	}
	lines := []string{"cluster: pairs", "node: " + n.Name, fmt.Sprintf("address: %q", c.address(n.Host)),
		"peers: [" + strings.Join(peers, ", ") + "]",
		"key_file: " + c.dir + "/key", "data_dir: " + c.dir + "/" + n.Name, "socket: " + n.Socket}
	if c.row["fence"] == "lifetime" {
		lines = append(lines, "fence: lifetime", "lease: 3s")
	} else {
		lines = append(lines, "lease: 500ms")
	}
	if witness != "" {
		lines = append(lines, fmt.Sprintf("witness: %q", witness))
	}
	if c.row["voters"] == "role: witness" && n == c.nodes[2] {
		lines = append(lines, "role: witness")
	}
	own := strings.Join(lines, "\n") + "\n"
	if c.row["groups"] == "applied" {
		return own + "vips: {before: {addresses: [10.0.0.210/24]}}\n"
	}
	return own + c.document()
}

// document is the part that all nodes share.
func (c *trial) document() string {
	var b strings.Builder
	b.WriteString("vips:\n")
	for i, g := range trialGroups {
		fmt.Fprintf(&b, "  %s:\n    interface: eth0\n", g)
		var addrs, routes, rules []string
		for _, a := range c.addresses(i) {
			to := "192.0.2.0/24"
			if a.Addr().Is6() {
				to = "2001:db8:9::/48"
			}
			addrs = append(addrs, fmt.Sprintf("%q", a))
			routes = append(routes, fmt.Sprintf("{to: %q, interface: eth0, table: %d}", to, firstTable+i))
			rules = append(rules, fmt.Sprintf("{from: %q, table: %d}",
				netip.PrefixFrom(a.Addr(), a.Addr().BitLen()), firstTable+i))
		}
		fmt.Fprintf(&b, "    addresses: [%s]\n", strings.Join(addrs, ", "))
		if c.row["routes and rules"] == "both" {
			fmt.Fprintf(&b, "    routes: [%s]\n    rules: [%s]\n",
				strings.Join(routes, ", "), strings.Join(rules, ", "))
		}
		b.WriteString(map[string]string{
			"leader":   "",
			"spread":   "    placement: spread\n    preempt: true\n",
			"priority": "    placement: priority\n    priority: {n1: 150, n2: 100}\n    preempt: true\n",
		}[c.row["placement"]])
		if c.row["checks"] != "none" {
			b.WriteString("    checks: [app]\n")
		}
		fmt.Fprintf(&b, "    on_quorum_loss: %s\n%s", c.row["on_quorum_loss"], c.vrrp(i))
	}
	check := map[string]string{
		"pass":      "exit 0",
		"one fails": `test "$QUORATE_NODE" != n2`,
		"weight":    `test "$QUORATE_NODE" != n1`,
	}[c.row["checks"]]
	if check != "" {
		fmt.Fprintf(&b, "checks:\n  app: {command: [/bin/sh, -c, '%s'], interval: 1s%s}\n",
			check, map[string]string{"weight": ", weight: -80"}[c.row["checks"]])
	}
	if c.row["hooks"] == "all" {
		hook := fmt.Sprintf("[/bin/sh, -c, 'echo $QUORATE_GROUP $QUORATE_NODE $QUORATE_STATE >>%s/hooks']", c.dir)
		fmt.Fprintf(&b, "hooks: {active: %s, backup: %s, fault: %s}\n", hook, hook, hook)
	}
	return b.String()
}

func (c *trial) vrrp(i int) string {
	interval := "2s"
	if c.row["fence"] == "lifetime" {
		interval = "4s"
	}
	more := map[string]string{
		"version 2": ", version: 2",
		"unicast":   ", unicast: [10.0.0.1, 10.0.0.2, 10.0.0.3, '2001:db8::1', '2001:db8::2', '2001:db8::3']",
	}[c.row["vrrp"]]
	if c.row["vrrp"] == "version 2" && c.row["family"] == "both" {
		more = ", version: both"
	}
	switch c.row["vrrp"] {
	case "none":
		return ""
	case "vmac":
		return fmt.Sprintf("    vrrp: {id: %d, interval: %s}\n    vmac: true\n", lab.VRID+i, interval)
	}
	return fmt.Sprintf("    vrrp: {id: %d, interval: %s%s}\n", lab.VRID+i, interval, more)
}

func (c *trial) run(t *testing.T, retry eventually.RetryFunc) {
	for _, n := range c.nodes {
		must.Do(t, n.Start())
	}
	if c.row["groups"] == "applied" {
		eventually.True(t, "the cluster takes a document", 10*time.Second, func() bool {
			_, err := lab.RunCLI(t.Context(), c.binary, "apply", c.dir+"/document.yaml", "--socket", c.nodes[0].Socket)
			if err != nil && !strings.Contains(err.Error(), "not in a cluster") {
				t.Log(err)
			}
			return err == nil
		})
	}
	for _, n := range c.nodes {
		c.settle(t)
		owners := c.owners()
		from := lab.Now()
		must.Do(t, n.Process().Kill())
		for _, g := range trialGroups {
			eventually.True(t, fmt.Sprintf("another host than %s answers for %s", n.Name, g), 6*time.Second,
				func() bool {
					o := c.owners()[g]
					return o != "" && o != n.Name
				})
		}
		for _, g := range trialGroups {
			if owners[g] == n.Name {
				continue
			}
			for _, p := range c.probes[g] {
				tr := p.TraceBetween(from, lab.Now())
				if gap, blind := lab.Outage(tr.Replies, from, lab.Now()).Length(),
					lab.LongestProbeGap(tr, from, lab.Now()).Length(); gap > 300*time.Millisecond+blind {
					retry("%s was killed, and %v of %s, on %s, was silent for %v", n.Name, tr.Target, g, owners[g], gap)
				}
			}
		}
		must.Do(t, n.Start())
	}
	c.settle(t)
	for g, probes := range c.probes {
		for _, p := range probes {
			if both := lab.Overlaps([]lab.Trace{p.Trace()}); len(both) > 0 || p.Err() != nil {
				t.Errorf("%s: two hosts answered at %v; the probe: %v", g, both, p.Err())
			}
		}
	}
}

// owners returns who answers for each group now; empty: nobody, or several, or not for all
// addresses.
func (c *trial) owners() map[string]string {
	out := map[string]string{}
	now := lab.Now()
	for g, probes := range c.probes {
		var all []string
		for _, p := range probes {
			from := now.Add(-200 * time.Millisecond)
			name := ""
			if one := lab.Owners(p.TraceBetween(from, now).Replies, from, now); len(one) == 1 {
				name = c.hostOf(one[0], p.Target())
			}
			all = append(all, name)
		}
		if all = slices.Compact(all); len(all) == 1 {
			out[g] = all[0]
		}
	}
	return out
}

// hostOf returns the host that answers. With vmac all answer with the hardware address of the
// virtual router, and it is the one that runs and has the address.
func (c *trial) hostOf(who string, a netip.Addr) (name string) {
	if c.row["vrrp"] != "vmac" {
		return who
	}
	for _, n := range c.nodes {
		all, _ := n.Host.Netlink().AddrList(nil, netlink.FAMILY_ALL) // whoever asks, asks again
		if slices.ContainsFunc(all, func(has netlink.Addr) bool { return has.IP.Equal(a.AsSlice()) }) &&
			n.Process().Running() {
			name = n.Name
		}
	}
	return name
}

// settle waits until the cluster could lose a host, and everything is where it belongs.
func (c *trial) settle(t *testing.T) {
	t.Helper()
	var err error
	for begun := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if err = c.settled(t.Context()); err == nil {
			return
		}
		if time.Since(begun) > 25*time.Second+eventually.Slack {
			t.Fatalf("the cluster does not settle: %v; logs are in %s", err, c.dir)
		}
	}
}

// settled asks the daemons themselves, and starts the command line only when all is well: that
// costs a process each time.
func (c *trial) settled(ctx context.Context) error {
	for _, n := range c.nodes {
		var s nodestatus.Status
		if err := lab.GetJSON(ctx, n.Socket, "/v1/status", &s); err != nil {
			return err
		}
		if said := diagnose.Summarize(s, diagnose.Findings(s)); !strings.Contains(said.Basis, ", tolerates 1 failure") {
			return fmt.Errorf("%s does not say that one may fail: %+v", n.Name, said)
		}
	}
	owners := c.owners()
	for i, g := range trialGroups {
		o := owners[g]
		switch {
		case o == "":
			return fmt.Errorf("nobody answers for %s, or not one alone", g)
		case c.row["checks"] == "one fails" && o == "n2":
			return fmt.Errorf("%s is on n2, where its check fails", g)
		case c.row["placement"] == "priority" && (o == "n1") == (c.row["checks"] == "weight"):
			return fmt.Errorf("%s is on %s, which does not have the highest priority", g, o)
		}
		if err := errors.Join(c.routed(i, o), c.hooked(g, o)); err != nil {
			return err
		}
	}
	if out, err := lab.RunCLI(ctx, c.binary, "status", "--socket", c.nodes[0].Socket); !strings.Contains(string(out),
		", tolerates 1 failure") {
		return fmt.Errorf("quorate status does not say that one may fail: %w\n%s", err, out)
	}
	return nil
}

// routed checks that the routes and rules of a group are on its owner's host, and on no other one.
func (c *trial) routed(i int, owner string) error {
	if c.row["routes and rules"] != "both" {
		return nil
	}
	for _, n := range c.nodes {
		for _, a := range c.addresses(i) {
			family := nl.GetIPFamily(a.Addr().AsSlice())
			routes, err := n.Host.Netlink().RouteListFiltered(family, &netlink.Route{Table: firstTable + i},
				netlink.RT_FILTER_TABLE)
			rules, err2 := n.Host.Netlink().RuleListFiltered(family, &netlink.Rule{Table: firstTable + i},
				netlink.RT_FILTER_TABLE)
			if err := errors.Join(err, err2); err != nil {
				return err
			}
			route := len(routes) > 0
			rule := len(rules) > 0
			if has := n.Name == owner; route != has || rule != has {
				return fmt.Errorf("%s answers for %v, and on %s its route is there: %v, its rule: %v",
					owner, a, n.Name, route, rule)
			}
		}
	}
	return nil
}

// hooked checks that the last hook of a group said "active" on its owner, and on no other node.
func (c *trial) hooked(group, owner string) error {
	if c.row["hooks"] != "all" {
		return nil
	}
	said, err := os.ReadFile(c.dir + "/hooks")
	if err != nil {
		return err
	}
	last := map[string]string{}
	for line := range strings.Lines(string(said)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == group {
			last[f[1]] = f[2]
		}
	}
	for _, n := range c.nodes {
		if (last[n.Name] == "active") != (n.Name == owner) {
			return fmt.Errorf("%s answers for %s, and the last hook on %s said %q", owner, group, n.Name, last[n.Name])
		}
	}
	return nil
}
