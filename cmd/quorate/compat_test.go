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
)

var recordNames = flag.String("record", "",
	"have TestCLICompatibility write the names of this version to `file`, for a release")

// TestCLICompatibility: scripts that were written against a release find its commands, their flags,
// and the fields of their JSON.
func TestCLICompatibility(t *testing.T) {
	now := names(t)
	if *recordNames != "" {
		must.Do(t, os.WriteFile(*recordNames, []byte(strings.Join(now, "\n")+"\n"), 0o644))
	}
	files, err := filepath.Glob("../../tests/compat/testdata/*/written/names.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no names: %v", err)
	}
	for _, file := range files {
		text := must.Get(os.ReadFile(file))(t)
		for name := range strings.Lines(string(text)) {
			if name = strings.TrimSpace(name); !slices.Contains(now, name) {
				t.Errorf("%s: there is no `%s` any more", file, name)
			}
		}
	}
}

// names returns each command with each of its flags and with each field that it can print.
func names(t *testing.T) (all []string) {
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
		t.Fatalf("no schemas: %v", err)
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
				all = append(append(all, path+"."+name), fieldsOf(field, path+"."+name)...)
			}
		}
	}
	return all
}
