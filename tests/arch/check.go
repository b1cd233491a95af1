package arch

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A sourceFile is one parsed Go file of the repository.
type sourceFile struct {
	file string // path relative to the repository root
	pkg  string // directory of the file
	text []byte
	ast  *ast.File
	fset *token.FileSet
}

func (s sourceFile) isTest() bool { return strings.HasSuffix(s.file, "_test.go") }

// loadSources parses all Go files under root, regardless of build constraints.
func loadSources(root fs.FS) ([]sourceFile, error) {
	var out []sourceFile
	fset := token.NewFileSet()
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		base := path.Base(name)
		if d.IsDir() {
			if name != "." && (strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata" ||
				name == "bin" || name == "out") {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(base, ".go") {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		s := sourceFile{file: name, pkg: path.Dir(name), text: text, fset: fset}
		s.ast, err = parser.ParseFile(s.fset, name, text, parser.ParseComments)
		if err != nil {
			return fmt.Errorf("parse: %w", err)
		}
		out = append(out, s)
		return nil
	})
	if err == nil && len(out) == 0 {
		err = errors.New("no Go file below the root")
	}
	return out, err
}

// A checker checks source files against the package table.
type checker struct {
	module     string
	specs      map[string]packageSpec
	violations []string
}

// check returns a sorted list of the ways in which the sources violate the package table.
func check(module string, tab []packageSpec, sources []sourceFile) []string {
	c := &checker{module: module, specs: map[string]packageSpec{}}
	for _, p := range tab {
		c.specs[p.path] = p
	}
	inTree := map[string]bool{}
	documented := map[string]bool{}
	for _, s := range sources {
		c.checkStyle(s)
		if s.isTest() {
			continue // tests may import anything
		}
		inTree[s.pkg] = true
		if s.ast.Doc != nil && hasPackageComment(s.ast) {
			documented[s.pkg] = true
		}
		p, ok := c.specs[s.pkg]
		if !ok {
			continue
		}
		c.checkImports(s, p)
		if p.pure {
			c.checkPurity(s, p)
		}
	}
	c.checkPackages(tab, inTree, documented)
	slices.Sort(c.violations)
	return c.violations
}

// checkPackages checks that the table and the tree list the same packages, and that each package
// has a package comment.
func (c *checker) checkPackages(tab []packageSpec, inTree, documented map[string]bool) {
	for pkg := range inTree {
		if _, ok := c.specs[pkg]; !ok {
			c.addf("%s: not in the table: decide its layer and add an entry to tests/arch/table_LAYER.go", pkg)
		}
		if !documented[pkg] {
			c.addf("%s: no package comment: begin one of its files with // Package NAME and a sentence of purpose", pkg)
		}
	}
	for _, p := range tab {
		if !inTree[p.path] {
			c.addf("%s: in the table but not in the tree: remove its entry from tests/arch/table_LAYER.go", p.path)
		}
	}
}

// hasPackageComment reports whether the file's doc comment has the form that go doc expects of a
// package comment.
func hasPackageComment(f *ast.File) bool {
	text := f.Doc.Text()
	if f.Name.Name == "main" {
		return strings.TrimSpace(text) != ""
	}
	return strings.HasPrefix(text, "Package "+f.Name.Name+" ")
}

func (c *checker) addf(format string, args ...any) {
	c.violations = append(c.violations, fmt.Sprintf(format, args...))
}

func (c *checker) reportAt(s sourceFile, p token.Pos, format string, args ...any) {
	c.addf("%s: "+format, append([]any{s.fset.Position(p)}, args...)...)
}

// unfinishedMarker is the word that marks unfinished work. It is split so that this file passes the
// check.
const unfinishedMarker = "TO" + "DO"

// checkStyle checks the rules that apply to every file, including tests.
func (c *checker) checkStyle(s sourceFile) {
	if i := bytes.Index(s.text, []byte(unfinishedMarker)); i >= 0 {
		c.addf("%s:%d: contains %s: finish the work, or file an issue",
			s.file, 1+bytes.Count(s.text[:i], []byte("\n")), unfinishedMarker)
	}
}

// checkImports checks that a file's imports respect the layering.
func (c *checker) checkImports(s sourceFile, from packageSpec) {
	for _, imp := range s.ast.Imports {
		target, err := strconv.Unquote(imp.Path.Value)
		if err != nil {
			c.reportAt(s, imp.Pos(), "import path %s: %v", imp.Path.Value, err)
			continue
		}
		rel, inModule := strings.CutPrefix(target, c.module+"/")
		if !inModule {
			c.checkExternalImport(s, from, imp, target)
			continue
		}
		to, ok := c.specs[rel]
		switch {
		case !ok: // reported once, by checkPackages
		case to.layer > from.layer:
			c.reportAt(s, imp.Pos(), "%s (layer %s) imports %s (layer %s): a higher layer must not be imported",
				from.path, from.layer, rel, to.layer)
		case to.layer == from.layer && from.layer != layerTests && !slices.Contains(from.peerImports, rel):
			c.reportAt(s, imp.Pos(),
				"%s and %s are both in layer %s: packages of one layer must not import each other; declare an interface instead",
				from.path, rel, to.layer)
		case from.pure && !to.pure:
			c.reportAt(s, imp.Pos(), "pure package %s imports %s, which is not pure", from.path, rel)
		}
	}
}

// checkExternalImport checks that a pure package imports only allowed packages from outside the
// module.
func (c *checker) checkExternalImport(s sourceFile, from packageSpec, imp *ast.ImportSpec, target string) {
	if !from.pure || pureStdlib[target] {
		return
	}
	if _, ok := from.externalImports[target]; ok {
		return
	}
	c.reportAt(s, imp.Pos(),
		"pure package %s imports %s, which tests/arch/table.go does not list as free of side effects",
		from.path, target)
}

// checkPurity checks that a file of a pure package uses no goroutines, channels or functions with
// side effects.
func (c *checker) checkPurity(s sourceFile, p packageSpec) {
	names := map[string]string{} // import path, by local package name
	for _, imp := range s.ast.Imports {
		target, err := strconv.Unquote(imp.Path.Value)
		if err != nil {
			continue // reported by checkImports
		}
		name := path.Base(target)
		if imp.Name != nil {
			name = imp.Name.Name
		}
		if name == "." {
			c.reportAt(s, imp.Pos(), "pure package %s imports %s by dot, which hides its uses from this check",
				p.path, target)
		}
		names[name] = target
	}
	ast.Inspect(s.ast, func(n ast.Node) bool {
		violation := ""
		switch n := n.(type) {
		case *ast.GoStmt:
			violation = "starts a goroutine"
		case *ast.ChanType:
			violation = "has a channel"
		case *ast.SendStmt:
			violation = "sends on a channel"
		case *ast.SelectStmt:
			violation = "selects among channels"
		case *ast.UnaryExpr:
			if n.Op == token.ARROW {
				violation = "receives from a channel"
			}
		case *ast.SelectorExpr:
			violation = impureUse(names, n)
		}
		if violation != "" {
			c.reportAt(s, n.Pos(), "pure package %s %s: take it as an argument, or return it as an effect",
				p.path, violation)
		}
		return true
	})
}

// impureUse describes n if it uses an imported name that pure packages must not use. Otherwise it
// returns "".
func impureUse(names map[string]string, n *ast.SelectorExpr) string {
	id, ok := n.X.(*ast.Ident)
	if !ok || id.Obj != nil { // A non-nil Obj is declared in this file, so it is not an import
		return ""
	}
	target, ok := names[id.Name]
	if !ok {
		return ""
	}
	allowed, limited := allowedNames[target]
	if forbiddenNames[target][n.Sel.Name] || limited && !allowed[n.Sel.Name] {
		return "uses " + cmp.Or(target, id.Name) + "." + n.Sel.Name
	}
	return ""
}
