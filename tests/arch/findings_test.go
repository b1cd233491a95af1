package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestFindingIDsAreConstants checks that the product writes no finding ID as a string literal, which
// the compiler would accept even if it is misspelt. Tests use literals to pin the released values.
func TestFindingIDsAreConstants(t *testing.T) {
	filesByPackage := map[string][]sourceFile{}
	for _, s := range projectSources(t) {
		importsFinding := slices.ContainsFunc(s.ast.Imports, func(imp *ast.ImportSpec) bool {
			return imp.Path.Value == `"`+module+`/internal/finding"`
		})
		if !s.isTest() && importsFinding {
			filesByPackage[s.pkg] = append(filesByPackage[s.pkg], s)
		}
	}
	for _, files := range filesByPackage {
		for _, lit := range literalIDs(files) {
			t.Errorf("%s: the finding ID %s is a literal, want a constant of package finding",
				files[0].fset.Position(lit.Pos()), lit.Value)
		}
	}
}

func TestLiteralIDs(t *testing.T) {
	const src = `package p
		func add(a, b string, id finding.ID, text string) {}
		func (e *E) expect(ids ...finding.ID) {}
		func f() {
			add("x", "x", "argument", "x")
			e.expect(finding.TCP, "variadic")
			_ = Finding{ID: "field", Message: "x"}
			_ = f.ID == "compared" || f.ID == "" || f.Node == "x"
		}`
	file := must.Get(parser.ParseFile(token.NewFileSet(), "p.go", src, 0))(t)
	var got []string
	for _, lit := range literalIDs([]sourceFile{{ast: file}}) {
		got = append(got, lit.Value)
	}
	if want := []string{`"argument"`, `"variadic"`, `"field"`, `"compared"`}; !slices.Equal(got, want) {
		t.Errorf("literalIDs() = %s, want %s", got, want)
	}
}

// literalIDs returns the non-empty string literals that the files of one package pass as a finding.ID,
// store in a field named ID, or compare with such a field.
func literalIDs(files []sourceFile) (found []*ast.BasicLit) {
	check := func(e ast.Expr) {
		if lit, ok := e.(*ast.BasicLit); ok && lit.Kind == token.STRING && lit.Value != `""` {
			found = append(found, lit)
		}
	}
	params := parameterTypes(files)
	for _, s := range files {
		for n := range ast.Preorder(s.ast) {
			switch n := n.(type) {
			case *ast.KeyValueExpr:
				if lastName(n.Key) == "ID" {
					check(n.Value)
				}
			case *ast.BinaryExpr:
				if lastName(n.X) == "ID" {
					check(n.Y)
				}
			case *ast.CallExpr:
				declared := params[lastName(n.Fun)]
				for i, arg := range n.Args {
					if i < len(declared) && declared[i] == "finding.ID" || slices.Equal(declared, []string{"...finding.ID"}) {
						check(arg)
					}
				}
			}
		}
	}
	return found
}

// parameterTypes returns the type of each parameter, by the name of the function or method.
func parameterTypes(files []sourceFile) map[string][]string {
	params := map[string][]string{}
	for _, s := range files {
		for _, decl := range s.ast.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			var all []string
			for _, field := range fn.Type.Params.List {
				for range field.Names {
					all = append(all, types.ExprString(field.Type))
				}
			}
			params[fn.Name.Name] = all
		}
	}
	return params
}

// lastName returns the name b of an expression b or a.b, and otherwise "".
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
