package main

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/releases"
)

var recordNames = flag.String("record", "",
	"make TestCLICompatibility record the commands, flags and JSON fields in `file`, for a release")

// removedNames lists the names of the last release that were removed on purpose.
var removedNames = []string{
	"doctor prints .findings.alias_of", // scripts use the finding's own id
	// The manual never had these aliases of --token, --max-clusters and --renew-token.
	"quorate witness --line",
	"quorate witness --most",
	"quorate witness --renew-line",
}

// TestCLICompatibility checks that the commands, flags and JSON fields of the last release still
// exist, so that scripts keep working.
func TestCLICompatibility(t *testing.T) {
	current := cliNames(t)
	if *recordNames != "" {
		must.Do(t, os.WriteFile(*recordNames, []byte(strings.Join(current, "\n")+"\n"), 0o644))
	}
	file := filepath.Join("../../tests/compat/testdata", releases.Last().Commit, "written/names.txt")
	released := strings.Split(strings.TrimSpace(string(must.Get(os.ReadFile(file))(t))), "\n")
	for _, name := range released {
		if !slices.Contains(current, name) && !slices.Contains(removedNames, name) {
			t.Errorf("%s: `%s` existed in that release but is missing now", file, name)
		}
	}
	for _, name := range removedNames {
		wasReleased, exists := slices.Contains(released, name), slices.Contains(current, name)
		if !wasReleased || exists {
			t.Errorf("removedNames lists `%s`: in the last release = %t, in this version = %t; want true, false",
				name, wasReleased, exists)
		}
	}
}

// cliNames returns all commands, their flags and the JSON fields that they can print.
func cliNames(t *testing.T) (all []string) {
	t.Helper()
	eachCommand(func(c *cobra.Command) {
		all = append(all, c.CommandPath())
		c.Flags().VisitAll(func(f *pflag.Flag) {
			all = append(all, c.CommandPath()+" --"+f.Name)
			if f.Shorthand != "" {
				all = append(all, c.CommandPath()+" -"+f.Shorthand)
			}
		})
	})
	files, err := filepath.Glob(filepath.Join(schemas, "*.schema.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found no schemas in %s (error %v), want at least one", schemas, err)
	}
	for _, file := range files {
		text := must.Get(os.ReadFile(file))(t)
		var schema any
		must.Do(t, json.Unmarshal(text, &schema))
		all = append(all, fieldsOf(schema, strings.TrimSuffix(filepath.Base(file), ".schema.json")+" prints ")...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// fieldsOf returns the paths of all fields that a JSON Schema describes.
func fieldsOf(schema any, path string) (all []string) {
	switch s := schema.(type) {
	case []any:
		for _, v := range s {
			all = append(all, fieldsOf(v, path)...)
		}
	case map[string]any:
		for key, v := range s {
			fields, ok := v.(map[string]any)
			if key != "properties" || !ok {
				all = append(all, fieldsOf(v, path)...)
				continue
			}
			for name, field := range fields {
				all = append(all, path+"."+name)
				all = append(all, fieldsOf(field, path+"."+name)...)
			}
		}
	}
	return all
}
