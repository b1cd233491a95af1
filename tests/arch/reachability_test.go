package arch

import (
	"go/ast"
	"strings"
	"testing"
)

// detectorQuestions maps methods of election.FailureDetector to the methods of core.NodeState that
// the rest of the agent calls instead.
var detectorQuestions = map[string]string{
	"Isolated":            "IsIsolated",
	"ReachableByMajority": "ReachesMajority",
	"ReceivedWithin":      "HadDatagramWithin",
	"Unreachable":         "ReceivesFrom",
}

// TestOneNamePerReachabilityQuestion fails if the agent asks the failure detector a question that
// has another name in core/reachability.go.
func TestOneNamePerReachabilityQuestion(t *testing.T) {
	for _, s := range projectSources(t) {
		if s.isTest() || !strings.HasPrefix(s.pkg, agentDir) || s.file == coreDir+"/reachability.go" {
			continue
		}
		for n := range ast.Preorder(s.ast) {
			method, ok := n.(*ast.SelectorExpr)
			if !ok || detectorQuestions[method.Sel.Name] == "" {
				continue
			}
			if field, ok := method.X.(*ast.SelectorExpr); ok && field.Sel.Name == "Detector" {
				t.Errorf("%s: calls Detector.%s, want NodeState.%s",
					s.fset.Position(n.Pos()), method.Sel.Name, detectorQuestions[method.Sel.Name])
			}
		}
	}
}
