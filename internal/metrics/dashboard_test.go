package metrics

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// A dashboard holds the parts of the Grafana dashboard that the tests read.
type dashboard struct {
	Panels      []panel
	Annotations struct{ List []struct{ Name, Expr string } }
	Templating  struct {
		List []struct{ Name, Definition string }
	}
}

type panel struct {
	Title, Type string
	Targets     []struct{ Expr string }
	FieldConfig struct {
		Defaults struct{ Thresholds struct{ Steps []threshold } }
	}
}

// A threshold gives a color to the values from Value up. The first one has no Value.
type threshold struct {
	Color string
	Value *float64
}

func readDashboard(t *testing.T) dashboard {
	t.Helper()
	var d dashboard
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile("../../deploy/grafana/quorate.json"))(t), &d))
	return d
}

// queries returns the queries of the panels and annotations, by title.
func (d dashboard) queries() map[string][]string {
	all := map[string][]string{}
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			all[p.Title] = append(all[p.Title], target.Expr)
		}
	}
	for _, a := range d.Annotations.List {
		all[a.Name] = append(all[a.Name], a.Expr)
	}
	return all
}

// expand replaces the variables in a query, as Grafana does for a graph with the given step.
func expand(query, job, step string) string {
	return strings.NewReplacer("$job", job, "$vip", ".*", "$__interval", step, "$__rate_interval", "1m",
		"$__range", "3h").Replace(query)
}

// selector matches a metric in a query, and captures its name and its labels.
var selector = regexp.MustCompile(`\b(quorate_[a-z_]+|up)\b(\{[^}]*\})?`)

// TestDashboard checks that the dashboard's queries are valid, use only metrics that a node
// exports, and read only the selected cluster.
func TestDashboard(t *testing.T) {
	board := readDashboard(t)
	if len(board.Panels) < 10 {
		t.Errorf("the dashboard has %d panels, want at least 10", len(board.Panels))
	}
	all := familyNames(t)
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for title, queries := range board.queries() {
		for _, query := range queries {
			for _, match := range selector.FindAllStringSubmatch(query, -1) {
				name, labels := match[1], match[2]
				if name != "up" && !all[familyOf(name, all)] {
					t.Errorf("the panel %q uses the metric %s, which no node exports", title, name)
				}
				if !strings.Contains(labels, `job="$job"`) {
					t.Errorf(`the panel %q reads %s of all clusters, want job="$job"`, title, match[0])
				}
			}
			rules += fmt.Sprintf("  - record: panel:%d\n    expr: %q\n",
				strings.Count(rules, "record"), expand(query, "quorate", "15s"))
		}
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	must.Do(t, os.WriteFile(file, []byte(rules), 0o600))
	promtool(t, nil, "check", "rules", file)
}

// TestTileColors checks that a tile is green only for the value 0. Grafana gives a tile without
// data the color of its first threshold.
func TestTileColors(t *testing.T) {
	for _, p := range readDashboard(t).Panels {
		if p.Type != "stat" {
			continue
		}
		var steps []string
		for _, s := range p.FieldConfig.Defaults.Thresholds.Steps {
			if s.Value == nil {
				steps = append(steps, s.Color)
			} else {
				steps = append(steps, fmt.Sprintf("%g %s", *s.Value, s.Color))
			}
		}
		want := "gray, 0 green, 1 red"
		if p.Title == findingsTile {
			want = "gray, 0 green, 1 orange, 2 red"
		}
		if got := strings.Join(steps, ", "); got != want {
			t.Errorf("the thresholds of the tile %q = %q, want %q", p.Title, got, want)
		}
	}
}
