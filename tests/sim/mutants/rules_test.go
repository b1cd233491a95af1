package mutants

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// ruleMark ends the doc comment of each function that implements a safety rule.
const ruleMark = "//quorate:rule "

// A rule is a product function that implements one safety rule, and that a mutant can disable.
type rule struct {
	name string
	file string // relative to the root of the source tree
	pkg  string // the name in the package clause
	fn   string
	body int  // file offset just after the function's opening brace
	void bool // the function has no results
}

// findRules returns the rules that are marked in the sources, by name.
func findRules(t *testing.T, root string) map[string]rule {
	t.Helper()
	rules := map[string]rule{}
	for _, file := range must.Get(testbin.Sources(root + "/..."))(t) {
		name := must.Get(filepath.Rel(root, file))(t)
		if strings.HasPrefix(name, "tests/") || !strings.HasSuffix(name, ".go") {
			continue
		}
		for _, r := range rulesInFile(t, file) {
			if other, duplicate := rules[r.name]; duplicate {
				t.Fatalf("rule %s marks both %s and %s, want exactly one function per rule", r.name, other.fn, r.fn)
			}
			r.file = name
			rules[r.name] = r
		}
	}
	return rules
}

func rulesInFile(t *testing.T, file string) []rule {
	t.Helper()
	fset := token.NewFileSet()
	parsed := must.Get(parser.ParseFile(fset, file, nil, parser.ParseComments))(t)
	var marked int
	for _, c := range parsed.Comments {
		marked += len(markedRules(c))
	}
	var out []rule
	for _, d := range parsed.Decls {
		fn, ok := d.(*ast.FuncDecl)
		if !ok {
			continue
		}
		for _, name := range markedRules(fn.Doc) {
			out = append(out, rule{name: name, pkg: parsed.Name.Name, fn: fn.Name.Name,
				body: fset.Position(fn.Body.Lbrace).Offset + 1, void: fn.Type.Results == nil})
		}
	}
	if len(out) != marked {
		t.Fatalf("%s: %d of %d rule marks are outside the doc comment of a function, want none",
			file, marked-len(out), marked)
	}
	return out
}

func markedRules(c *ast.CommentGroup) []string {
	var names []string
	if c != nil {
		for _, line := range c.List {
			if name, ok := strings.CutPrefix(line.Text, ruleMark); ok {
				names = append(names, strings.TrimSpace(name))
			}
		}
	}
	return names
}

// mutantsVar is the environment variable that lists, separated by commas, the rules that a mutated
// binary disables.
const mutantsVar = "QUORATE_MUTANTS"

// writeOverlay writes copies of the sources in which mutantsVar can disable each rule, and returns
// the file to pass to `go build -overlay`. One binary thus serves for all mutants, and behaves like
// the product if no rule is disabled. The source tree is not modified.
func writeOverlay(t *testing.T, root string, rules map[string]rule, byRule map[string]mutant) string {
	t.Helper()
	dir := t.TempDir()
	replace := map[string]string{}
	addFile := func(file, text string) {
		written := filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		replace[filepath.Join(root, file)] = written
		must.Do(t, os.WriteFile(written, []byte(text), 0o600))
	}
	byFile := map[string][]rule{}
	byDir := map[string][]rule{}
	// Sort the rules so that the generated text is the same each time, and Go's build cache
	// applies.
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		r := rules[name]
		byFile[r.file] = append(byFile[r.file], r)
		byDir[filepath.Dir(r.file)] = append(byDir[filepath.Dir(r.file)], r)
	}
	for file, fileRules := range byFile {
		source := must.Get(os.ReadFile(filepath.Join(root, file)))(t)
		addFile(file, insertMutants(string(source), fileRules, byRule))
	}
	for dir, pkgRules := range byDir {
		addFile(filepath.Join(dir, "mutants_switch.go"), switchFile(pkgRules[0].pkg, pkgRules, byRule))
	}
	text := must.Get(json.Marshal(map[string]any{"Replace": replace}))(t)
	list := filepath.Join(dir, "overlay.json")
	must.Do(t, os.WriteFile(list, text, 0o600))
	return list
}

// insertMutants inserts each mutant's body at the start of its rule's function, guarded by the
// rule's switch.
func insertMutants(source string, rules []rule, byRule map[string]mutant) string {
	// Work from the end of the file, so that the remaining offsets stay valid.
	slices.SortFunc(rules, func(a, b rule) int { return b.body - a.body })
	for _, r := range rules {
		body := byRule[r.name].body
		if r.void {
			body += "\nreturn"
		}
		source = source[:r.body] + fmt.Sprintf("\nif %s {\n%s\n}\n", switchName(r), body) + source[r.body:]
	}
	return source
}

// switchFile returns the source of a file that declares, for one package, a variable per rule that
// says whether the rule is disabled.
func switchFile(pkg string, rules []rule, byRule map[string]mutant) string {
	var b strings.Builder
	fmt.Fprintf(&b, "package %s\n\nimport (\n\"os\"\n\"slices\"\n\"strings\"\n\"sync\"\n)\nvar _ sync.Mutex\n", pkg)
	fmt.Fprintf(&b, "var mutants = strings.Split(os.Getenv(%q), \",\")\n", mutantsVar)
	for _, r := range rules {
		fmt.Fprintf(&b, "var %s = slices.Contains(mutants, %q)\n%s\n", switchName(r), r.name, byRule[r.name].decl)
	}
	return b.String()
}

func switchName(r rule) string { return "without_" + strings.ReplaceAll(r.name, "-", "_") }
