package config

import (
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/protocol"
)

// maxEncodedSize is the maximum size of a cluster configuration, in bytes of JSON. Nodes send it to
// each other during bootstrap and on every apply. Of the RPC size limit, 8 KiB are reserved for the
// rest of the request.
const maxEncodedSize = protocol.MaxRPCBodySize - 8<<10

// CheckLimits checks the host-independent size limits of the cluster configuration. Parse does not
// enforce them, so that a node of an existing cluster can start regardless. Errors are returned as
// in CheckHost.
func CheckLimits(cfg *Config) error { return cfg.newReport(limitProblems(cfg)).Err() }

func limitProblems(cfg *Config) []Problem {
	if cfg.Election == ElectVRRP {
		return nil
	}
	if problems := SizeProblems(&cfg.Document); len(problems) > 0 {
		return problems
	}
	// A single node has no peers to send the configuration to, so any encoded size is fine.
	if len(cfg.Peers) == 1 {
		return nil
	}
	return EncodedSizeProblems(&cfg.Document)
}

// EncodedSizeProblems reports a cluster configuration that is too large to send to other nodes.
func EncodedSizeProblems(doc *fsm.Document) []Problem {
	encoded, err := json.Marshal(doc)
	if err != nil {
		return []Problem{{Path: "vips", Text: "cannot be encoded for the other nodes: " + err.Error()}}
	}
	if len(encoded) > maxEncodedSize {
		return []Problem{{
			Path: "vips",
			Text: fmt.Sprintf("is %d bytes when encoded with checks and hooks, but the maximum message size between nodes is %d",
				len(encoded), maxEncodedSize),
			Hint: "use fewer groups, move long commands into scripts, or move some groups to another cluster",
		}}
	}
	return nil
}

// priorityWarnings warns if the priorities name more nodes than a cluster can have. A cluster can
// bootstrap with such a configuration, but quorate apply rejects priorities for unknown nodes.
func priorityWarnings(doc fsm.Document) []Problem {
	nodes := map[string]bool{}
	for _, g := range doc.Groups {
		for name := range g.Priority {
			nodes[name] = true
		}
	}
	if len(nodes) <= election.MaxNodes {
		return nil
	}
	return []Problem{{
		Path: "vips",
		Hint: "remove the nodes that are not in the cluster",
		Text: fmt.Sprintf("has priorities for %d nodes, but a cluster has at most %d, so quorate apply will reject this file",
			len(nodes), election.MaxNodes),
	}}
}
