package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/fsm"
)

// logClash logs that two nodes have the same name or the same instance ID.
func (m *Member) logClash(kind gossip.ChangeKind, one, other fsm.Node) {
	m.log.Error("two nodes have the same identity: one of them is misconfigured or cloned",
		"kind", kind.String(),
		"name", one.Name, "instance", one.ID.Short(), "address", one.Address,
		"other", other.Name, "other_instance", other.ID.Short(), "other_address", other.Address)
}

// gossipNode returns the node that a gossip member claims to be.
func gossipNode(m gossip.Member) fsm.Node {
	return fsm.Node{ID: m.Instance, Name: m.Name, Address: m.Address, Role: m.Role}
}

// describeClashes returns a message for each pair of nodes that share a name or a data_dir. It
// ignores removed nodes, and a host's earlier instance from before its data_dir was replaced.
func (m *Member) describeClashes() (out []string) {
	all := append(m.gossip.Members(), gossip.Member{
		Address: m.self.Address,
		Meta:    gossip.Meta{Instance: m.self.ID, Name: m.self.Name},
	})
	for i, one := range all {
		for _, other := range all[i+1:] {
			if one.Name == other.Name && one.Address != other.Address &&
				!m.isBenignNameClash(gossip.Change{Kind: gossip.NameClash, Member: one, Other: other}) {
				out = append(out, fmt.Sprintf("two nodes are named %s, at %s and at %s: change `node` on one of them, or stop it",
					one.Name, one.Address, other.Address))
			}
		}
	}
	for _, c := range m.locator.current().clones {
		out = append(out, fmt.Sprintf("the hosts at %s and %s use copies of the same data_dir: "+
			"stop one of them, and empty its data_dir",
			c.one.Address, c.other.Address))
	}
	return out
}

// describeUnknownNames returns a message for each node name in a group's `priority` that matches no
// node, and for each name in speaksFor (this node's `speaks_for`) that matches no group. This
// cannot be checked when a file is loaded, because nodes can join later and hosts can be renamed.
//
// The name of a removed node is reported only if its priority is 0. That priority bars a node from
// owning the group, and it would no longer apply if the host has rejoined under a different name.
func describeUnknownNames(st *fsm.State, speaksFor []string) (out []string) {
	for _, name := range speaksFor {
		if _, ok := st.Document.Group(name); !ok && st.Document.Revision > 0 {
			out = append(out, fmt.Sprintf("`speaks_for` in this node's configuration file lists %s, but the cluster "+
				"has no such group: correct the file, and restart quorate", name))
		}
	}
	var names, removed []string
	for _, n := range st.Nodes {
		names = append(names, n.Name)
	}
	for _, n := range st.Retired {
		removed = append(removed, n.Name)
	}
	slices.Sort(names)
	for _, g := range st.Document.Groups {
		for _, name := range slices.Sorted(maps.Keys(g.Priority)) {
			p := g.Priority[name]
			if slices.Contains(names, name) || p > 0 && slices.Contains(removed, name) {
				continue
			}
			text := fmt.Sprintf("%s: `priority` has %s: %d, but no node has this name, so it has no effect",
				g.Name, name, p)
			if p == 0 {
				text = fmt.Sprintf("%s: `priority` has %s: 0, but no node has this name, so the host that it should "+
					"exclude may get the group", g.Name, name)
			}
			out = append(out, fmt.Sprintf("%s. The nodes are named %s. Unless that node will join later, "+
				"correct the file, and run `quorate apply`", text, strings.Join(names, ", ")))
		}
	}
	return out
}
