package scenarios

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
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

// TestPairs starts a small cluster for each row returned by coveringRows, and kills each host in
// turn. Another host must take over that host's groups with their routes, rules and hooks, and all
// other groups must be unaffected.
func TestPairs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, r := range coveringRows() {
		t.Run(r.String(), func(t *testing.T) {
			t.Parallel()
			eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { newPairCluster(t, r).run(t, retry) })
		})
	}
}

// A pairCluster is the cluster for one row.
type pairCluster struct {
	row
	dir    string
	binary string
	nodes  []*lab.Node // members come before the witness
	probes map[string][]*lab.Probe
}

const firstTable = 100 // routing table of the first group

var pairGroups = []string{"web", "db"}

func newPairCluster(t *testing.T, r row) *pairCluster {
	l := lab.NewForTest(t)
	c := &pairCluster{row: r, dir: l.Dir(), probes: map[string][]*lab.Probe{}}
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
	for i, g := range pairGroups {
		for _, a := range c.addresses(i) {
			p := must.Get(judge.StartProbe(a.Addr(), 4*lab.DefaultPeriod, 0))(t)
			lab.ForbidTwoOwners(t, p)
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
	must.Do(t, os.WriteFile(c.dir+"/document.yaml", []byte(c.clusterConfig()), 0o600))
	return c
}

// startWitness starts a shared witness on the last host, and returns its witness token.
func (c *pairCluster) startWitness(t *testing.T) (token string) {
	h := c.nodes[2].Host
	c.nodes = c.nodes[:2]
	w := h.NewWitness(c.binary)
	w.Address = c.address(h)
	must.Do(t, w.Start())
	return must.Get(w.Token(t.Context()))(t)
}

func (c *pairCluster) address(h *lab.Host) netip.AddrPort {
	if c.row["family"] == "IPv6 between the nodes" {
		return netip.AddrPortFrom(h.IPv6, 7950)
	}
	return netip.AddrPortFrom(h.IPv4, 7950)
}

// addresses returns the VIPs of group number i.
func (c *pairCluster) addresses(i int) (out []netip.Prefix) {
	if c.row["family"] != "IPv6" {
		out = append(out, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(200 + i)}), 24))
	}
	if c.row["family"] == "IPv6" || c.row["family"] == "both" {
		out = append(out, netip.MustParsePrefix(fmt.Sprintf("2001:db8::%d/64", 200+i)))
	}
	return out
}

func (c *pairCluster) config(n *lab.Node, witness string) string {
	var peers []string
	for _, p := range c.nodes {
		peers = append(peers, fmt.Sprintf("%q", c.address(p.Host)))
	}
	lines := []string{
		"cluster: pairs",
		"node: " + n.Name,
		fmt.Sprintf("address: %q", c.address(n.Host)),
		"peers: [" + strings.Join(peers, ", ") + "]",
		"key_file: " + c.dir + "/key",
		"data_dir: " + c.dir + "/" + n.Name,
		"socket: " + n.Socket,
	}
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
	return own + c.clusterConfig()
}

