package main

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/spf13/cobra"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/checkreport"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/daemon/shadow"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/witness/server"
	"github.com/quorate/quorate/tests/testutil/must"
)

// outputs maps each command to the type that it prints with --json. A command with several output
// types has one entry for each, named after the argument or flag that selects it.
var outputs = map[string]any{
	"apply":            api.Applied{},
	"check":            checkreport.Report{},
	"diff":             api.Applied{},
	"doctor":           doctor.Report{},
	"drain":            drainReport{},
	"events":           api.Events{},
	"events -f":        api.Event{},
	"explain":          fsm.Explanation{},
	"explain timing":   timing.Report{},
	"history":          []api.Revision{},
	"history REVISION": api.Revision{},
	"keys":             []api.NodeKeys{},
	"keys rotate":      api.KeyRotated{},
	"members":          []nodestatus.MemberStatus{},
	"move":             moveReport{},
	"release":          releaseReport{},
	"remove":           api.Removed{},
	"rerun":            rerunReport{},
	"rollback":         api.Applied{},
	"shadow":           shadow.Report{},
	"snapshot restore": api.Restored{},
	"snapshot save":    snapshotSaveReport{},
	"status":           statusReport{},
	"try":              api.TryReport{},
	"undrain":          api.Drained{},
	"version":          versionReport{},
	"vrrp":             api.VRRP{},
	"witness forget":   server.Cluster{},
	"witness list":     []server.Cluster{},
}

const schemas = "../../deploy/schemas"

// schemaFile returns the path of the schema for a command's output.
func schemaFile(command string) string {
	name := strings.NewReplacer(" -", "-", " ", "-").Replace(strings.ToLower(command))
	return filepath.Join(schemas, name+".schema.json")
}

// TestSchemas compares the checked-in JSON schemas with the Go types. With -update it regenerates
// them.
func TestSchemas(t *testing.T) {
	var known []string
	w := schemaWriter{t: t, comments: map[string]map[string]string{}}
	for command, v := range outputs {
		file := schemaFile(command)
		known = append(known, file)
		want := w.schema(command, reflect.TypeOf(v))
		if *update {
			must.Do(t, os.WriteFile(file, []byte(want), 0o644))
		}
		got := must.Get(os.ReadFile(file))(t)
		if d := cmp.Diff(want, string(got)); d != "" {
			t.Errorf("%s is out of date; run `go test ./cmd/quorate -run Schemas -update` (-generated +file):\n%s",
				file, d)
		}
	}
	files, _ := filepath.Glob(schemas + "/*")
	for _, f := range files {
		if !slices.Contains(known, f) {
			t.Errorf("the schema %s belongs to no command; delete it or add the command to outputs", f)
		}
	}
	eachCommand(func(c *cobra.Command) {
		name := strings.TrimPrefix(c.CommandPath(), "quorate ")
		if _, has := outputs[name]; !has && c.Flags().Lookup("json") != nil {
			t.Errorf("the command %q has --json but no schema; add it to outputs", name)
		}
	})
}

// TestOutputsMatchSchemas validates the JSON in the golden files against the schemas, and checks
// that the schemas still have every field of earlier releases.
func TestOutputsMatchSchemas(t *testing.T) {
	checked := map[string]bool{}
	check := func(file, command string, text []byte, enforceRequired bool) {
		t.Helper()
		var v any
		if err := json.NewDecoder(bytes.NewReader(text)).Decode(&v); err != nil {
			t.Errorf("%s does not contain valid JSON: %v", file, err)
		}
		if _, one := v.(map[string]any); one && command == "history" {
			command = "history REVISION"
		}
		checked[command] = true
		if err := compileSchema(t, command, enforceRequired).Validate(v); err != nil {
			t.Errorf("%s does not match the schema of quorate %s: %v", file, command, err)
		}
	}
	eachFile(t, "testdata/*.golden", func(file string, text []byte) {
		line, printed, _ := strings.Cut(strings.TrimPrefix(string(text), "$ quorate "), "\n")
		if strings.Contains(line, "--json") && strings.IndexAny(printed, "{[") == 0 {
			check(file, commandOf(line), []byte(strings.ReplaceAll(printed, ": N", ": 1")), true) // N stands for a time
		}
	})
	eachFile(t, "../../tests/compat/testdata/*/*.json", func(file string, text []byte) {
		check(file, strings.TrimSuffix(filepath.Base(file), ".json"), text, false)
	})
	if len(checked) < 15 {
		t.Errorf("validated the output of %d commands, want at least 15", len(checked))
	}
}

func eachFile(t *testing.T, pattern string, do func(file string, text []byte)) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		t.Fatalf("no files match %s (error %v), want at least one", pattern, err)
	}
	for _, file := range files {
		text := must.Get(os.ReadFile(file))(t)
		do(file, text)
	}
}

// commandOf returns the longest command with which a line begins.
func commandOf(line string) (command string) {
	for c := range outputs {
		if strings.HasPrefix(line+" ", c+" ") && len(c) > len(command) {
			command = c
		}
	}
	return command
}

