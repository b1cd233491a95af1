package metrics

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

const (
	rulesFile = "../../deploy/prometheus/quorate.rules.yaml"
	casesFile = "../../deploy/prometheus/quorate.rules.test.yaml"
	// manual is where the documentation can be read that alerts name.
	manual = "https://github.com/quorate/quorate/blob/main/docs/"
)

// families are the names of all that a node shows.
func families(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	m := newFake().metrics()
	m.Transition(core.Transition{Group: "web", To: "active"})
	ch := make(chan *prometheus.Desc)
	go func() {
		m.Describe(ch)
		close(ch)
	}()
	name := regexp.MustCompile(`fqName: "([a-z_]+)"`)
	for d := range ch {
		names[name.FindStringSubmatch(d.String())[1]] = true
	}
	return names
}

var quorateName = regexp.MustCompile(`quorate_[a-z_]+`)

// base is a family's name of one of its series'.
func base(name string, all map[string]bool) string {
	for _, suffix := range []string{"_bucket", "_sum", "_count"} {
		if b, ok := strings.CutSuffix(name, suffix); ok && all[b] {
			return b
		}
	}
	return name
}

// TestRules checks that the alerting rules parse and use only metrics that a node exports.
func TestRules(t *testing.T) {
	text := must.Get(os.ReadFile(rulesFile))(t)
	var rules struct {
		Groups []struct {
			Name  string `yaml:"name"`
			Rules []struct {
				Alert       string            `yaml:"alert"`
				Expr        string            `yaml:"expr"`
				For         string            `yaml:"for"`
				Labels      map[string]string `yaml:"labels"`
				Annotations map[string]string `yaml:"annotations"`
			} `yaml:"rules"`
		} `yaml:"groups"`
	}
	d := yaml.NewDecoder(strings.NewReader(string(text)))
	d.KnownFields(true)
	must.Do(t, d.Decode(&rules))
	all := families(t)
	seen := map[string]bool{}
	for _, g := range rules.Groups {
		for _, r := range g.Rules {
			if seen[r.Alert] || !strings.HasPrefix(r.Alert, "Quorate") {
				t.Errorf("alert %q is there twice, or has no name of ours", r.Alert)
			}
			seen[r.Alert] = true
			used := quorateName.FindAllString(r.Expr, -1)
			for _, name := range used {
				if !all[base(name, all)] {
					t.Errorf("%s: there is no metric %s", r.Alert, name)
				}
			}
			for _, pair := range []string{"()", "[]", "{}"} {
				if strings.Count(r.Expr, pair[:1]) != strings.Count(r.Expr, pair[1:]) {
					t.Errorf("%s: the brackets %s of %s do not match", r.Alert, pair, r.Expr)
				}
			}
			if _, err := time.ParseDuration(r.For); len(used) == 0 || r.For != "" && err != nil {
				t.Errorf("%s: expr %q, for %q", r.Alert, r.Expr, r.For)
			}
			if s := r.Labels["severity"]; s != "critical" && s != "warning" || r.Annotations["summary"] == "" ||
				r.Annotations["description"] == "" {
				t.Errorf("%s: severity %q, annotations %v", r.Alert, s, r.Annotations)
			}
			if page := r.Annotations["runbook_url"]; !strings.HasPrefix(page, manual) || !helps(t, page) {
				t.Errorf("%s: runbook_url %q is no heading of the manual", r.Alert, page)
			}
		}
	}
	if len(seen) < 10 {
		t.Errorf("%d alerts", len(seen))
	}
	cases := must.Get(os.ReadFile(casesFile))(t)
	page := must.Get(os.ReadFile("../../docs/monitoring.md"))(t)
	for alert := range seen {
		if !strings.Contains(string(page), "| `"+alert+"` |") {
			t.Errorf("docs/monitoring.md has no row for %s", alert)
		}
		if !strings.Contains(string(cases), `alertname="`+alert+`"`) {
			t.Errorf("%s has no case in %s", alert, casesFile)
		}
	}
	promtool(t, nil, "check", "rules", rulesFile)
	promtool(t, nil, "test", "rules", casesFile)
}

