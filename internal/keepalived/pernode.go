package keepalived

import (
	"slices"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// appliesTo reports whether the output must have the scripts of node n. Each standalone router gets its
// own file.
func (t *translation) appliesTo(n *node) bool { return !t.isStandalone() || n == t.target }

// ownersOf returns the nodes that can hold g, among those to which the output applies.
func (t *translation) ownersOf(g *group) []*node {
	return slices.DeleteFunc(slices.Clone(t.nodes), func(n *node) bool {
		return !t.appliesTo(n) || g.origin.onNode(n) == nil
	})
}

// selectByNode returns one command that runs each node's own, and reports that at s. It does nothing on a
// node that has a keepalived.conf but no command.
func (t *translation) selectByNode(s *statement, commands map[*node][]string) []string {
	argv := config.SelectByNode(slicesx.Map(t.nodes, func(n *node) config.NodeCommand {
		return config.NodeCommand{Node: n.name, Argv: commands[n]}
	}))
	t.reserveCopy(s, len(argv[1]))
	t.report(s, Changed, "differs between the nodes, so each keeps its own in a command that selects by "+
		"QUORATE_NODE; that command fails on any other node, so extend it when you add or rename one")
	return argv
}
