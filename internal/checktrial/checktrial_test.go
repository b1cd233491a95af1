package checktrial

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Keys of the group web, and of its health check app.
const (
	release   = "addresses: [10.0.0.200/24], when_all_fail: release, checks: [app]"
	keep      = "addresses: [10.0.0.200/24], when_all_fail: keep, checks: [app]"
	rightPort = `tcp: "127.0.0.1:80"`
	wrongPort = `tcp: "127.0.0.1:81"`
	ownerOnly = ", owner_only: true"
)

// web returns a configuration with the group web, and the health checks app and other.
func web(group, check string) string {
	return fmt.Sprintf("vips: {web: {%s}}\nchecks: {app: {%s}, other: {process: db}}\n", group, check)
}

// withGroup adds the group extra, which is not up, to a result of web.
func withGroup(text, keys string) string {
	return strings.Replace(text, "vips: {", "vips: {extra: {"+keys+"}, ", 1)
}

func parse(t *testing.T, text string) *fsm.Document {
	t.Helper()
	return new(must.Get(config.ParseDocument("f.yaml", []byte(text)))(t))
}

// pairStatus returns the status, as the witness w sees it, of a cluster in which n1 serves web.
func pairStatus() nodestatus.Status {
	return nodestatus.Status{
		Node: "w",
		Members: []nodestatus.MemberStatus{
			{Name: "n1", Address: "10.0.0.1:7950", Role: "member", Alive: true},
			{Name: "n2", Address: "10.0.0.2:7950", Role: "member", Alive: true},
			{Name: "w", Address: "10.5.0.3:7950", Role: "witness", Alive: true},
		},
		VIPs: []nodestatus.VIPStatus{{Name: "web", Owner: "n1", Open: true}},
	}
}

func describeQuery(q Query) string {
	switch {
	case q.Run != nil:
		return "run " + strings.Join(append([]string{q.Run.Name}, q.Replaces...), " for ")
	case q.Configured != "":
		return "read " + q.Configured
	}
	return "link " + q.Interface
}

func TestNewPlan(t *testing.T) {
	const script = "command: [/bin/check]"
	runOnBoth := []string{"n1 run app", "n2 run app"}
	readOnBoth := []string{"n1 read app", "n2 read app"}
	for name, tc := range map[string]struct {
		before, after string // before defaults to web(release, rightPort)
		edit          func(*nodestatus.Status)
		want          []string
	}{
		"changed target":  {after: web(release, wrongPort), want: runOnBoth},
		"shorter timeout": {after: web(release, rightPort+", timeout: 20ms"), want: runOnBoth},
		"longer timeout":  {after: web(release, rightPort+", timeout: 900ms")},
		"timing":          {after: web(release, rightPort+", interval: 5s, timeout: 500ms, rise: 7, fall: 9")},
		"selects_role":    {after: web(release, rightPort+", selects_role: true")},
		"weighted":        {after: web(release, wrongPort+", weight: -10")},
		"keep":            {after: web(keep, wrongPort)},
		"weight removed": {
			before: web(release, rightPort+", weight: -10"), after: web(release, rightPort), want: readOnBoth,
		},
		"change to release": {before: web(keep, rightPort), after: web(release, rightPort), want: readOnBoth},
		"release implied by a role check": {
			before: web("addresses: [10.0.0.200/24], checks: [app]", rightPort),
			after:  web("addresses: [10.0.0.200/24], checks: [app]", rightPort+", selects_role: true"),
			want:   readOnBoth,
		},
		"existing check newly listed": {
			after: web(strings.Replace(release, "[app]", "[app, other]", 1), rightPort),
			want:  []string{"n1 read app", "n1 read other", "n2 read app", "n2 read other"},
		},
		"owner_only": {after: web(release, wrongPort+ownerOnly), want: []string{"n1 run app"}},
		"owner_only removed": {
			before: web(release, rightPort+ownerOnly), after: web(release, rightPort), want: runOnBoth,
		},
		"tracked interface": {
			after: web(release+", track_interfaces: [eth1, {name: eth2, weight: -5}]", rightPort),
			want:  []string{"n1 read app", "n1 link eth1", "n2 read app", "n2 link eth1"},
		},
		"new group": {
			after: withGroup(web(release, rightPort), "addresses: [10.0.0.201/24], when_all_fail: release, checks: [other]"),
		},
		"command with another QUORATE_GROUP": {
			before: web(release, script),
			after:  withGroup(web(release, script), "addresses: [10.0.0.201/24], checks: [app]"),
		},
		"renamed command": {
			before: web(release, script), after: strings.ReplaceAll(web(release, script), "app", "new"),
			want: []string{"n1 run new for app", "n2 run new for app"},
		},
		"group is down": {after: web(release, wrongPort), edit: func(st *nodestatus.Status) { st.VIPs[0].Open = false }},
		"group is moving": {
			after: web(release, wrongPort),
			edit:  func(st *nodestatus.Status) { st.VIPs[0] = nodestatus.VIPStatus{Name: "web", Owner: "n2", Moving: true} },
			want:  runOnBoth,
		},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.before == "" {
				tc.before = web(release, rightPort)
			}
			st := pairStatus()
			if tc.edit != nil {
				tc.edit(&st)
			}
			var got []string
			for _, n := range NewPlan(parse(t, tc.before), parse(t, tc.after), st).Nodes {
				for _, q := range n.Queries {
					got = append(got, n.Name+" "+describeQuery(q))
				}
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Errorf("the queries of NewPlan() differ (-want +got):\n%s", diff)
			}
		})
	}
}

