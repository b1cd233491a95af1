package config

import (
	"regexp"
	"slices"
	"testing"
)

func TestReferenceIsCurrent(t *testing.T) {
	checkGenerated(t, "../../docs/configuration-reference.md", Reference())
}

func TestReferenceScopeAndEffect(t *testing.T) {
	text := Reference()
	for name, want := range map[string]string{
		"vips":      "cluster-wide | apply",
		"addresses": "cluster-wide | apply",
		"rise":      "cluster-wide | apply",
		"active":    "cluster-wide | apply",
		"peers":     "node-local | reload",
		"level":     "node-local | reload",
		"lease":     "node-local | restart",
		"neighbors": "node-local | restart",
	} {
		pattern := regexp.MustCompile("(?m)^\\| `" + name + "` \\|[^|]+\\|[^|]+\\| ([^|]+\\|[^|]+) \\|")
		row := pattern.FindStringSubmatch(text)
		if row == nil || row[1] != want {
			t.Errorf("Reference() row for the key %s = %q, want the scope and effect %q", name, row, want)
		}
	}
}

// TestClusterWideKeys checks the reference's list against the fields that the keys are stored in.
func TestClusterWideKeys(t *testing.T) {
	inDocument := regexp.MustCompile(`^Document\.`)
	for _, k := range topKeys.keys {
		if got, want := slices.Contains(clusterWideKeys, k.name), inDocument.MatchString(k.field); got != want {
			t.Errorf("clusterWideKeys lists the key %s = %v, want %v (exactly the keys stored in Config.Document)",
				k.name, got, want)
		}
	}
}
