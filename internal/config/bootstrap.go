package config

import (
	"fmt"

	"github.com/quorate/quorate/election"
)

const (
	msgTwoNodes = "two nodes cannot keep quorum: if either fails, the other is not a majority and must release " +
		"its VIPs, so the pair is less available than a single host"
	hintTwoNodes = "add a witness token as witness:, add a third node, or set election: vrrp, which works with two " +
		"nodes but allows split brain"
)

// BootstrapProblem returns why the number of peers in cfg is unsuitable for a new cluster, if it is.
// The file is valid regardless: with it, a node can join an existing cluster or remain a member.
func BootstrapProblem(cfg *Config) (_ Problem, found bool) {
	switch n := len(cfg.Peers); {
	case n > election.MaxVoters: // every node that forms a cluster is a voter
		return Problem{
			Path: "peers",
			Text: fmt.Sprintf("at most %d nodes can form a new cluster, but %d are listed", election.MaxVoters, n),
			Hint: "form it with three or five nodes, and then add the others",
		}, true
	case n == 2 && !cfg.Witness.Addr.IsValid() && !cfg.AutoRejoin:
		return Problem{Path: "peers", Text: msgTwoNodes, Hint: hintTwoNodes}, true
	}
	return Problem{}, false
}

// CheckBootstrap returns the BootstrapProblem as an error, for commands that set up a new cluster.
// Errors are returned as in CheckHost.
func CheckBootstrap(cfg *Config) error {
	if p, found := BootstrapProblem(cfg); found {
		return cfg.newReport([]Problem{p}).Err()
	}
	return nil
}
