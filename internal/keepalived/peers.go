package keepalived

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// setPeers sets the peers, the node address and the witness of c. It uses Options.Peers if the
// caller provided them, and otherwise the unicast peers in the files. It returns the names of the peers.
func (t *translation) setPeers(c *config.Config) config.ImportedNames {
	find := t.peersFromUnicast
	if len(t.Peers) > 0 {
		find = t.explicitPeers
	}
	all := find()
	t.peers = all
	if len(all) == 2 && t.Witness.IsZero() {
		t.addError(filePos{},
			"two nodes cannot keep quorum: if either fails, the other is not a majority and must release its VIPs",
			"add a third vote: run `systemctl enable --now quorate-witness` on another host and pass its witness token "+
				"with --witness, or add a witness node's address to --peers; "+
				"or import as two plain VRRP routers with --election vrrp")
	}
	c.Witness = t.Witness
	names := config.ImportedNames{}
	for _, p := range all {
		if problem, _ := values.CheckNodeName(p.Node); problem == "" {
			names[p.Address.Addr()] = p.Node
		}
		c.Peers = append(c.Peers, p.Address)
		if p.Node == c.Node {
			c.Address = p.Address
		} else if !slices.ContainsFunc(t.nodes, func(n *node) bool { return n.name == p.Node }) {
			t.addFinding(filePos{}, Decision, "peers",
				"no keepalived.conf was given for %s; make that node a "+
					"witness, or set its priority in each group (default 100)",
				strings.TrimPrefix(p.Node+"="+p.Address.Addr().String(), "="))
		}
	}
	return names
}

// explicitPeers returns Options.Peers with node names filled in. An unnamed address goes to the
// node that uses it as its VRRP source address, or else to the next node that has no address yet.
func (t *translation) explicitPeers() []Peer {
	out := slices.Clone(t.Peers)
	before := len(t.errs)
	has := func(name string) bool { return slices.ContainsFunc(out, func(p Peer) bool { return p.Node == name }) }
	for _, anyNode := range []bool{false, true} {
		for i := range out {
			for _, n := range t.nodes {
				own := slices.ContainsFunc(n.instances, func(in *instance) bool {
					return in.source == out[i].Address.Addr()
				})
				if out[i].Node == "" && !has(n.name) && (own || anyNode) {
					out[i].Node = n.name
				}
			}
		}
	}
	for _, n := range t.nodes {
		if !has(n.name) {
			t.addError(filePos{}, fmt.Sprintf("--peers has no address for node %s", n.name),
				fmt.Sprintf("add %s=ADDRESS", n.name))
		}
	}
	if len(t.errs) > before {
		return nil
	}
	return out
}

// peersFromUnicast derives the node addresses from the unicast peers of the first instance that
// determines the address of every node.
func (t *translation) peersFromUnicast() []Peer {
	for _, g := range t.groups {
		if out := t.peersFromGroup(g); out != nil {
			return out
		}
	}
	example := ""
	for _, n := range t.nodes {
		example += n.name + "=ADDRESS,"
	}
	t.addError(filePos{}, "cannot derive the node addresses, because the files have no unicast_src_ip with unicast_peer",
		"specify them with --peers "+example+"ADDRESS, or import as plain VRRP routers with --election vrrp")
	return nil
}

// peersFromGroup derives the cluster's peers from the unicast settings of a group's instance. It
// returns nil if the address of any node cannot be determined. A node without a source address is
// assumed to have the only router address that it does not list as a peer.
func (t *translation) peersFromGroup(g *group) (out []Peer) {
	known := map[netip.Addr]bool{}
	add := func(name string, a netip.Addr) {
		known[a] = true
		out = append(out, Peer{name, netip.AddrPortFrom(a, config.DefaultPort)})
	}
	for _, n := range t.nodes {
		in := g.origin.onNode(n)
		if in == nil {
			return nil
		}
		var own []netip.Addr
		listed := slicesx.Set(slicesx.Map(in.Unicast, func(p fsm.UnicastPeer) netip.Addr { return p.Addr }))
		for _, p := range g.VRRP.Unicast {
			// If the instance sets no source address, infer it: the node's own address is the one
			// that it does not list as a peer.
			inferred := !in.source.IsValid() && !listed[p.Addr] && p.Addr.Is6() == in.isIPv6()
			if p.Addr == in.source || inferred {
				own = append(own, p.Addr)
			}
		}
		if len(own) != 1 || known[own[0]] {
			return nil
		}
		add(n.name, own[0])
	}
	for _, p := range g.VRRP.Unicast {
		if !known[p.Addr] && p.Addr.Is6() == g.origin.first().isIPv6() {
			add("", p.Addr)
		}
	}
	return out
}
