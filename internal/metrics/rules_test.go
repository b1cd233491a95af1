package metrics

import (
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
	"github.com/quorate/quorate/tests/testutil/releases"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	rulesFile = "../../deploy/prometheus/quorate.rules.yaml"
	casesFile = "../../deploy/prometheus/quorate.rules.test.yaml"
	// manual is the base URL of the documentation that alerts link to.
	manual = "https://github.com/quorate/quorate/blob/main/docs/"
)

// familyNames returns the names of all metric families that a node exports.
func familyNames(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	m := newFakeNode().metrics()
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

// familyOf returns the name of the family to which a series belongs.
func familyOf(name string, all map[string]bool) string {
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
				Record      string            `yaml:"record"`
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
	all := familyNames(t)
	seen := map[string]bool{}
	for _, g := range rules.Groups {
		for _, r := range g.Rules {
			used := quorateName.FindAllString(r.Expr, -1)
			for _, name := range used {
				if !all[familyOf(name, all)] {
					t.Errorf("the rule %s uses the metric %s, which no node exports", r.Alert+r.Record, name)
				}
			}
			if r.Record != "" {
				continue
			}
			if seen[r.Alert] || !strings.HasPrefix(r.Alert, "Quorate") {
				t.Errorf("the alert name %q is a duplicate or lacks the prefix Quorate", r.Alert)
			}
			seen[r.Alert] = true
			for _, pair := range []string{"()", "[]", "{}"} {
				if strings.Count(r.Expr, pair[:1]) != strings.Count(r.Expr, pair[1:]) {
					t.Errorf("the alert %s has unbalanced %s in its expression %s", r.Alert, pair, r.Expr)
				}
			}
			if _, err := time.ParseDuration(r.For); len(used) == 0 || r.For != "" && err != nil {
				t.Errorf("the alert %s has expr %q and for %q, want a quorate metric and a valid duration",
					r.Alert, r.Expr, r.For)
			}
			if s := r.Labels["severity"]; s != "critical" && s != "warning" || r.Annotations["summary"] == "" ||
				r.Annotations["description"] == "" {
				t.Errorf("the alert %s has severity %q and annotations %v, want critical or warning, a summary and a description",
					r.Alert, s, r.Annotations)
			}
			if page := r.Annotations["runbook_url"]; !strings.HasPrefix(page, manual) || !headingExists(t, page) {
				t.Errorf("the alert %s has runbook_url %q, want a link to a heading in the manual", r.Alert, page)
			}
		}
	}
	if len(seen) < 10 {
		t.Errorf("the rules file has %d alerts, want at least 10", len(seen))
	}
	cases := must.Get(os.ReadFile(casesFile))(t)
	page := must.Get(os.ReadFile("../../docs/monitoring.md"))(t)
	for alert := range seen {
		if !strings.Contains(string(page), "| `"+alert+"` |") {
			t.Errorf("docs/monitoring.md has no row for the alert %s", alert)
		}
		if !strings.Contains(string(cases), `alertname="`+alert+`"`) {
			t.Errorf("the alert %s has no test case in %s", alert, casesFile)
		}
	}
	promtool(t, nil, "check", "rules", rulesFile)
}

// TestRuleCases evaluates the alerting rules on the time series of their test cases.
func TestRuleCases(t *testing.T) {
	tier.Long(t)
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
			t.Errorf("promtool %s failed: %v\n%s", strings.Join(args, " "), err, out)
		}
	})
}

// headingExists reports whether a URL refers to an existing heading in the manual.
func headingExists(t *testing.T, address string) bool {
	t.Helper()
	page, anchor, _ := strings.Cut(strings.TrimPrefix(address, manual), "#")
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Errorf("reading the page that %s links to: %v", address, err)
		return false
	}
	for line := range strings.Lines(string(text)) {
		heading := strings.ToLower(strings.TrimSpace(strings.TrimLeft(line, "#")))
		if strings.HasPrefix(line, "#") &&
			nonAnchorChars.ReplaceAllString(strings.ReplaceAll(heading, " ", "-"), "") == anchor {
			return true
		}
	}
	return false
}

