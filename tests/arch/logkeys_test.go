package arch

import (
	"go/ast"
	"go/token"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// reservedLogKeys are the keys that slog's handlers write themselves.
var reservedLogKeys = []string{slog.TimeKey, slog.LevelKey, slog.MessageKey, slog.SourceKey}

// allowedLogKeys lists the permitted uses of reserved keys, by file and key.
var allowedLogKeys = []string{
	// A released key. slog writes its own "source" only with AddSource, which the test forbids.
	"internal/announce/vrrpspeaker/receive.go: source",
	// The message itself, as the journal field QUORATE_MSG.
	"internal/daemon/logging/journal.go: msg",
}

// logCall matches the functions that take log keys: those of slog, the wrappers around them, and
// append, which builds their argument lists.
var logCall = regexp.MustCompile(`(?i)^slog\.|(^|\.)(debug|info|warn|error|with|append)(context)?$|log\w*$`)

func TestNoReservedLogKeys(t *testing.T) {
	var found []string
	for _, s := range projectSources(t) {
		if s.isTest() || strings.HasPrefix(s.file, "tests/") {
			continue
		}
		if strings.Contains(string(s.text), "AddSource:") {
			t.Errorf("%s sets AddSource, which would repeat the key %q in some lines", s.file, slog.SourceKey)
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			for _, key := range reservedKeysIn(s, n) {
				use := s.file + ": " + key
				found = append(found, use)
				if !slices.Contains(allowedLogKeys, use) {
					t.Errorf("%s logs the key %q, which slog reserves: choose another", s.fset.Position(n.Pos()), key)
				}
			}
			return true
		})
	}
	for _, use := range allowedLogKeys {
		if !slices.Contains(found, use) {
			t.Errorf("allowedLogKeys lists %q, which was not found: remove the entry", use)
		}
	}
}

// reservedKeysIn returns the reserved keys in n, if n is a log call or a list of arguments for one.
func reservedKeysIn(s sourceFile, n ast.Node) (keys []string) {
	source := func(n ast.Node) string {
		return string(s.text[s.fset.Position(n.Pos()).Offset:s.fset.Position(n.End()).Offset])
	}
	var args []ast.Expr
	switch n := n.(type) {
	case *ast.CallExpr:
		if logCall.MatchString(source(n.Fun)) {
			args = n.Args
		}
	case *ast.CompositeLit:
		if n.Type != nil && source(n.Type) == "[]any" {
			args = n.Elts
		}
	}
	for _, arg := range args[:max(len(args)-1, 0)] { // a key is followed by its value
		literal, ok := arg.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			continue
		}
		if key, _ := strconv.Unquote(literal.Value); slices.Contains(reservedLogKeys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}
