package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/fsm"
)

// copied is an instance that two hosts claimed at an instant. Gossip repeats that each minute while it lasts.
type instanceClash struct {
	one, other gossip.Member
	at         time.Time
}

// clashes says which nodes have the name or the data_dir of another one. A node that the cluster has removed does not count,
// nor one whose host has another data_dir now.
func (n *Member) describeClashes() (out []string) {
	all := append(n.gossip.Members(), gossip.Member{Address: n.self.Address, Meta: gossip.Meta{Instance: n.self.ID, Name: n.self.Name}})
	for i, one := range all {
		for _, other := range all[i+1:] {
			if one.Name == other.Name && one.Address != other.Address && !n.isBenignNameClash(gossip.Change{Kind: gossip.NameClash, Member: one, Other: other}) {
				out = append(out, fmt.Sprintf("two nodes are called %s, at %s and at %s: give one of them another `node` name, or stop it", one.Name, one.Address, other.Address))
			}
		}
	}
	if c := n.lastInstanceClash.Load(); c != nil && time.Since(c.at) < 2*time.Minute {
		out = append(out, fmt.Sprintf("the hosts at %s and %s have one data_dir: stop one of them, and give it an empty data_dir", c.one.Address, c.other.Address))
	}
	return out
}

// unknownNames says which nodes the document names that do not exist. Only the cluster can tell, because a file is checked before
// its nodes have joined, and a host can get another name.
//
// A removed node only matters if its priority is 0, because its host may be back under another name. The groups in speaks_for of
// this node's own file are checked too.
func describeUnknownNames(st *fsm.State, speaksFor []string) (out []string) {
	for _, name := range speaksFor {
		if _, ok := st.Document.Group(name); !ok && st.Document.Revision > 0 {
			out = append(out, fmt.Sprintf("`speaks_for` in this node's file has %s, and the cluster has no group of this name: correct the file, and restart the daemon", name))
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
			text := fmt.Sprintf("%s: `priority` has %s: %d, and no node has this name, so it counts for nobody", g.Name, name, p)
			if p == 0 {
				text = fmt.Sprintf("%s: `priority` has %s: 0 (never there), and no node has this name, so the host that was meant may get the group", g.Name, name)
			}
			out = append(out, fmt.Sprintf("%s. The nodes are called %s: correct the file, and quorate apply it", text, strings.Join(names, ", ")))
		}
	}
	return out
}
