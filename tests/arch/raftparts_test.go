package arch

import (
	"go/ast"
	"testing"
)

// TestRaftPartsHaveNoNode keeps the parts of a raftnode.Node apart. With a pointer to the Node, a part could
// reach the state of all the others.
func TestRaftPartsHaveNoNode(t *testing.T) {
	holders := map[string]bool{}
	for _, s := range projectSources(t) {
		if s.isTest() || s.pkg != "election/raftnode" {
			continue
		}
		for n := range ast.Preorder(s.ast) {
			if spec, ok := n.(*ast.TypeSpec); ok && mentionsNode(spec.Type) {
				holders[spec.Name.Name] = true
			}
		}
	}
	const user = "BootstrapperConfig" // a Bootstrapper is no part of a Node, but calls one
	if !holders[user] {
		t.Errorf("found no Node in %s, want the test to find that field", user)
	}
	delete(holders, user)
	for name := range holders {
		t.Errorf("the type raftnode.%s refers to a Node; give it the parts or functions that it needs instead", name)
	}
}

// mentionsNode reports whether a type expression has a pointer to the type Node of its own package.
func mentionsNode(expr ast.Expr) bool {
	for n := range ast.Preorder(expr) {
		if pointer, ok := n.(*ast.StarExpr); ok {
			if name, ok := pointer.X.(*ast.Ident); ok && name.Name == "Node" {
				return true
			}
		}
	}
	return false
}
