package metrics

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// The titles of the panels and of the annotation.
const (
	groupsDownTile   = "Groups down"
	twoOwnersTile    = "Groups with two owners"
	noQuorumTile     = "Nodes without quorum"
	nodesDownTile    = "Nodes down"
	findingsTile     = "Findings"
	downtimeGraph    = "Failover downtime"
	phasesGraph      = "Failover phases"
	transitionsGraph = "Groups acquired and released, by reason"
	ownerAnnotation  = "Changes of owner"
)

// samples is the result of a query: values by their labels, which are written without braces.
type samples map[string]float64

// tiles holds the values of the dashboard's tiles.
type tiles struct {
	groupsDown, twoOwners, noQuorum, nodesDown float64
	findings                                   samples
}

// noData is the value of a tile whose query returns nothing.
const noData = -1

// The values in the tile for the findings, which select its color.
const (
	gray = iota - 1
	green
	orange
	red
)

var (
	noFindings      = samples{`id="None"`: green}
	unknownFindings = samples{`id="No data"`: gray}
)

// A promCase collects series and the expected results of queries, for one run of promtool. All its
// clusters share one Prometheus and have the same instance names, so none may affect another.
type promCase struct {
	t              *testing.T
	board          dashboard
	series, checks []map[string]any
}

func newPromCase(t *testing.T) *promCase { return &promCase{t: t, board: readDashboard(t)} }

// addSeries adds a cluster. Each line has a series and its values, one for every 5 s.
func (c *promCase) addSeries(job string, lines ...string) {
	for _, line := range lines {
		series, values, _ := strings.Cut(line, " ")
		series = strings.Replace(series, "{", fmt.Sprintf("{job=%q,", job), 1)
		c.series = append(c.series, map[string]any{"series": series, "values": values})
	}
}

func (c *promCase) want(expr, at string, want samples) {
	list := []map[string]any{}
	for labels, value := range want {
		list = append(list, map[string]any{"labels": "{" + labels + "}", "value": value})
	}
	c.checks = append(c.checks, map[string]any{"expr": expr, "eval_time": at, "exp_samples": list})
}

// query returns the only query of a panel.
func (c *promCase) query(title, job, step string) string {
	c.t.Helper()
	queries := c.board.queries()[title]
	if len(queries) != 1 {
		c.t.Fatalf("the dashboard has %d queries for %q, want 1", len(queries), title)
	}
	return expand(queries[0], job, step)
}

func (c *promCase) wantTiles(job, at string, want tiles) {
	for title, value := range map[string]float64{
		groupsDownTile: want.groupsDown,
		twoOwnersTile:  want.twoOwners,
		noQuorumTile:   want.noQuorum,
		nodesDownTile:  want.nodesDown,
	} {
		result := samples{}
		if value != noData {
			result[""] = value
		}
		c.want(c.query(title, job, "15s"), at, result)
	}
	c.want(c.query(findingsTile, job, "15s"), at, want.findings)
}

// wantBars checks the sum of the bars in each series of a graph, to two decimals, from 30 s to
// 10 minutes. An event that is drawn twice therefore fails the check too.
func (c *promCase) wantBars(title, job, step string, want samples) {
	bars := fmt.Sprintf("(%s)[570s:%s]", c.query(title, job, step), step)
	c.want(fmt.Sprintf("round(sum without (job) (sum_over_time(%s)), 0.01)", bars), "10m", want)
}

func (c *promCase) run(ruleFiles ...string) {
	c.t.Helper()
	text := must.Get(json.Marshal(map[string]any{
		"rule_files":          ruleFiles,
		"evaluation_interval": "5s",
		"tests":               []map[string]any{{"interval": "5s", "input_series": c.series, "promql_expr_test": c.checks}},
	}))(c.t)
	file := filepath.Join(c.t.TempDir(), "cases.yaml")
	must.Do(c.t, os.WriteFile(file, text, 0o600))
	promtool(c.t, nil, "test", "rules", file)
}

// readRecording returns the series in a file in testdata.
func readRecording(t *testing.T, name string) []string {
	t.Helper()
	text := must.Get(os.ReadFile(filepath.Join("testdata", name)))(t)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "#") })
}

