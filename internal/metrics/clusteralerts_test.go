package metrics

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// A nodeReport holds the values of one node's series, by name without the prefix quorate_.
type nodeReport map[string]int

// with returns a copy of r with one value changed.
func (r nodeReport) with(series string, value int) nodeReport {
	out := maps.Clone(r)
	out[series] = value
	return out
}

func (r nodeReport) withFindings(grade string, ids ...string) nodeReport {
	for _, id := range ids {
		r = r.with(fmt.Sprintf("findings{grade=%q,id=%q}", grade, id), 1)
	}
	return r
}

// TestClusterAlerts checks which alerts fire when the nodes of a cluster disagree, or some are not
// scraped. Each case is a job in the same Prometheus, so no cluster may affect another's alerts.
func TestClusterAlerts(t *testing.T) {
	const (
		web, n1, n2  = `vip_active{vip="web"}`, `member_alive{member="n1"}`, `member_alive{member="n2"}`
		noLAN        = `vip_no_lan{vip="web"}`
		ownerFailing = `vip_owner_failing{vip="web"}`
		hookFailed   = `vip_hook_failed{vip="web"}`
	)
	standby := nodeReport{"quorum": 1, "raft_leader": 0, "voters_may_fail": 1, web: 0,
		n1: 1, n2: 1, `member_alive{member="n3"}`: 1}
	leader := standby.with("raft_leader", 1)
	owner := leader.with(web, 1)
	cutOff := standby.with("quorum", 0).with("voters_may_fail", -1).with(n1, 0).with(n2, 0).
		withFindings("outage", "quorum", "group")
	restarted := nodeReport{"quorum": 0, "raft_leader": 0}.withFindings("outage", "quorum")
	faultyRouter := nodeReport{web: 0}.withFindings("outage", "group", "check")

	cases := map[string]struct {
		nodes []nodeReport
		want  string
	}{
		"healthy":          {[]nodeReport{owner, standby, standby}, ""},
		"isolated standby": {[]nodeReport{owner, standby, cutOff}, "NoQuorum"},
		"isolated standby with outdated state": {[]nodeReport{owner, standby,
			cutOff.with(noLAN, 1).with(ownerFailing, 1).with(hookFailed, 1).with(`vip_active{vip="deleted"}`, 0)},
			"NoQuorum"},
		"isolated standby whose stop hook failed": {[]nodeReport{owner, standby,
			cutOff.with(hookFailed, 1).withFindings("warning", "stop-hook-failed")}, "HookFailed NoQuorum"},
		"isolated standby, and the owner is not scraped": {[]nodeReport{standby.with(n2, 0), cutOff}, "NoQuorum"},
		"isolated node that holds the VIP too": {[]nodeReport{owner, standby,
			cutOff.with(web, 1).with(ownerFailing, 1).withFindings("unsafe", "without-proof")},
			"NoQuorum Outage OwnerFailing VIPHeldTwice"},
		"no node has quorum":               {[]nodeReport{cutOff, cutOff, cutOff}, "NoLeader NoQuorum Outage VIPUnheld"},
		"only a cut-off node is scraped":   {[]nodeReport{cutOff}, "NoLeader NoQuorum Outage VIPUnheld"},
		"no quorum since a restart":        {[]nodeReport{restarted}, "NoLeader NoQuorum Outage"},
		"the serving owner is not scraped": {[]nodeReport{standby, standby}, ""},
		"the owner is dead": {[]nodeReport{leader.with(n1, 0).withFindings("outage", "group", "node-silent"),
			standby.with(n1, 0)}, "Outage VIPUnheld"},
		"the owner is not scraped and does not serve": {[]nodeReport{leader.withFindings("outage", "group"), standby},
			"Outage VIPUnheld"},
		"no leader, and a node is not scraped": {[]nodeReport{standby.with(web, 1).withFindings("warning", "quorum"),
			standby}, "NoLeader"},
		"one node wrongly reports the VIP as down": {[]nodeReport{owner, standby,
			standby.withFindings("outage", "group")}, ""},
		"only the owner sees that clients get no reply": {[]nodeReport{owner.withFindings("outage", "arp-ignore"),
			standby, standby}, "Outage"},
		"a minority sees no fault tolerance": {[]nodeReport{owner, standby, standby.with("voters_may_fail", 0)}, ""},
		"a majority sees no fault tolerance": {[]nodeReport{owner.with("voters_may_fail", 0), standby,
			standby.with("voters_may_fail", 0)}, "NoneMayFail"},
		"a VRRP backup is faulty":     {[]nodeReport{{web: 1}, faultyRouter}, ""},
		"all VRRP routers are faulty": {[]nodeReport{faultyRouter, faultyRouter}, "Outage VIPUnheld"},
	}

	type object = map[string]any
	var series, checks []object
	for job, tc := range cases {
		for i, node := range tc.nodes {
			for name, value := range node {
				family, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
				series = append(series, object{
					"series": fmt.Sprintf(`quorate_%s{job=%q,instance="n%d",%s}`, family, job, i, labels),
					"values": fmt.Sprintf("%d+0x12", value),
				})
			}
		}
		want := []object{}
		for alert := range strings.FieldsSeq(tc.want) {
			want = append(want, object{"labels": `{alertname="Quorate` + alert + `"}`, "value": 1})
		}
		checks = append(checks, object{
			"expr":        fmt.Sprintf(`group by (alertname) (ALERTS{alertstate="firing",job=%q})`, job),
			"eval_time":   "12m",
			"exp_samples": want,
		})
	}
	text := must.Get(json.Marshal(object{
		"rule_files": []string{must.Get(filepath.Abs(rulesFile))(t)},
		"tests":      []object{{"interval": "1m", "input_series": series, "promql_expr_test": checks}},
	}))(t)
	file := filepath.Join(t.TempDir(), "cases.yaml")
	must.Do(t, os.WriteFile(file, text, 0o600))
	promtool(t, nil, "test", "rules", file)
}
