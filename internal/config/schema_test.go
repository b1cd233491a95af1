package config

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/samples"
)

const (
	allKeys    = "../../deploy/examples/all-keys.yaml"
	schemaFile = "../../deploy/quorate.schema.json"
)

// TestExampleFiles checks that the generated files in the repository match the output of `quorate
// check`.
func TestExampleFiles(t *testing.T) {
	current(t, allKeys, Example())
	current(t, schemaFile, string(JSONSchema()))
}

// TestExample checks that the example file contains every key and parses without warnings. It must
// also parse when any one key is uncommented, except for keys that are alternatives to another key.
func TestExample(t *testing.T) {
	text := Example()
	for _, s := range allSections() {
		for _, k := range s.keys {
			if !regexp.MustCompile(`(?m)^[# ]*(- \{)?`+k.name+`: `).MatchString(text) &&
				!strings.Contains(text, k.name+":\n") {
				t.Errorf("no %s of section %q", k.name, s.path)
			}
		}
	}
	cfg, err := host().Parse("example.yaml", []byte(text))
	if err != nil || len(cfg.Warnings) > 0 {
		t.Fatalf("error %v, warnings %q", err, cfg.Warnings)
	}
	offLines := "\n"
	for _, s := range allSections() {
		for _, k := range s.keys {
			if block := k.kind == nil; k.commentedOut && block {
				offLines += k.name + ":\n"
			} else if k.commentedOut {
				offLines += k.name + ": " + k.exampleValue() + "\n"
			}
		}
	}
	instead := []string{"password", "tcp", "icmp", "command", "process", "file", "systemd"} // of the checks: one kind each
	instead = append(instead, "start_period")                                               // requires owner_only
	lines := strings.Split(text, "\n")
	tried := 0
	for i, l := range lines {
		m := regexp.MustCompile(`^( *)# ([a-z_]+):( .*)?$`).FindStringSubmatch(l)
		if m == nil || !strings.Contains(offLines, "\n"+m[2]+":"+m[3]+"\n") {
			continue
		}
		with := slices.Clone(lines)
		with[i] = m[1] + m[2] + ":" + m[3]
		for j := i + 1; m[3] == "" && j < len(with) && strings.HasPrefix(with[j], m[1]+"#   "); j++ {
			with[j] = strings.Replace(with[j], "# ", "", 1)
		}
		tried++
		_, err := host().Parse("example.yaml", []byte(strings.Join(with, "\n")))
		if (err != nil) != slices.Contains(instead, m[2]) {
			t.Errorf("with line %d, %s: %v", i+1, m[2], err)
		}
	}
	if want := strings.Count(offLines, "\n"); tried < want-1 {
		t.Errorf("%d keys are commented out", tried)
	}
}

// TestDocumentedDefaults checks the defaults in the table. If any one line with a default is
// removed from the example, nothing may change.
func TestDocumentedDefaults(t *testing.T) {
	lines := strings.Split(Example(), "\n")
	whole, err := host().Parse("x.yaml", []byte(strings.Join(lines, "\n")))
	must.Do(t, err)
	same := append([]cmp.Option{cmp.FilterPath(func(p cmp.Path) bool {
		n := p.Last().String()
		return n == ".src" || n == ".byPath" || n == ".file"
	}, cmp.Ignore())}, sameDocument[1:]...)
	tried := 0
	for i, l := range lines {
		m := regexp.MustCompile(`^ *([a-z_]+): (.+)$`).FindStringSubmatch(l)
		if m == nil || slices.Contains([]string{"cluster", "peers", "key_file", "addresses", "interface", "id", "http",
			"checks"}, m[1]) {
			continue // required, or of another value than the default
		}
		got, err := host().Parse("x.yaml", []byte(strings.Join(slices.Delete(slices.Clone(lines), i, i+1), "\n")))
		if err != nil {
			t.Errorf("without line %d, %s: %v", i+1, m[1], err)
			continue
		}
		tried++
		if d := cmp.Diff(*whole, *got,
			append(same, cmp.Exporter(func(reflect.Type) bool { return true }))...); d != "" {
			t.Errorf("without line %d, %s: (-with +without)\n%s", i+1, m[1], d)
		}
	}
	if tried < 25 {
		t.Errorf("%d keys with defaults", tried)
	}
	doc, err := ParseDocument("x.yaml", []byte("hooks: {fault: [/x]}\n"+oneGroup))
	if want := (fsm.Announce{Repeat: DefaultRepeat, Refresh: DefaultRefresh}); err != nil ||
		doc.Groups[0].Announce != want || doc.Hooks.Timeout != DefaultHookTimeout {
		t.Errorf("%+v is not what the constants say, error %v", doc, err)
	}
}

func compileSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	doc := must.Get(jsonschema.UnmarshalJSON(bytes.NewReader(JSONSchema())))(t)
	c := jsonschema.NewCompiler()
	must.Do(t, c.AddResource(schemaID, doc))
	return must.Get(c.Compile(schemaID))(t)
}

// asJSON returns a YAML node in the form in which an editor hands it to the schema.
func asJSON(n *yaml.Node) any {
	switch n.Kind {
	case yaml.DocumentNode:
		return asJSON(n.Content[0])
	case yaml.MappingNode:
		out := map[string]any{}
		for i := 0; i+1 < len(n.Content); i += 2 {
			out[n.Content[i].Value] = asJSON(n.Content[i+1])
		}
		return out
	case yaml.SequenceNode:
		out := []any{}
		for _, c := range n.Content {
			out = append(out, asJSON(c))
		}
		return out
	}
	switch n.ShortTag() {
	case "!!int":
		if v, err := strconv.ParseInt(n.Value, 0, 64); err == nil {
			return v
		}
	case "!!float":
		v, _ := strconv.ParseFloat(n.Value, 64)
		return v
	case "!!bool":
		return strings.EqualFold(n.Value, "true")
	case "!!null":
		return nil
	}
	return n.Value
}

// TestJSONSchema checks that the schema accepts every file that Parse accepts without
// normalization, and that it rejects unknown keys and wrong types.
func TestJSONSchema(t *testing.T) {
	s := compileSchema(t)
	examples, _ := filepath.Glob("../../deploy/examples/*.yaml")
	if len(examples) < 8 {
		t.Fatalf("%d examples", len(examples))
	}
	files := maps.Collect(samples.Read(t, "testdata").Files(t, "*.yaml"))
	for _, f := range examples {
		b := must.Get(os.ReadFile(f))(t)
		files[f] = b
	}
	caught := map[string]bool{}
	for f, b := range files {
		var n yaml.Node
		if yaml.Unmarshal(b, &n) != nil || len(n.Content) == 0 {
			continue
		}
		name := strings.TrimSuffix(f, ".yaml")
		err := s.Validate(asJSON(&n))
		good := strings.Contains(f, "/") || strings.HasPrefix(name, "ok-") || strings.HasPrefix(name, "warn-")
		if good && err != nil {
			t.Errorf("%s is refused: %v", f, err)
		}
		caught[name] = !good && err != nil
	}
	for _, name := range []string{"key-unknown-near", "key-unknown-far", "key-wrong-case", "checks-misspelt",
		"check-kinds", "check-numbers", "check-http", "check-command",
		"log-level", "log-format", "fence-unknown", "election-unknown", "election-vrrp", "election-vrrp-placement",
		"election-vrrp-policy", "election-vrrp-no-vrrp",
		"election-vrrp-no-id", "announce-bounds", "file-list", "file-scalar", "file-everything-wrong", "typed-list",
		"addresses-form", "routes-keys", "rules-keys"} {
		if caught[name] {
			continue
		}
		t.Errorf("%s.yaml is valid by the schema", name)
	}
}

// current compares a file with what it should contain. With -update it writes the file.
func current(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		must.Do(t, os.WriteFile(path, []byte(want), 0o644))
	}
	got := must.Get(os.ReadFile(path))(t)
	if string(got) != want {
		t.Errorf("%s is out of date: run go test ./internal/config -update", path)
	}
}
