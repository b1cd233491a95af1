package config

import (
	"bytes"
	"fmt"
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
	checkGenerated(t, allKeys, Example())
	checkGenerated(t, schemaFile, string(JSONSchema()))
}

// TestExample checks that the example file contains every key and parses without warnings. It must
// also parse when any one key is uncommented, except for keys that are alternatives to another key.
func TestExample(t *testing.T) {
	text := Example()
	for _, s := range allSections() {
		for _, k := range s.keys {
			if !regexp.MustCompile(`(?m)^[# ]*(- \{)?`+k.name+`: `).MatchString(text) &&
				!strings.Contains(text, k.name+":\n") {
				t.Errorf("Example() lacks the key %s of section %q, want every key", k.name, s.path)
			}
		}
	}
	cfg, err := testHost().Parse("example.yaml", []byte(text))
	if err != nil || len(cfg.Warnings) > 0 {
		t.Fatalf("Parse(Example()) = error %v, warnings %q; want neither", err, cfg.Warnings)
	}
	commentedLines := "\n"
	for _, s := range allSections() {
		for _, k := range s.keys {
			if block := k.kind == nil; k.commentedOut && block {
				commentedLines += k.name + ":\n"
			} else if k.commentedOut {
				commentedLines += k.name + ": " + k.exampleValue() + "\n"
			}
		}
	}
	// These keys cannot be uncommented on their own. A health check has only one type.
	instead := []string{"password", "tcp", "icmp", "command", "process", "file", "systemd"}
	instead = append(instead, "start_period") // requires owner_only
	lines := strings.Split(text, "\n")
	tried := 0
	for i, l := range lines {
		m := regexp.MustCompile(`^( *)# ([a-z_]+):( .*)?$`).FindStringSubmatch(l)
		if m == nil || !strings.Contains(commentedLines, "\n"+m[2]+":"+m[3]+"\n") {
			continue
		}
		edited := slices.Clone(lines)
		edited[i] = m[1] + m[2] + ":" + m[3]
		for j := i + 1; m[3] == "" && j < len(edited) && strings.HasPrefix(edited[j], m[1]+"#   "); j++ {
			edited[j] = strings.Replace(edited[j], "# ", "", 1)
		}
		tried++
		_, err := testHost().Parse("example.yaml", []byte(strings.Join(edited, "\n")))
		if (err != nil) != slices.Contains(instead, m[2]) {
			t.Errorf("Parse(Example() with the key %s on line %d uncommented) = %v, want an error = %t",
				m[2], i+1, err, slices.Contains(instead, m[2]))
		}
	}
	if want := strings.Count(commentedLines, "\n"); tried < want-1 {
		t.Errorf("found %d commented-out keys in Example(), want at least %d", tried, want-1)
	}
}

// TestDocumentedDefaults checks the defaults in the table. If any one line with a default is
// removed from the example, nothing may change.
func TestDocumentedDefaults(t *testing.T) {
	lines := strings.Split(Example(), "\n")
	whole, err := testHost().Parse("x.yaml", []byte(strings.Join(lines, "\n")))
	must.Do(t, err)
	opts := append([]cmp.Option{cmp.FilterPath(func(p cmp.Path) bool {
		n := p.Last().String()
		return n == ".src" || n == ".byPath" || n == ".file" || n == ".warnings"
	}, cmp.Ignore())}, documentCmpOpts[1:]...)
	// These keys are required, or their example differs from the default.
	skipped := []string{"cluster", "peers", "key_file", "addresses", "interface", "id", "http", "checks"}
	tried := 0
	for i, l := range lines {
		m := regexp.MustCompile(`^ *([a-z_]+): (.+)$`).FindStringSubmatch(l)
		if m == nil || slices.Contains(skipped, m[1]) {
			continue
		}
		got, err := testHost().Parse("x.yaml", []byte(strings.Join(slices.Delete(slices.Clone(lines), i, i+1), "\n")))
		if err != nil {
			t.Errorf("Parse(Example() without line %d, key %s) = %v, want no error", i+1, m[1], err)
			continue
		}
		tried++
		exportAll := cmp.Exporter(func(reflect.Type) bool { return true })
		if d := cmp.Diff(*whole, *got, append(opts, exportAll)...); d != "" {
			t.Errorf("removing line %d (key %s) from Example() changes the result, so it is not the default (-with +without):\n%s",
				i+1, m[1], d)
		}
	}
	if tried < 25 {
		t.Errorf("tested %d keys with defaults in Example(), want at least 25", tried)
	}
	doc, err := ParseDocument("x.yaml", []byte("hooks: {fault: [/x]}\n"+oneGroup))
	if want := (fsm.AnnounceConfig{Repeat: DefaultRepeat, Refresh: DefaultRefresh}); err != nil ||
		doc.Groups[0].Announce != want || doc.Hooks.Timeout != DefaultHookTimeout {
		t.Errorf("ParseDocument(minimal file) = %+v, %v; want DefaultRepeat, DefaultRefresh and DefaultHookTimeout",
			doc, err)
	}
}

func compileSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	doc := must.Get(jsonschema.UnmarshalJSON(bytes.NewReader(JSONSchema())))(t)
	c := jsonschema.NewCompiler()
	must.Do(t, c.AddResource(schemaID, doc))
	return must.Get(c.Compile(schemaID))(t)
}

// asJSON converts a YAML node to the JSON value that an editor validates against the schema.
func asJSON(n *yaml.Node) any {
	switch n.Kind {
	case yaml.DocumentNode:
		return asJSON(n.Content[0])
	case yaml.AliasNode:
		return asJSON(n.Alias)
	case yaml.MappingNode:
		out := map[string]any{}
		for i := 0; i+1 < len(n.Content); i += 2 {
			out[fmt.Sprint(asJSON(n.Content[i]))] = asJSON(n.Content[i+1])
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
		t.Fatalf("found %d files in deploy/examples, want at least 8", len(examples))
	}
	files := maps.Collect(samples.Read(t, "testdata").Files(t, "*.yaml"))
	for _, f := range examples {
		b := must.Get(os.ReadFile(f))(t)
		files[f] = b
	}
	rejected := map[string]bool{}
	for f, b := range files {
		var n yaml.Node
		if yaml.Unmarshal(b, &n) != nil || len(n.Content) == 0 {
			continue
		}
		name := strings.TrimSuffix(f, ".yaml")
		err := s.Validate(asJSON(&n))
		good := strings.Contains(f, "/") || strings.HasPrefix(name, "ok-") || strings.HasPrefix(name, "warn-")
		if good && err != nil {
			t.Errorf("the JSON Schema rejects the valid file %s, want it accepted: %v", f, err)
		}
		rejected[name] = !good && err != nil
	}
	for _, name := range []string{
		"key-unknown-near", "key-unknown-far", "key-wrong-case", "checks-misspelt",
		"check-kinds", "check-numbers", "check-http", "check-command",
		"log-level", "log-format", "fence-unknown", "election-unknown", "election-vrrp", "election-vrrp-placement",
		"election-vrrp-policy", "election-vrrp-no-vrrp", "election-vrrp-no-id",
		"announce-bounds", "file-list", "file-scalar", "file-everything-wrong", "typed-list",
		"addresses-form", "routes-keys", "rules-keys", "null-vips", "null-required",
	} {
		if rejected[name] {
			continue
		}
		t.Errorf("the JSON Schema accepts %s.yaml, want it rejected", name)
	}
}

// checkGenerated checks that a generated file is up to date. With -update it rewrites the file.
func checkGenerated(t *testing.T, path, want string) {
	t.Helper()
	if *update {
		must.Do(t, os.WriteFile(path, []byte(want), 0o644))
	}
	got := must.Get(os.ReadFile(path))(t)
	if string(got) != want {
		t.Errorf("%s is out of date: run go test ./internal/config -update", path)
	}
}
