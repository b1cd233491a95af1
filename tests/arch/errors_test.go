package arch

import (
	"go/ast"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// told has the errors that the log gets from outside the core, and where people find each in
// `quorate status`. What a person has to mend belongs there, so a new error is best a
// core.ProblemChanged, which the core tells to both. Errors of the core are compared with the
// status by coretest.ErrorsMissingFromStatus, in every test that steps a node.
var told = map[string]string{
	"internal/api/http.go: cannot start the HTTP server for metrics and status, retrying":                                                  "WebServer.Problems",
	"internal/daemon/host.go: leaving the fence attached: not all VIPs could be removed":                                                   "the process ends; quorate leftovers",
	"internal/daemon/host.go: host.ManualVIPMessage(s)":                                                                                    "the process ends; quorate leftovers",
	"internal/daemon/reload.go: reload failed: the configuration file is invalid; keeping the active configuration":                        "a problem until the file is read again",
	"internal/daemon/reload.go: reload failed: cannot apply the configuration file; keeping the active configuration":                      "a problem until the file is read again",
	"internal/host/otherclusters.go: p":                                                                                                    "OtherClusters.Problems",
	"internal/cluster/adapters.go: two nodes have the same identity: one of them is misconfigured or cloned":                               "Member.describeClashes",
	"internal/cluster/supersede.go: this node's cluster was superseded, but the record of the other cluster is unreadable":                 "the state superseded",
	"internal/cluster/membership.go: this node was removed from the cluster; stop it, and delete its data_dir if it should rejoin":         "the state removed",
	"internal/witness/server/tenant.go: stopped serving a cluster; service resumes when a host connects, with a new identity if necessary": "quorate witness list",
	"internal/witness/server/server.go: this witness may soon be unable to vote":                                                           "quorate witness list, and quorate status on the hosts",
	"internal/witness/server/tenant.go: panic while handling a cluster's request":                                                          "quorate witness list",
}

// TestErrorsAreInTheStatus fails for an error that is logged but not reported in the status.
func TestErrorsAreInTheStatus(t *testing.T) {
	sources := must.Get(loadSources(os.DirFS("../..")))(t)
	seen := map[string]bool{}
	for _, s := range sources {
		if s.isTest() || strings.HasPrefix(s.file, "tests/") {
			continue
		}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			text, is := loggedError(s, n)
			if is && !strings.HasPrefix(s.pkg, "internal/agent/core") {
				key := s.file + ": " + text
				if seen[key] = true; told[key] == "" {
					t.Errorf("%s: this error is only in the log: use core.ProblemChanged, or say in `told` where the status has it",
						key)
				}
			}
			return true
		})
	}
	for key := range told {
		if !seen[key] {
			t.Errorf("%s: there is no such error any more", key)
		}
	}
}

// loggedError returns the text of an error that a piece of code gives to the log, as it stands in
// the source.
func loggedError(s sourceFile, n ast.Node) (text string, is bool) {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return "", false
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", false
	}
	written := func(n ast.Node) string {
		return string(s.text[s.fset.Position(n.Pos()).Offset:s.fset.Position(n.End()).Offset])
	}
	first := call.Args[0]
	switch to := strings.ToLower(path.Ext("." + written(method.X))); {
	case method.Sel.Name == "Error" && to == ".log":
	case method.Sel.Name == "Log" && written(first) == "core.Error" && len(call.Args) > 1:
		first = call.Args[1]
	default:
		return "", false
	}
	return strings.Trim(written(first), "\"`"), true
}
