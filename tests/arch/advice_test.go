package arch

import (
	"go/ast"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var (
	clauseEnd = regexp.MustCompile(`[.;:,()]\s|\n\n`)
	// rollbackStep matches a step that gives a node an earlier state. The node could then vote twice.
	rollbackStep = regexp.MustCompile(`(?i)\b(restore|revert|roll back)\b.*` +
		`(directory|data_dir|/var/lib/quorate|\b(disk|VM|virtual machine)\b)|` +
		`\b(restore|copy) (it|them) from .*backup|\b(revert|roll back)\b.*snapshot`)
	prohibition = regexp.MustCompile(`(?i)\b(never|not)( copy( it)? or)? (restore|revert|roll back)\b`)
)

// advisesRollback reports whether text advises to restore a data directory or to revert a host to a
// snapshot, which docs/safety.md forbids.
func advisesRollback(text string) bool {
	for _, clause := range clauseEnd.Split(text, -1) {
		if rollbackStep.MatchString(clause) && !prohibition.MatchString(clause) {
			return true
		}
	}
	return false
}

func TestAdvisesRollback(t *testing.T) {
	for text, want := range map[string]bool{
		"run `quorate remove n3`; otherwise restore the directory":      true,
		"if it is not there, restore data_dir from a backup":            true,
		"the directory is corrupt: restore it from a backup":            true,
		"revert the host to its last snapshot":                          true,
		"Never restore the directory from a backup":                     false,
		"its disk was restored from an older copy":                      false,
		"restore the network to the other nodes, or delete data_dir":    false,
		"Restore the cluster configuration and drained nodes from FILE": false,
	} {
		if got := advisesRollback(text); got != want {
			t.Errorf("advisesRollback(%q) = %t, want %t", text, got, want)
		}
	}
}

// TestNoMessageAdvisesRollback checks every string in the product's source code.
func TestNoMessageAdvisesRollback(t *testing.T) {
	for _, s := range projectSources(t) {
		if s.isTest() || strings.HasPrefix(s.file, "tests/") {
			continue
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			text := literalText(n)
			if advisesRollback(text) {
				t.Errorf("%s: %q advises a step that risks a split brain, want advice to replace the node "+
					"(docs/safety.md#never-copy-or-restore-a-data-directory)", s.fset.Position(n.Pos()), text)
				return false
			}
			return true
		})
	}
}

// literalText returns the text of a string literal, or of the literals in a concatenation.
func literalText(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value) // a number has no text
		return text
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return literalText(n.X) + literalText(n.Y)
		}
	}
	return ""
}