// clusterConfig returns the cluster-wide part of the configuration.
func (c *pairCluster) clusterConfig() string {
	var b strings.Builder
	b.WriteString("vips:\n")
	for i, g := range pairGroups {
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
	if c.row["hooks"] != "none" {
		hook := fmt.Sprintf("[/bin/sh, -c, 'echo $QUORATE_GROUP $QUORATE_NODE $QUORATE_STATE >>%s/hooks']", c.dir)
		fmt.Fprintf(&b, "hooks:\n  active: %s\n  backup: %s\n  fault: %s\n", hook, hook, hook)
		if c.row["hooks"] == "before_active" {
			fmt.Fprintf(&b, "  before_active: %s\n", hook)
		}
	}
	return b.String()
}

func (c *pairCluster) vrrp(i int) string {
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

func (c *pairCluster) run(t *testing.T, retry eventually.RetryFunc) {
	for _, n := range c.nodes {
		must.Do(t, n.Start())
	}
	if c.row["groups"] == "applied" {
		waitUntil(t, "quorate apply succeeds", 10*time.Second, func() bool {
			_, err := lab.RunCLI(t.Context(), c.binary, "apply", c.dir+"/document.yaml", "--socket", c.nodes[0].Socket)
			if err != nil && !strings.Contains(err.Error(), "not in a cluster") {
				t.Log(err)
			}
			return err == nil
		})
	}
	for _, n := range c.nodes {
		c.waitSettled(t)
		owners := c.owners()
		from := lab.Now()
		must.Do(t, n.Process().Kill())
		for _, g := range pairGroups {
			desc := fmt.Sprintf("a host other than the killed %s holds %s", n.Name, g)
			waitUntil(t, desc, 6*time.Second, func() bool {
				o := c.owners()[g]
				return o != "" && o != n.Name
			})
		}
		for _, g := range pairGroups {
			if owners[g] == n.Name {
				continue
			}
			for _, p := range c.probes[g] {
				tr := p.TraceBetween(from, lab.Now())
				outage := lab.Outage(tr.Replies, from, lab.Now()).Length()
				limit := 300*time.Millisecond + lab.LongestProbeGap(tr, from, lab.Now()).Length()
				if outage > limit {
					retry("killing %s caused an outage of %v for %v of group %s on %s, want at most %v",
						n.Name, outage, tr.Target, g, owners[g], limit)
				}
			}
		}
		must.Do(t, n.Start())
	}
	c.waitSettled(t)
}

// owners returns the host that currently holds each group. The name is empty unless exactly one
// host replies for all of the group's VIPs.
func (c *pairCluster) owners() map[string]string {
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

// hostOf returns the name of the host behind a reply. With vmac, every host replies with the
// virtual router's MAC address, so the sender is the running node that has the VIP.
func (c *pairCluster) hostOf(who string, a netip.Addr) (name string) {
	if c.row["vrrp"] != "vmac" {
		return who
	}
	for _, n := range c.nodes {
		all, _ := n.Host.Netlink().AddrList(nil, netlink.FAMILY_ALL) // callers poll, so errors can be ignored
		if slices.ContainsFunc(all, func(has netlink.Addr) bool { return has.IP.Equal(a.AsSlice()) }) &&
			n.Process().Running() {
			name = n.Name
		}
	}
	return name
}

// waitSettled waits until the cluster tolerates a failure, and every group is on the right host
// with its routes, rules and hooks.
func (c *pairCluster) waitSettled(t *testing.T) {
	t.Helper()
	var err error
	for begun := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if err = c.checkSettled(t.Context()); err == nil {
			return
		}
		if time.Since(begun) > 25*time.Second+eventually.Slack {
			t.Fatalf("timed out waiting for the cluster to settle: %v; logs are in %s", err, c.dir)
		}
	}
}

// checkSettled returns an error unless the cluster has settled. It queries the API first and runs
// the CLI only at the end, because starting a process is expensive.
func (c *pairCluster) checkSettled(ctx context.Context) error {
	for _, n := range c.nodes {
		var s nodestatus.Status
		if err := lab.GetJSON(ctx, n.Socket, "/v1/status", &s); err != nil {
			return err
		}
		summary := diagnose.Summarize(s, diagnose.Findings(s))
		if !strings.Contains(summary.Basis, ", tolerates 1 failure") {
			return fmt.Errorf("the status summary of %s = %+v, want it to tolerate 1 failure", n.Name, summary)
		}
	}
	owners := c.owners()
	for i, g := range pairGroups {
		o := owners[g]
		switch {
		case o == "":
			return fmt.Errorf("group %s has no owner or several, want exactly one", g)
		case c.row["checks"] == "one fails" && o == "n2":
			return fmt.Errorf("group %s is on n2, where its health check fails, want another node", g)
		case c.row["placement"] == "priority" && (o == "n1") == (c.row["checks"] == "weight"):
			return fmt.Errorf("group %s is on %s, want the node with the highest effective priority", g, o)
		}
		if err := errors.Join(c.checkRoutes(i, o), c.checkHooks(g, o)); err != nil {
			return err
		}
	}
	out, err := lab.RunCLI(ctx, c.binary, "status", "--socket", c.nodes[0].Socket)
	if !strings.Contains(string(out), ", tolerates 1 failure") {
		return fmt.Errorf("quorate status does not report that the cluster tolerates 1 failure (error: %w):\n%s",
			err, out)
	}
	return nil
}

// checkRoutes returns an error unless the routes and rules of group number i are on its owner's
// host and on no other.
func (c *pairCluster) checkRoutes(i int, owner string) error {
	if c.row["routes and rules"] != "both" {
		return nil
	}
	for _, n := range c.nodes {
		for _, a := range c.addresses(i) {
			family := nl.GetIPFamily(a.Addr().AsSlice())
			table := firstTable + i
			handle := n.Host.Netlink()
			routes, err := handle.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
			rules, err2 := handle.RuleListFiltered(family, &netlink.Rule{Table: table}, netlink.RT_FILTER_TABLE)
			if err := errors.Join(err, err2); err != nil {
				return err
			}
			route := len(routes) > 0
			rule := len(rules) > 0
			if want := n.Name == owner; route != want || rule != want {
				return fmt.Errorf("while %s holds %v, %s has its route: %t and its rule: %t, want both %t",
					owner, a, n.Name, route, rule, want)
			}
		}
	}
	return nil
}

// checkHooks returns an error unless the group's latest hook was "active" on its owner and on no
// other node. If there is a before_active hook, the owner must have run that too.
func (c *pairCluster) checkHooks(group, owner string) error {
	if c.row["hooks"] == "none" {
		return nil
	}
	log, err := os.ReadFile(c.dir + "/hooks")
	if err != nil {
		return err
	}
	last := map[string]string{}
	prepared := map[string]bool{} // by node: whether before_active has run since the last stop hook
	for line := range strings.Lines(string(log)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == group {
			last[f[1]] = f[2]
			if f[2] != "active" {
				prepared[f[1]] = f[2] == "before_active"
			}
		}
	}
	if c.row["hooks"] == "before_active" && !prepared[owner] {
		return fmt.Errorf("%s holds %s, but has not run before_active since its last stop hook", owner, group)
	}
	for _, n := range c.nodes {
		if (last[n.Name] == "active") != (n.Name == owner) {
			return fmt.Errorf("while %s holds %s, the latest hook on %s was %q, want active on the owner only",
				owner, group, n.Name, last[n.Name])
		}
	}
	return nil
}
