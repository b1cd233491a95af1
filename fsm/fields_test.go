package fsm

import (
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

var updateFields = flag.Bool("update", false, "rewrite testdata/fields.txt for the current format version")

// TestStoredFields detects changes to the stored fields. A node of an older version stops at an
// unknown field, so every new field needs a new level.
func TestStoredFields(t *testing.T) {
	const file = "testdata/fields.txt"
	got := strings.Join(storedFields("command", reflect.TypeFor[Command](), nil), "\n") + "\n"
	if *updateFields {
		must.Do(t, os.WriteFile(file, []byte(got), 0o644))
	}
	want := must.Get(os.ReadFile(file))(t)
	if got != string(want) {
		t.Errorf("the stored fields differ from %s. Nodes of an earlier version stop at an unknown field, so "+
			"raise fsm.Level, write the field only from then on, add it to gates in tests/compat/gates_test.go "+
			"(docs/maintainers/contributing.md, The formats), and run this test with -update.\ncurrent fields:\n%s", file, got)
	}
}

// storedFields returns the JSON paths of a type's fields.
func storedFields(path string, of reflect.Type, within []reflect.Type) []string {
	for of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice || of.Kind() == reflect.Map {
		of = of.Elem()
	}
	if of.Kind() != reflect.Struct || of == reflect.TypeFor[time.Time]() || !strings.HasSuffix(of.PkgPath(), "/fsm") {
		return []string{path}
	}
	if slices.Contains(within, of) {
		return []string{path}
	}
	var out []string
	for f := range of.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" {
			name = f.Name
		}
		out = append(out, storedFields(path+"."+name, f.Type, append(within, of))...)
	}
	return out
}