// TestRecordedFaults evaluates the dashboard and the alerts on the scrapes of real pairs.
// testdata/pair.series lists the faults and their times.
func TestRecordedFaults(t *testing.T) {
	tier.Long(t)
	c := newPromCase(t)
	isWitness := func(line string) bool { return strings.Contains(line, `instance="witness"`) }
	for _, cluster := range []struct {
		job     string
		series  []string
		targets float64
	}{
		{"quorate", slices.DeleteFunc(readRecording(t, "pair.series"), isWitness), 2},
		{"quorate-mixed", slices.DeleteFunc(readRecording(t, "mixed.series"), isWitness), 2},
		{"quorate-scraped-witness", readRecording(t, "pair.series"), 3},
	} {
		c.addSeries(cluster.job, cluster.series...)
		wantRecordedTiles(c, cluster.job, cluster.targets)
		wantRecordedGraphs(c, cluster.job)
	}
	// Both failovers took the normal time, although each new owner went down a minute later.
	c.want(`count_over_time(ALERTS{alertname=~"QuorateSlowFailover|QuorateFlapping"}[10m])`, "10m", nil)
	c.run(must.Get(filepath.Abs(rulesFile))(t))
}

func wantRecordedTiles(c *promCase, job string, targets float64) {
	const silent = `id="node-silent"`
	healthy := tiles{findings: noFindings}
	witnessDead := tiles{nodesDown: 1, findings: samples{silent: orange}}
	hostDead := tiles{nodesDown: 1, findings: samples{silent: orange, `id="standby"`: orange}}
	oneHostLeft := tiles{groupsDown: 1, noQuorum: 1, nodesDown: 2,
		findings: samples{silent: orange, `id="quorum"`: red, `id="group"`: red}}
	allDead := tiles{noData, noData, noData, targets, unknownFindings}

	c.wantTiles(job, "15s", healthy)
	c.wantTiles(job, "45s", witnessDead)
	c.wantTiles(job, "75s", healthy)
	c.wantTiles(job, "105s", hostDead)
	c.wantTiles(job, "140s", healthy)
	c.wantTiles(job, "165s", hostDead)
	c.wantTiles(job, "200s", healthy)
	c.wantTiles(job, "220s", oneHostLeft)
	c.wantTiles(job, "225s", allDead)
}

func wantRecordedGraphs(c *promCase, job string) {
	for _, step := range []string{"15s", "20s", "1m", "5m"} {
		c.wantBars(downtimeGraph, job, step, samples{`instance="n1"`: 3.04, `instance="n2"`: 3.04})
	}
	// One bar covers the whole recording. The longest wait was that of the first owner.
	c.wantBars(phasesGraph, job, "5m", samples{`phase="detect"`: 3, `phase="elect"`: 0.01,
		`phase="wait"`: 0.32, `phase="bind"`: 0, `phase="announce"`: 0})
	c.wantBars(transitionsGraph, job, "15s",
		samples{`instance="n1",reason="owner-lost"`: 1, `instance="n2",reason="owner-lost"`: 1})
	c.wantBars(ownerAnnotation, job, "15s", samples{`vip="web",reason="owner-lost"`: 2})
}

// TestDashboardCases evaluates the dashboard, without the rules, in states that the recordings lack.
func TestDashboardCases(t *testing.T) {
	tier.Long(t)
	c := newPromCase(t)
	addTileCases(c)
	addGraphCases(c)
	addClusterListCase(c)
	c.run()
}

