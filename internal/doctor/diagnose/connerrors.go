package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A finding about a path between nodes is inferred from packets that did not arrive, and many faults
// look alike in that respect. The error of a connection, such as "network is unreachable", often tells
// them apart, so such a finding quotes that error after its own words.

// ConnectionErrors describes how the reporting node's last connections to the named members failed. It
// returns "" if none did, and names at most maxDetails errors.
func ConnectionErrors(s nodestatus.Status, names ...string) string {
	var texts []string
	for _, m := range s.Members {
		if !slices.Contains(names, m.Name) {
			continue
		}
		if text := linkError(s, m.Address); text != "" && len(texts) < maxDetails {
			texts = append(texts, "connecting from "+s.Node+" to "+m.Name+": "+text)
		}
	}
	return strings.Join(texts, "; ")
}

// linkError returns the error of the last connection to address, or "" if there is none.
func linkError(s nodestatus.Status, address string) string {
	l, _ := slicesx.Find(s.Links, func(l nodestatus.LinkStatus) bool {
		return l.Address == address && l.State != nodestatus.LinkOK
	})
	return cmp.Or(l.Cause, l.Detail)
}

// peersOn returns the nodes at the other end of those paths that begin or end at the given node.
func peersOn(paths []nodePair, node string) (peers []string) {
	for _, p := range paths {
		switch node {
		case p.from:
			peers = append(peers, p.to)
		case p.to:
			peers = append(peers, p.from)
		}
	}
	return peers
}

// quoting returns f with the error of a connection, which may be empty, at the end of its message.
func (f Finding) quoting(connError string) Finding {
	f.Message += humanize.Parenthesize(connError)
	f.connError = connError
	return f
}

// inferredPathCodes are the codes of the findings that are inferred from missing packets.
var inferredPathCodes = codesOf(finding.TCP, finding.UDP, finding.NodeSilent, finding.NodeUnable)

// keepConnectionErrors lets an inferred cause that has no error of its own quote that of an effect,
// because the text for humans hides the effect. links must be in the order of findLinks.
func keepConnectionErrors(links []link) {
	for _, l := range slices.Backward(links) {
		if l.cause.connError == "" && slices.Contains(inferredPathCodes, l.cause.Code) {
			*l.cause = l.cause.quoting(l.effect.connError)
		}
	}
}