// compileSchema returns the schema of a command, changed to reject unknown fields. Unless
// enforceRequired is true, required fields may be missing, because earlier releases had fewer.
func compileSchema(t *testing.T, command string, enforceRequired bool) *jsonschema.Schema {
	t.Helper()
	b, err := os.ReadFile(schemaFile(command))
	must.Do(t, err)
	text := strings.ReplaceAll(string(b), `"properties": {`, `"additionalProperties": false, "properties": {`)
	if !enforceRequired {
		text = strings.ReplaceAll(text, `"required": `, `"was required": `)
		text = strings.ReplaceAll(text, `"dependentRequired": `, `"was dependent": `)
	}
	v, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		t.Fatalf("parsing the schema of quorate %s: %v", command, err)
	}
	c := jsonschema.NewCompiler()
	must.Do(t, c.AddResource("x.json", v))
	s, err := c.Compile("x.json")
	if err != nil {
		t.Fatalf("compiling the schema of quorate %s: %v", command, err)
	}
	return s
}

// schema returns the schema of a command's output.
func (w schemaWriter) schema(command string, v reflect.Type) string {
	const format = "{\n  \"$schema\": \"https://json-schema.org/draft/2020-12/schema\",\n" +
		"  \"$id\": %s,\n  \"title\": %s,\n  %s\n}\n"
	id := "https://raw.githubusercontent.com/quorate/quorate/main/deploy/schemas/" + filepath.Base(schemaFile(command))
	title := "what quorate " + command + " --json prints"
	return fmt.Sprintf(format, quoted(id), quoted(title), w.value(v, "  "))
}

// A schemaWriter generates schemas from Go types. A field's comment becomes its description.
type schemaWriter struct {
	t        *testing.T
	comments map[string]map[string]string // by package and type, then by field
}

// value returns the body of a type's schema: one line for a simple type, and one line per field for
// a struct.
func (w schemaWriter) value(v reflect.Type, indent string) string {
	switch {
	case v.Kind() == reflect.Pointer:
		return w.value(v.Elem(), indent)
	case v == reflect.TypeFor[time.Time]():
		return `"type": "string", "format": "date-time"`
	case v.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return `"type": "string"`
	}
	switch v.Kind() {
	case reflect.Struct:
		return w.object(v, indent)
	case reflect.Slice:
		return fmt.Sprintf(`"type": "array", "items": {%s}`, w.value(v.Elem(), indent))
	case reflect.Map:
		return fmt.Sprintf(`"type": "object", "additionalProperties": {%s}`, w.value(v.Elem(), indent))
	case reflect.String:
		return `"type": "string"`
	case reflect.Bool:
		return `"type": "boolean"`
	case reflect.Float64:
		return `"type": "number"`
	}
	return `"type": "integer"`
}

func (w schemaWriter) object(v reflect.Type, indent string) string {
	var lines, always []string
	together := ""
	w.fields(v, indent+"  ", func(line, name string, required bool) {
		lines = append(lines, line)
		if required {
			always = append(always, name)
		}
	}, func(names []string) {
		together = fmt.Sprintf(`"dependentRequired": {%s: [%s]}, `, names[0], strings.Join(names[1:], ", "))
	})
	required := ""
	if len(always) > 0 {
		required = fmt.Sprintf(`"required": [%s], `, strings.Join(always, ", "))
	}
	return fmt.Sprintf("\"type\": \"object\", %s%s\"properties\": {\n%s\n%s}",
		required, together, strings.Join(lines, ",\n"), indent)
}

// fields calls field with the schema line of each field and whether the field is required. It calls
// together with the fields of an embedded pointer, which are all present or all absent.
func (w schemaWriter) fields(
	v reflect.Type, indent string, field func(line, name string, required bool), together func(names []string),
) {
	for f := range v.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "" && f.Type.Kind() == reflect.Pointer:
			var all []string
			w.fields(f.Type.Elem(), indent, func(line, name string, required bool) {
				field(line, name, false)
				if required {
					all = append(all, name)
				}
			}, together)
			together(all)
		case f.Anonymous && name == "":
			w.fields(f.Type, indent, field, together)
		case name != "" && name != "-":
			about := w.comment(v, f.Name)
			if about == "" {
				w.t.Errorf("%s.%s needs a comment: it describes %q in the schema", v, f.Name, name)
			}
			line := fmt.Sprintf("%s%s: {\"description\": %s, %s}",
				indent, quoted(name), quoted(about), w.value(f.Type, indent))
			field(line, quoted(name), !strings.Contains(options, "omit"))
		}
	}
}

// comment returns the source comment of a struct field.
func (w schemaWriter) comment(v reflect.Type, field string) string {
	id := v.PkgPath() + "." + v.Name()
	if w.comments[id] == nil {
		w.read(strings.TrimPrefix(v.PkgPath(), "github.com/quorate/quorate/"), v.PkgPath())
	}
	if w.comments[id] == nil {
		w.t.Fatalf("cannot find the declaration of the struct %s", id)
	}
	return w.comments[id][field]
}

// read reads the comments of all structs of a package.
func (w schemaWriter) read(dir, pkg string) {
	files, _ := filepath.Glob("../../" + dir + "/*.go")
	for _, name := range files {
		f := must.Get(parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments))(w.t)
		ast.Inspect(f, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				if s, ok := spec.Type.(*ast.StructType); ok {
					w.comments[pkg+"."+spec.Name.Name] = commentsOf(s)
				}
			}
			return true
		})
	}
}

func commentsOf(s *ast.StructType) map[string]string {
	out := map[string]string{}
	for _, f := range s.Fields.List {
		text := f.Doc.Text() + f.Comment.Text()
		for _, n := range f.Names {
			out[n.Name] = strings.Join(strings.Fields(text), " ")
		}
	}
	return out
}

func quoted(s string) string {
	b := &bytes.Buffer{}
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // encoding a string cannot fail
	return strings.TrimSpace(b.String())
}
