package arch

import (
	"go/ast"
	"path"
	"strings"
	"testing"
)

// loggedErrors maps each error that is logged outside the core, by file and message, to the place
// where users see it in `quorate status`. Every problem that an operator must fix belongs in the
// status, so a new error should be a core.ProblemChanged, which the core both logs and reports.
// coretest.ErrorsMissingFromStatus checks the core's own errors in every test that steps a node.
var loggedErrors = map[string]string{
	"internal/api/http.go: " +
		"cannot start the HTTP server for metrics and status, retrying": "WebServer.Problems",
	"internal/daemon/awaitaddress.go: " +
		"failed to block the VIPs while waiting": "AddressWait.describe",
	"internal/daemon/awaitaddress.go: " +
		"failed to remove stale addresses from previous run": "the table of stale addresses, from stale.Inspect",
	"internal/daemon/fence.go: " +
		"leaving the fence attached: not all VIPs could be removed": "the process exits; quorate leftovers",
	"internal/daemon/fence.go: " +
		"host.ManualVIPMessage(s)": "the process exits; quorate leftovers",
	"internal/daemon/reload.go: " +
		"reload failed: the configuration file is invalid; keeping the active configuration": "a problem until the file is read again",
	"internal/daemon/reload.go: " +
		"reload failed: cannot apply the configuration file; keeping the active configuration": "a problem until the file is read again",
	"internal/host/otherclusters.go: " +
		"DuplicateVIPMessage(a)": "OtherClusters.Problems",
	"internal/cluster/names.go: " +
		"two nodes have the same identity: one of them is misconfigured or cloned": "Member.describeClashes",
	"internal/cluster/quorumlog.go: " +
		"lost quorum: this node cannot reach a majority of voters": "the finding quorum",
	"internal/cluster/supersede.go: " +
		"this node's cluster was superseded, but the record of the other cluster is unreadable": "the state superseded",
	"internal/cluster/membership.go: " +
		"this node was removed from the cluster; stop it, and delete its data_dir if it should rejoin": "the state removed",
	"internal/witness/server/tenant.go: " +
		"stopped serving a cluster; service resumes when a host connects, with a new identity if necessary": "quorate witness list",
	"internal/witness/server/register.go: " +
		"this witness may soon be unable to vote": "quorate witness list, and quorate status on the hosts",
	"internal/witness/server/tenant.go: " +
		"panic while handling a cluster's request": "quorate witness list",
}

// TestErrorsAreInTheStatus fails for an error that is logged but not reported in the status.
func TestErrorsAreInTheStatus(t *testing.T) {
	sources := projectSources(t)
	seen := map[string]bool{}
	for _, s := range sources {
		if s.isTest() || strings.HasPrefix(s.file, "tests/") {
			continue
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			text, isError := loggedErrorText(s, n)
			if isError && !strings.HasPrefix(s.pkg, "internal/agent/core") {
				key := s.file + ": " + text
				seen[key] = true
				if loggedErrors[key] == "" {
					t.Errorf("%s: this error is logged but not shown in the status: use core.ProblemChanged, "+
						"or add it to loggedErrors with the place where it is shown", key)
				}
			}
			return true
		})
	}
	for key := range loggedErrors {
		if !seen[key] {
			t.Errorf("loggedErrors lists %q, which the code no longer logs: remove the entry", key)
		}
	}
}

// loggedErrorText returns the source text of the message if n is a call that logs an error.
func loggedErrorText(s sourceFile, n ast.Node) (text string, isError bool) {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return "", false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", false
	}
	source := func(n ast.Node) string {
		return string(s.text[s.fset.Position(n.Pos()).Offset:s.fset.Position(n.End()).Offset])
	}
	first := call.Args[0]
	switch receiver := strings.ToLower(path.Ext("." + source(method.X))); {
	case method.Sel.Name == "Error" && receiver == ".log":
	case method.Sel.Name == "Log" && source(first) == "core.Error" && len(call.Args) > 1:
		first = call.Args[1]
	default:
		return "", false
	}
	return strings.Trim(source(first), "\"`"), true
}