// promtool runs Prometheus' validation tool in a subtest, which is skipped if the tool is missing.
func promtool(t *testing.T, input io.Reader, args ...string) {
	t.Helper()
	t.Run("promtool", func(t *testing.T) {
		path, err := exec.LookPath("promtool")
		if err != nil {
			t.Skip("needs promtool (apt-get install prometheus)")
		}
		cmd := exec.CommandContext(t.Context(), path, args...)
		cmd.Stdin = input
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	})
}

// helps reports whether an address is of a heading in the manual that is there.
func helps(t *testing.T, address string) bool {
	t.Helper()
	page, anchor, _ := strings.Cut(strings.TrimPrefix(address, manual), "#")
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Error(err)
		return false
	}
	for line := range strings.Lines(string(text)) {
		heading := strings.ToLower(strings.TrimSpace(strings.TrimLeft(line, "#")))
		if strings.HasPrefix(line, "#") &&
			noAnchor.ReplaceAllString(strings.ReplaceAll(heading, " ", "-"), "") == anchor {
			return true
		}
	}
	return false
}

var noAnchor = regexp.MustCompile(`[^a-z0-9_-]`)

// TestDashboard checks that the dashboard's queries are valid and use only metrics that a node
// exports.
func TestDashboard(t *testing.T) {
	text := must.Get(os.ReadFile("../../deploy/grafana/quorate.json"))(t)
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	must.Do(t, json.Unmarshal(text, &board))
	all := families(t)
	rules := "groups:\n- name: dashboard\n  rules:\n"
	fill := strings.NewReplacer("$job", "quorate", "$vip", ".*", "$__rate_interval", "1m")
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			for _, name := range quorateName.FindAllString(target.Expr, -1) {
				if !all[base(name, all)] {
					t.Errorf("%s: there is no metric %s", p.Title, name)
				}
			}
			rules += fmt.Sprintf("  - record: panel:%d\n    expr: %q\n",
				strings.Count(rules, "record"), fill.Replace(target.Expr))
		}
	}
	if len(board.Panels) < 10 {
		t.Errorf("%d panels", len(board.Panels))
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	must.Do(t, os.WriteFile(file, []byte(rules), 0o600))
	promtool(t, nil, "check", "rules", file)
}

// TestDocumented checks that the documentation lists exactly the metrics that exist.
func TestDocumented(t *testing.T) {
	text := must.Get(os.ReadFile("../../docs/metrics.md"))(t)
	all := families(t)
	documented := map[string]bool{}
	// The metrics of a shared witness come from another process.
	nodeMetrics, _, _ := strings.Cut(string(text), "\n## Shared witness\n")
	for _, name := range quorateName.FindAllString(nodeMetrics, -1) {
		documented[base(name, all)] = true
	}
	for name := range all {
		if !documented[name] {
			t.Errorf("docs/metrics.md does not have %s", name)
		}
	}
	for name := range documented {
		if !all[name] {
			t.Errorf("docs/metrics.md has %s, which no node shows", name)
		}
	}
}

// sample is a line of a scrape: name, labels, value.
var sample = regexp.MustCompile(`(?m)^(quorate_\w+)(?:\{(.*)\})? (\S+)$`)