var nonAnchorChars = regexp.MustCompile(`[^a-z0-9_-]`)

// TestDocumented checks that the documentation lists exactly the metrics that exist.
func TestDocumented(t *testing.T) {
	text := must.Get(os.ReadFile("../../docs/metrics.md"))(t)
	all := familyNames(t)
	documented := map[string]bool{}
	// The metrics of a shared witness come from another process.
	nodeMetrics, _, _ := strings.Cut(string(text), "\n## Shared witness\n")
	for _, name := range quorateName.FindAllString(nodeMetrics, -1) {
		documented[familyOf(name, all)] = true
	}
	for name := range all {
		if !documented[name] {
			t.Errorf("docs/metrics.md does not document the exported metric %s", name)
		}
	}
	for name := range documented {
		if !all[name] {
			t.Errorf("docs/metrics.md documents %s, which no node exports", name)
		}
	}
}

// sample matches a line of a scrape, and captures the name, the labels and the value.
var sample = regexp.MustCompile(`(?m)^(quorate_\w+)(?:\{(.*)\})? (\S+)$`)

// releasedRulesFile is the copy of rulesFile that the last release shipped.
var releasedRulesFile = filepath.Join("../../tests/compat/testdata", releases.Last().Commit, "written/rules.yaml")

// TestReleasedRulesStillWork checks that the alerting rules of the last release use only metrics
// that still exist, and still fire on what a node of this version exports.
func TestReleasedRulesStillWork(t *testing.T) {
	all := familyNames(t)
	for line := range strings.Lines(string(must.Get(os.ReadFile(releasedRulesFile))(t))) {
		for _, name := range quorateName.FindAllString(line, -1) {
			if strings.Contains(line, "expr:") && !all[familyOf(name, all)] {
				t.Errorf("%s uses the metric %s, which is no longer exported: %s", releasedRulesFile, name, line)
			}
		}
	}
	rules := must.Get(filepath.Abs(releasedRulesFile))(t)
	series := inputSeries(scrape(t, newFakeNode().metrics()))
	cases := filepath.Join(t.TempDir(), "cases.yaml")
	must.Do(t, os.WriteFile(cases, fmt.Appendf(nil, releasedRulesCase, rules, series), 0o644))
	promtool(t, nil, "test", "rules", cases)
}

// releasedRulesCase lists the alerts that the fake node must trigger: no node holds db, web is held
// unconfirmed, a hook has failed, and the node reports problems. QuorateOutage fires once per finding id.
const releasedRulesCase = `rule_files: [%s]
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
          - {labels: '{alertname="QuorateOutage"}', value: 3}
          - {labels: '{alertname="QuorateHookFailed"}', value: 1}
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
// counted once, and fire QuorateProblem with the current rules and with those of the last release.
func TestDerivedProblemsAlert(t *testing.T) {
	files := []string{releasedRulesFile, rulesFile}
	for id, change := range map[string]func(*nodestatus.Status){
		"standby": func(s *nodestatus.Status) { s.VIPs[0].NoStandby = true },
		"arp-ignore": func(s *nodestatus.Status) {
			s.Settings = []nodestatus.SettingStatus{{ID: "arp-ignore", Description: "arp_ignore is 8"}}
		},
	} {
		t.Run(id, func(t *testing.T) {
			f := newFakeNode()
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
			f.status.AppendProblems(diagnose.DerivedProblems(f.status)...) // as the daemon does
			scraped := scrape(t, f.metrics())
			wantLines(t, scraped, "quorate_problems 1", `quorate_findings{grade="warning",id="`+id+`"} 1`)
			if n := strings.Count(scraped, "\nquorate_findings{"); n != 1 {
				t.Errorf("the scrape has %d quorate_findings series, want 1", n)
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
