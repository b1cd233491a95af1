package diagnose

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestOnePassChangesSeverities(t *testing.T) {
	isSeverity := func(e ast.Expr) bool {
		field, ok := e.(*ast.SelectorExpr)
		return ok && field.Sel.Name == "Severity"
	}
	files := token.NewFileSet()
	var places []string
	for _, name := range must.Get(filepath.Glob("*.go"))(t) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		for node := range ast.Preorder(must.Get(parser.ParseFile(files, name, nil, 0))(t)) {
			if a, ok := node.(*ast.AssignStmt); ok && slices.ContainsFunc(a.Lhs, isSeverity) {
				places = append(places, files.Position(a.Pos()).String())
			}
		}
	}
	if len(places) != 1 || !strings.HasPrefix(places[0], "severity.go:") {
		t.Errorf("a severity is changed at %q, want only in adjustSeverities; add a severityRule instead", places)
	}
}