// TestReleasedRulesStillWork: rules that were written against a release still ask for metrics that
// there are, and raise their alerts by what a node of this version shows.
func TestReleasedRulesStillWork(t *testing.T) {
	files, err := filepath.Glob("../../tests/compat/testdata/*/written/rules.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, error %v", len(files), err)
	}
	all := families(t)
	series := inputSeries(scrape(t, newFake().metrics()))
	for _, file := range files {
		text := must.Get(os.ReadFile(file))(t)
		for line := range strings.Lines(string(text)) {
			for _, name := range quorateName.FindAllString(line, -1) {
				if strings.Contains(line, "expr:") && !all[base(name, all)] {
					t.Errorf("%s: there is no %s any more: %s", file, name, line)
				}
			}
		}
		kept := must.Get(filepath.Abs(file))(t)
		cases := filepath.Join(t.TempDir(), "cases.yaml")
		expected := fmt.Appendf(nil, keptCase, kept, series)
		if strings.Contains(string(text), "alert: QuorateOutage") { // one alert for each id of a finding
			expected = append(expected, `          - {labels: '{alertname="QuorateOutage"}', value: 3}`+"\n"...)
		}
		must.Do(t, os.WriteFile(cases, expected, 0o644))
		promtool(t, nil, "test", "rules", cases)
	}
}

// keptCase has the alerts that the fake node is to raise: nobody has the group db, web is held
// without proof, and something is wrong.
const keptCase = `rule_files: [%s]
tests:
  - interval: 15s
    input_series:
%s
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="QuorateVIPUnheld"}', value: 1}
          - {labels: '{alertname="QuorateWithoutProof"}', value: 1}
          - {labels: '{alertname="QuorateProblem"}', value: 2}
`

// inputSeries converts a scrape to promtool input series that stay constant for ten minutes.
func inputSeries(scraped string) string {
	var series strings.Builder
	for _, s := range sample.FindAllStringSubmatch(scraped, -1) {
		fmt.Fprintf(&series, "      - {series: '%s{job=\"quorate\", instance=\"n1\", %s}', values: '%sx40'}\n",
			s[1], s[2], s[3])
	}
	return series.String()
}

// TestDerivedProblemsAlert checks that a missing standby and a blocking host setting are each
// counted once, and fire QuorateProblem with the current rules and with those of earlier releases.
func TestDerivedProblemsAlert(t *testing.T) {
	files := append(must.Get(filepath.Glob("../../tests/compat/testdata/*/written/rules.yaml"))(t), rulesFile)
	for id, change := range map[string]func(*nodestatus.Status){
		"standby": func(s *nodestatus.Status) { s.VIPs[0].NoStandby = true },
		"arp-ignore": func(s *nodestatus.Status) {
			s.Settings = []nodestatus.SettingStatus{{ID: "arp-ignore", Description: "arp_ignore is 8"}}
		},
	} {
		t.Run(id, func(t *testing.T) {
			f := newFake()
			f.status = nodestatus.Status{
				Node:      "n1",
				ClusterID: "fedc",
				Leader:    "n1",
				State:     nodestatus.NodeRunning,
				Election:  nodestatus.ElectionRaft,
				Quorum:    true,
				Ready:     true,
				VIPs: []nodestatus.VIPStatus{
					{Name: "web", Owner: "n1", State: nodestatus.GroupActive, Open: true},
				},
			}
			for _, name := range []string{"n1", "n2", "n3"} {
				f.status.Members = append(f.status.Members, nodestatus.MemberStatus{
					Name:  name,
					Voter: true,
					Alive: true,
					Ready: true,
				})
			}
			change(&f.status)
			f.status.Problems = diagnose.DerivedProblems(f.status) // as the daemon does
			scraped := scrape(t, f.metrics())
			want(t, scraped, "quorate_problems 1", `quorate_findings{grade="warning",id="`+id+`"} 1`)
			if n := strings.Count(scraped, "\nquorate_findings{"); n != 1 {
				t.Errorf("%d kinds of findings, want 1", n)
			}
			for _, file := range files {
				cases := filepath.Join(t.TempDir(), "cases.yaml")
				rules := must.Get(filepath.Abs(file))(t)
				must.Do(t, os.WriteFile(cases, fmt.Appendf(nil, problemCase, rules, inputSeries(scraped)), 0o644))
				promtool(t, nil, "test", "rules", cases)
			}
		})
	}
}

// problemCase expects QuorateProblem to be the only alert that fires.
const problemCase = `rule_files: [%s]
tests:
  - interval: 15s
    input_series:
%s
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="QuorateProblem"}', value: 1}
`
