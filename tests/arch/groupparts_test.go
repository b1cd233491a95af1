package arch

import (
	"fmt"
	"go/ast"
	"go/types"
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

const groupsDir = coreDir + "/groups"

// phaseSetters are the methods of groups.lifecycle that change a group's phase.
var phaseSetters = []string{"enterPhase", "setPhase", "openUntil"}

// TestGroupParts keeps the state of a group divided. A part is a type in package groups that embeds
// *groupEnv. Only a part's own methods may assign to its fields, and no part may change the phase.
func TestGroupParts(t *testing.T) {
	c := newWriteChecker(t, os.DirFS("../.."))
	if parts := c.groupParts(); !slices.Contains(parts, "relay") {
		t.Fatalf("the parts of a group are %q, want them to include the relay", parts)
	}
	for _, violation := range c.partViolations() {
		t.Error(violation)
	}
}

func TestPartViolationsAreFound(t *testing.T) {
	const groups = `package groups
		import _ "` + importsRoot + coreDir + `"
		type lifecycle struct{ dirty bool }
		func (*lifecycle) setPhase() {}
		type groupEnv struct{ lifecycle *lifecycle }
		type kept struct{ count int }
		type relay struct{ *groupEnv; kept; owners []int }
		type handover struct{ *groupEnv; relay *relay; keep bool }
		type group struct{ groupEnv; relay relay; deferred bool }
		`
	const foreignWrite = "assigns to a field of relay; add a method to relay instead"
	for function, want := range map[string]string{
		"(r *relay) f() { r.count++; r.owners = nil }":      "",
		"(r *relay) f() { r.lifecycle.dirty = true }":       "",
		"(g *group) f() { g.deferred = g.relay.count > 0 }": "",
		"(g *group) f() { g.relay = relay{} }":              "",
		"(g *group) f() { g.lifecycle.setPhase() }":         "",
		"(g *group) f() { g.relay.count++ }":                foreignWrite,
		"(g *group) f() { g.relay.kept.count = 1 }":         foreignWrite,
		"(g *group) f() { g.relay.owners[0] = 1 }":          foreignWrite,
		"(h *handover) f() { h.relay.owners = nil }":        foreignWrite,
		"f(r *relay) { r.count = 1 }":                       foreignWrite,
		"(h *handover) f() { h.lifecycle.setPhase() }":      "changes the phase, which only the type group may do",
	} {
		got := newWriteChecker(t, fstest.MapFS{
			coreDir + "/core.go": {Data: []byte("package core")},
			groupsDir + "/g.go":  {Data: []byte(groups + "func " + function)},
		}).partViolations()
		var wantViolations []string
		if want != "" {
			wantViolations = []string{groupsDir + "/g.go:10: " + want}
		}
		if !slices.Equal(got, wantViolations) {
			t.Errorf("partViolations() for func %s = %q, want %q", function, got, wantViolations)
		}
	}
}

// groupParts returns the names of the types that embed *groupEnv.
func (c *writeChecker) groupParts() (parts []string) {
	scope := c.check(groupsDir).Scope()
	env := types.NewPointer(scope.Lookup("groupEnv").Type())
	for _, name := range scope.Names() {
		s, isStruct := scope.Lookup(name).Type().Underlying().(*types.Struct)
		if isStruct && s.NumFields() > 0 && s.Field(0).Embedded() && types.Identical(s.Field(0).Type(), env) {
			parts = append(parts, name)
		}
	}
	return parts
}

// partViolations describes each statement in package groups that TestGroupParts forbids.
func (c *writeChecker) partViolations() (found []string) {
	parts := c.groupParts()
	for _, file := range c.files[groupsDir] {
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			for n := range ast.Preorder(fn) {
				if problem := c.partViolation(n, receiverName(fn), parts); problem != "" {
					at := c.fset.Position(n.Pos())
					found = append(found, fmt.Sprintf("%s:%d: %s", at.Filename, at.Line, problem))
				}
			}
		}
	}
	return found
}

// partViolation returns what is wrong with n in a method of the type receiver, or "".
func (c *writeChecker) partViolation(n ast.Node, receiver string, parts []string) string {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		if slices.Contains(phaseSetters, n.Sel.Name) && slices.Contains(parts, receiver) {
			return "changes the phase, which only the type group may do"
		}
	case *ast.AssignStmt, *ast.IncDecStmt:
		for _, target := range writeTargets(n) {
			if owner := c.owningPart(target, parts); owner != "" && owner != receiver {
				return fmt.Sprintf("assigns to a field of %s; add a method to %[1]s instead", owner)
			}
		}
	}
	return ""
}

// owningPart returns the innermost part that contains the variable e, or "" if there is none. The
// groupEnv belongs to no part.
func (c *writeChecker) owningPart(e ast.Expr, parts []string) string {
	switch e := ast.Unparen(e).(type) {
	case *ast.IndexExpr:
		return c.owningPart(e.X, parts)
	case *ast.SelectorExpr:
		sel := c.info.Selections[e]
		if sel == nil || !slices.Contains(parts, typeName(sel.Recv())) {
			return c.owningPart(e.X, parts)
		}
		if isInEnv := sel.Index()[0] == 0; !isInEnv {
			return typeName(sel.Recv())
		}
	}
	return ""
}

// typeName returns the name of t, or of the type to which t points, without its package.
func typeName(t types.Type) string {
	if p, ok := t.(*types.Pointer); ok {
		t = p.Elem()
	}
	return types.TypeString(t, func(*types.Package) string { return "" })
}

// receiverName returns the type of which fn is a method, or "" for a plain function.
func receiverName(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return ""
	}
	typ := fn.Recv.List[0].Type
	if p, ok := typ.(*ast.StarExpr); ok {
		typ = p.X
	}
	return types.ExprString(typ)
}