func addTileCases(c *promCase) {
	member := nodeReport{"up": 1, "quorum": 1, `vip_active{vip="web"}`: 0,
		`member_alive{member="n1"}`: 1, `member_alive{member="n2"}`: 1}
	owner := member.with(`vip_active{vip="web"}`, 1)
	cutOff := member.with("quorum", 0).withFindings("outage", "quorum")
	hung := nodeReport{"up": 0}
	router := nodeReport{"up": 1, `vip_active{vip="web"}`: 1}
	var unscraped nodeReport

	for job, tc := range map[string]struct {
		nodes []nodeReport
		want  tiles
	}{
		"no targets":             {nil, tiles{noData, noData, noData, noData, unknownFindings}},
		"all daemons hang":       {[]nodeReport{hung, hung}, tiles{noData, noData, noData, 2, unknownFindings}},
		"a metrics port is shut": {[]nodeReport{owner, unscraped}, tiles{nodesDown: 1, findings: noFindings}},
		"election: vrrp":         {[]nodeReport{router}, tiles{noQuorum: noData, findings: noFindings}},
		"isolated standby": {[]nodeReport{owner, cutOff},
			tiles{noQuorum: 1, findings: samples{`id="quorum"`: orange}}},
		"isolated second owner": {
			[]nodeReport{owner, cutOff.with(`vip_active{vip="web"}`, 1).withFindings("unsafe", "without-proof")},
			tiles{twoOwners: 1, noQuorum: 1, findings: samples{`id="quorum"`: orange, `id="without-proof"`: red}}},
		"one finding with two grades": {
			[]nodeReport{owner.withFindings("outage", "check"), member.withFindings("warning", "check")},
			tiles{findings: samples{`id="check"`: red}}},
	} {
		for i, node := range tc.nodes {
			c.addSeries(job, fmt.Sprintf(`up{instance="n%d"} %g`, i+1, boolToFloat(node != nil)))
			for name, value := range node {
				family, labels, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
				c.addSeries(job, fmt.Sprintf(`quorate_%s{instance="n%d",%s} %d`, family, i+1, labels, value))
			}
		}
		c.wantTiles(job, "0s", tc.want)
	}
}

func addGraphCases(c *promCase) {
	const n1 = `instance="n1"`
	for job, tc := range map[string]struct {
		sum, count string
		step       string
		want       samples
	}{
		"failover after an earlier move":   {"0.008x20 3.048x20", "1x20 2x20", "15s", samples{n1: 3.04}},
		"move and failover in one bar":     {"0x10 0.008x10 3.048x20", "0x10 1x10 2x20", "5m", samples{n1: 3.04}},
		"two groups fail over together":    {"0x20 6.08x20", "0x20 2x20", "15s", samples{n1: 3.04}},
		"failover after a reboot":          {"9x10 stale _x9 0x5 3.04x9", "3x10 stale _x9 0x5 1x9", "15s", samples{n1: 3.04}},
		"failover during failed scrapes":   {"9x10 stale _x9 12.04x9", "3x10 stale _x9 4x9", "15s", samples{n1: 3.04}},
		"failed scrapes without failover":  {"9x10 stale _x9 9x9", "3x10 stale _x9 3x9", "15s", nil},
		"one scrape per minute":            {"0 _x11 0 _x11 3.04 _x11 3.04", "0 _x11 0 _x11 1 _x11 1", "15s", samples{n1: 3.04}},
		"failover at the edge of two bars": {"0x11 3.04x20", "0x11 1x20", "15s", samples{n1: 3.04}},
	} {
		c.addSeries(job,
			`quorate_failover_outage_seconds_sum{instance="n1"} `+tc.sum,
			`quorate_failover_outage_seconds_count{instance="n1"} `+tc.count)
		c.wantBars(downtimeGraph, job, tc.step, tc.want)
	}

	c.addSeries("planned move",
		`quorate_vip_transitions_total{instance="n1",vip="web",reason="move"} 4x11 5x20`,
		`quorate_vip_transitions_total{instance="n2",vip="web",reason="move"} _x11 0 1x20`)
	c.wantBars(transitionsGraph, "planned move", "1m", samples{n1 + `,reason="move"`: 1, `instance="n2",reason="move"`: 1})
	c.wantBars(ownerAnnotation, "planned move", "1m", samples{`vip="web",reason="move"`: 1})
}

// addClusterListCase checks that a dead cluster stays in the list of clusters. Otherwise Grafana
// would select another one, which may be healthy.
func addClusterListCase(c *promCase) {
	c.addSeries("quorate-long-dead", `up{instance="n1"} 0x120`)
	c.addSeries("just-died", `up{instance="n1"} 1 0x119`, `quorate_build_info{instance="n1"} 1 stale`)
	c.addSeries("node-exporter", `up{instance="n1"} 1x120`)
	var query string
	for _, variable := range c.board.Templating.List {
		if variable.Name == "job" {
			query = strings.TrimPrefix(variable.Definition, "query_result")
		}
	}
	c.want(expand(query, "", ""), "10m", samples{`job="quorate-long-dead"`: 1, `job="just-died"`: 1})
}