func TestJudge(t *testing.T) {
	const (
		twoChecks = "addresses: [10.0.0.200/24], when_all_fail: release, checks: [app, other]"
		hook      = ", hooks: {active: [/bin/start]}"
		route     = ", routes: [{to: 0.0.0.0/0, via: 10.0.0.254}]"
		excused   = "unless a VIP or route"
	)
	both := []string{"n1 run app", "n2 run app"}
	addsSubnet := func(check string) string { return withGroup(web(release, check), "addresses: [10.9.0.1/24]") }
	for name, tc := range map[string]struct {
		before, after string // the defaults are web(release, rightPort) and web(release, wrongPort)
		edit          func(st *nodestatus.Status)
		fails         []string
		silent        string // a node that returns nothing
		dials         string
		want          []string // the nodes in the outage of web
		warning       string
	}{
		"passes":               {},
		"fails everywhere":     {fails: both, want: []string{"n1", "n2"}},
		"fails on the standby": {fails: both[1:]},
		"fails on the owner":   {fails: both[:1]},
		"service that only a hook starts": {
			before: web(release+hook, rightPort), after: web(release+hook, wrongPort), fails: both[1:],
		},
		"hook changed too": {after: web(release+hook, wrongPort), fails: both, want: []string{"n1", "n2"}},
		"drained standby": {
			edit: func(st *nodestatus.Status) { st.Members[1].Drained = true }, fails: both[:1], want: []string{"n1"},
		},
		"standby is down": {
			edit: func(st *nodestatus.Status) { st.Members[1].Alive = false }, fails: both[:1], want: []string{"n1"},
		},
		"standby with priority 0": {
			after: web(release+", priority: {n2: 0}", wrongPort), fails: both[:1], want: []string{"n1"},
		},
		"drained owner passes": {edit: func(st *nodestatus.Status) { st.Members[0].Drained = true }, fails: both[1:]},
		"standby fails an unchanged check": {
			before: web(twoChecks, rightPort), after: web(twoChecks, wrongPort),
			fails: []string{"n1 run app", "n2 read other"}, want: []string{"n1", "n2"},
		},
		"only an unchanged check fails": {
			before: web(twoChecks, rightPort), after: web(twoChecks, wrongPort),
			fails: []string{"n1 read other", "n2 read other"},
		},
		"change to release": {
			before: web(keep, wrongPort), fails: []string{"n1 read app", "n2 read app"}, want: []string{"n1", "n2"},
		},
		"repair and change to release": {
			before: web(keep, wrongPort), after: web(release, rightPort),
			fails: []string{"n1 read app", "n2 read app"}, want: []string{"n1", "n2"},
		},
		"tracked interface": {
			after: web(release+", track_interfaces: [eth1]", rightPort),
			fails: []string{"n1 link eth1", "n2 link eth1"}, want: []string{"n1", "n2"},
		},
		"owner_only":           {after: web(release, wrongPort+ownerOnly), fails: both, want: []string{"n1"}},
		"owner_only with keep": {after: web(keep, wrongPort+ownerOnly), fails: both, warning: "web will move"},
		"no result":            {silent: "n2", warning: "n2: no result for check app"},
		"failure and no result": {
			fails: both, silent: "n2", warning: "web may go down: check app fails on n1",
		},
		"target is a new VIP": {
			after: withGroup(web(release, `tcp: "10.0.0.201:80"`), "addresses: [10.0.0.201/24]"),
			fails: both, warning: excused,
		},
		"target is a new IPv6 VIP": {
			after: withGroup(web(release, `http: "http://[fd00::1]:80/"`), `addresses: ["fd00::1/64"]`),
			fails: both, warning: excused,
		},
		"target is in a new subnet": {after: addsSubnet("icmp: 10.9.0.7"), fails: both, warning: excused},
		"argument is in a new subnet": {
			after: addsSubnet(`command: [/bin/sh, -c, "curl http://u:p@10.9.0.7:80/"]`), fails: both, warning: excused,
		},
		"name resolves into a new subnet": {
			after: addsSubnet(`tcp: "db.example:80"`), fails: both, dials: "10.9.0.7", warning: excused,
		},
		"target is behind a new route": {after: web(release+route, "icmp: 192.0.2.1"), fails: both, warning: excused},
		"target is behind an old route": {
			before: web(release+route, rightPort), after: web(release+route, "icmp: 192.0.2.1"),
			fails: both, want: []string{"n1", "n2"},
		},
		"loopback beside a new route": {after: web(release+route, wrongPort), fails: both, want: []string{"n1", "n2"}},
		"own subnet beside a new VIP and route": {
			after: withGroup(web(release+route, `tcp: "10.0.0.7:81"`), "addresses: [10.0.0.201/24]"),
			fails: both, want: []string{"n1", "n2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.before == "" {
				tc.before = web(release, rightPort)
			}
			if tc.after == "" {
				tc.after = web(release, wrongPort)
			}
			st := pairStatus()
			if tc.edit != nil {
				tc.edit(&st)
			}
			plan := NewPlan(parse(t, tc.before), parse(t, tc.after), st)
			results := map[string][]Result{}
			for _, n := range plan.Nodes {
				for _, q := range n.Queries {
					r := Result{Known: true}
					if slices.Contains(tc.fails, n.Name+" "+describeQuery(q)) {
						r.Failure = "refused"
						r.Target, _ = netip.ParseAddr(tc.dials)
					}
					results[n.Name] = append(results[n.Name], r)
				}
			}
			delete(results, tc.silent)
			verdict := plan.Judge(results)
			var got []string
			for _, o := range verdict.Outages {
				for _, f := range o.Failures {
					got = append(got, f.Node)
				}
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("Judge() has an outage with failures on %q, want %q", got, tc.want)
			}
			warnings := strings.Join(verdict.Warnings, "\n")
			if !strings.Contains(warnings, tc.warning) || tc.warning == "" && warnings != "" {
				t.Errorf("Judge() warns %q, want %q", warnings, tc.warning)
			}
		})
	}
}
