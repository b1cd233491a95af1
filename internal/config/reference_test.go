package config

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestReferenceIsCurrent(t *testing.T) {
	checkGenerated(t, "../../docs/configuration-reference.md", referencePage())
}

// keyFacts is what the reference says about a key in the line above its table.
type keyFacts struct {
	scope    string
	withVRRP bool // the key is supported with election: vrrp
}

var (
	scopeLinePattern = regexp.MustCompile(
		"(?m)^Scope: \\*\\*(.+)\\*\\*\\.(?: Not supported with `election: vrrp`: (.+)\\.)?$")
	keyRowPattern = regexp.MustCompile("(?m)^\\| `(\\w+)` \\|")
)

// readReference returns the facts that a reader finds on the reference page, by the path of the key.
func readReference(t *testing.T) map[string]keyFacts {
	t.Helper()
	facts := map[string]keyFacts{}
	for _, text := range regexp.MustCompile(`(?m)^###? `).Split(referencePage(), -1)[1:] {
		heading, _, _ := strings.Cut(text, "\n")
		var sectionPath string // empty for the top level, whose headings are plain text
		if strings.HasPrefix(heading, "`") {
			sectionPath = strings.Trim(heading, "`") + "."
		}
		line := scopeLinePattern.FindStringSubmatch(text)
		for _, row := range keyRowPattern.FindAllStringSubmatch(text, -1) {
			if line == nil {
				t.Fatalf("the table under %q has no line with its scope, want one that matches %s",
					heading, scopeLinePattern)
			}
			name, unsupported := row[1], line[2]
			rejected := unsupported == "all" || strings.Contains(unsupported, codeSpan(name))
			facts[sectionPath+name] = keyFacts{scope: line[1], withVRRP: !rejected}
		}
	}
	return facts
}

// TestReferenceScopeExamples checks the page against values that do not come from the key table.
func TestReferenceScopeExamples(t *testing.T) {
	facts := readReference(t)
	for path, want := range map[string]keyFacts{
		"vips":                {"cluster-wide, apply", true},
		"vips.NAME.addresses": {"cluster-wide, apply", true},
		"vips.NAME.weight":    {"cluster-wide, apply", false},
		"checks.NAME.weight":  {"cluster-wide, apply", true},
		"hooks.active":        {"cluster-wide, apply", true},
		"hooks.before_active": {"cluster-wide, apply", false},
		"peers":               {"node-local, reload", false},
		"log.level":           {"node-local, reload", true},
		"cluster":             {"node-local, restart", true},
		"lease":               {"node-local, restart", false},
		"bgp.neighbors":       {"node-local, restart", false},
	} {
		if got := facts[path]; got != want {
			t.Errorf("the reference describes %s as %+v, want %+v", path, got, want)
		}
	}
}

// TestReferenceDescribesEveryKey checks that the scope and the VRRP support of every key can be read
// from the page. It passes both down from parent to child, so that it also notices a nested section
// that differs from its top-level key.
func TestReferenceDescribesEveryKey(t *testing.T) {
	facts := readReference(t)
	var check func(s *section, k key, want keyFacts)
	check = func(s *section, k key, want keyFacts) {
		want.withVRRP = want.withVRRP && k.clusterOnly == ""
		path := strings.TrimPrefix(s.path+"."+k.name, ".")
		if got := facts[path]; got != want {
			t.Errorf("the reference describes %s as %+v, want %+v", path, got, want)
		}
		if k.nested != nil {
			for _, child := range k.nested.keys {
				check(k.nested, child, want)
			}
		}
	}
	for _, k := range topKeys.keys {
		check(topKeys, k, keyFacts{scope: k.scope().label, withVRRP: true})
	}
}

// TestReferenceTablesAreNarrow checks that the tables fit a screen.
func TestReferenceTablesAreNarrow(t *testing.T) {
	for line := range strings.Lines(referencePage()) {
		if got := strings.Count(line, " | ") + 1; got > 4 {
			t.Errorf("the row %q has %d columns, want at most 4", line, got)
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
