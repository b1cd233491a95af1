package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The VIPs that the nodes of a Fabric announce over BGP.
var (
	RoutedVIP4 = netip.MustParseAddr("10.99.0.1")
	RoutedVIP6 = netip.MustParseAddr("2001:db8:99::1")
)

// A Fabric is a routed spine-and-leaf network in which no two hosts share a LAN. It has one spine
// and two leaves. The first node is attached to one leaf, and the other two nodes to the other
// leaf. The spine and each leaf also have a client host. The routers run FRR with a BGP hold time
// of 9 s.
type Fabric struct {
	Clients []*Host // one at the spine, then one at each leaf
	Spine   *FRR
	Leaves  []*FRR
	Nodes   []*Node

	numLinks int
	clients  []*Client
}

// A linkEnd is one end of a point-to-point link.
type linkEnd struct {
	host   *Host
	device string
}

// NewFabric creates and starts the routers, and creates the nodes of a cluster that serves both
// routed VIPs in one group. The lines in extraBGP are added to each router's BGP configuration. The
// error wraps fs.ErrNotExist if FRR is not installed.
func (l *Lab) NewFabric(binary string, extraBGP ...string) (*Fabric, error) {
	f := &Fabric{}
	hosts := map[string]*Host{}
	for _, name := range []string{"spine", "leaf1", "leaf2", "client", "inside1", "inside2", "n1", "n2", "n3"} {
		h, err := l.AddDetachedHost(name)
		if err != nil {
			return nil, err
		}
		err = errors.Join(h.Do(enableForwarding), run("ip", "-n", h.ns.name, "link", "set", "lo", "up"))
		if err != nil {
			return nil, err
		}
		hosts[name] = h
	}
	f.Clients = []*Host{hosts["client"], hosts["inside1"], hosts["inside2"]}
	for _, c := range [][2]string{
		{"leaf1", "n1"},
		{"leaf2", "n2"},
		{"leaf2", "n3"},
		{"spine", "leaf1"},
		{"spine", "leaf2"},
		{"spine", "client"},
		{"leaf2", "inside2"},
		{"leaf1", "inside1"},
	} {
		if err := f.connect(linkEnd{hosts[c[0]], c[1]}, linkEnd{hosts[c[1]], "eth0"}); err != nil {
			return nil, err
		}
	}
	for _, r := range []struct {
		name string
		as   int
		// Maps a link number to the AS at the link's lower end, or to 0 if the neighbour is the
		// spine.
		neighbours map[int]int
	}{
		{"spine", 65100, map[int]int{4: 65001, 5: 65002}},
		{"leaf1", 65001, map[int]int{1: 65500, 4: 0}},
		{"leaf2", 65002, map[int]int{2: 65500, 3: 65500, 5: 0}},
	} {
		frr, err := hosts[r.name].NewBGP(bgpConfig(r.as, r.neighbours, extraBGP))
		if err != nil {
			return nil, err
		}
		if err := frr.Start(); err != nil {
			return nil, err
		}
		if r.name == "spine" {
			f.Spine = frr
		} else {
			f.Leaves = append(f.Leaves, frr)
		}
	}
	return f, f.makeNodes(l, binary, hosts)
}

// enableForwarding makes the current network namespace a router that hashes flows across equal-cost
// routes.
func enableForwarding() error {
	for key, value := range map[string]string{
		"ipv4/ip_forward":                "1",
		"ipv6/conf/all/forwarding":       "1",
		"ipv4/conf/all/rp_filter":        "0",
		"ipv4/conf/default/rp_filter":    "0",
		"ipv4/fib_multipath_hash_policy": "1",
		"ipv6/fib_multipath_hash_policy": "1",
	} {
		if err := os.WriteFile("/proc/sys/net/"+key, []byte(value), 0); err != nil {
			return fmt.Errorf("set %s: %w", key, err)
		}
	}
	return nil
}

// linkAddrs returns the addresses of both ends of a link, with the upper end first.
func linkAddrs(link int) (v4, v6 [2]netip.Addr) {
	for i := range 2 {
		v4[i] = netip.AddrFrom4([4]byte{10, 91, byte(link), byte(i + 1)})
		v6[i] = netip.MustParseAddr(fmt.Sprintf("2001:db8:91:%d::%d", link, i+1))
	}
	return v4, v6
}

// connect joins two hosts with a point-to-point link in its own subnet. Unless the lower host is a
// leaf, it gets default routes through the upper host.
func (f *Fabric) connect(upper, lower linkEnd) error {
	f.numLinks++
	v4, v6 := linkAddrs(f.numLinks)
	up := upper.host.ns.name
	low := lower.host.ns.name
	steps := [][]string{
		{"link", "add", upper.device, "netns", up, "type", "veth", "peer", "name", lower.device, "netns", low},
	}
	for i, s := range []linkEnd{upper, lower} {
		ns := s.host.ns.name
		steps = append(steps, []string{"-n", ns, "addr", "add", v4[i].String() + "/30", "dev", s.device},
			[]string{"-n", ns, "addr", "add", v6[i].String() + "/64", "dev", s.device, "nodad"},
			[]string{"-n", ns, "link", "set", s.device, "up"})
	}
	if !strings.HasPrefix(lower.host.Name, "leaf") {
		lower.host.IPv4 = v4[1]
		lower.host.IPv6 = v6[1]
		steps = append(steps, []string{"-n", low, "route", "add", "default", "via", v4[0].String()},
			[]string{"-n", low, "route", "add", "default", "via", v6[0].String()})
	}
	for _, s := range steps {
		if err := run("ip", s...); err != nil {
			return err
		}
	}
	return lower.host.Do(func() (err error) {
		lower.host.ifi, err = net.InterfaceByName(lower.device)
		return err
	})
}

func bgpConfig(as int, neighbours map[int]int, extra []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `router bgp %d
 no bgp ebgp-requires-policy
 no bgp default ipv4-unicast
 bgp bestpath as-path multipath-relax
 timers bgp 3 9
`, as)
	for _, line := range extra {
		fmt.Fprintf(&b, " %s\n", line)
	}
	family := [2]string{}
	for link, other := range neighbours {
		end := 1
		if other == 0 {
			end = 0
			other = 65100
		}
		v4, v6 := linkAddrs(link)
		for i, addr := range []netip.Addr{v4[end], v6[end]} {
			fmt.Fprintf(&b, " neighbor %s remote-as %d\n neighbor %s timers connect 1\n", addr, other, addr)
			family[i] += fmt.Sprintf("  neighbor %s activate\n", addr)
		}
	}
	for i, name := range []string{"ipv4", "ipv6"} {
		fmt.Fprintf(&b, " address-family %s unicast\n  redistribute connected\n  maximum-paths 8\n%s exit-address-family\n",
			name, family[i])
	}
	return b.String()
}

func (f *Fabric) makeNodes(l *Lab, binary string, hosts map[string]*Host) error {
	key := filepath.Join(l.dir, "fabric.key")
	if err := run("sh", "-c", `umask 77; "$0" keygen > "$1"`, binary, key); err != nil {
		return err
	}
	var peers []string
	for i := range 3 {
		peers = append(peers, hosts[fmt.Sprintf("n%d", i+1)].IPv4.String()+":7950")
	}
	for i := range peers {
		name := fmt.Sprintf("n%d", i+1)
		h := hosts[name]
		v4, v6 := linkAddrs(i + 1)
		base := filepath.Join(l.dir, "fabric-"+name)
		n := &Node{
			Name:       name,
			Host:       h,
			Config:     base + ".yaml",
			Socket:     base + ".sock",
			Data:       base + ".data",
			Binary:     binary,
			Nice:       PackagedNice,
			TimerSlack: PackagedTimerSlack,
		}
		// The priority of n1 makes the group move from one leaf to the other.
		config := fmt.Sprintf(`cluster: fabric
node: %s
address: %s
peers: [%s]
key_file: %s
data_dir: %s
socket: %s
bgp: {as: 65500, neighbors: [%s, "%s"]}
vips:
  %s: {addresses: [%s/32, "%s/128"], announce: bgp, placement: priority, priority: {n1: 200}}
`, name, peers[i], strings.Join(peers, ", "), key, n.Data, n.Socket, v4[0], v6[0], Group, RoutedVIP4, RoutedVIP6)
		if err := errors.Join(os.WriteFile(n.Config, []byte(config), 0o644), h.ServeEcho()); err != nil {
			return err
		}
		f.Nodes = append(f.Nodes, n)
	}
	return nil
}

// LeafOf returns the leaf router that n is attached to.
func (f *Fabric) LeafOf(n *Node) *FRR {
	if n == f.Nodes[0] {
		return f.Leaves[0]
	}
	return f.Leaves[1]
}

// SpineAddrs returns the spine's addresses on its link to the given leaf.
func (f *Fabric) SpineAddrs(leaf *FRR) (v4, v6 netip.Addr) {
	// Links are numbered from 1, and those of the nodes come first.
	ends4, ends6 := linkAddrs(len(f.Nodes) + slices.Index(f.Leaves, leaf) + 1)
	return ends4[0], ends6[0]
}

// Isolate silently drops all frames to and from a node. The leaf still sees carrier on the link.
func (f *Fabric) Isolate(n *Node) error {
	return run("ip", "netns", "exec", f.LeafOf(n).Host.ns.name, "nft", fmt.Sprintf(`add table netdev %[1]s
add chain netdev %[1]s i { type filter hook ingress device %[1]s priority 0; policy drop; }
add chain netdev %[1]s o { type filter hook egress device %[1]s priority 0; policy drop; }`, n.Name))
}

// Reconnect undoes Isolate.
func (f *Fabric) Reconnect(n *Node) error {
	return run("ip", "netns", "exec", f.LeafOf(n).Host.ns.name, "nft", "delete", "table", "netdev", n.Name)
}

// flowsPerVIP is the number of clients per host and VIP. There are several because the routers may
// hash each flow to a different path.
const flowsPerVIP = 4

// StartClients starts clients for both VIPs on every client host.
func (f *Fabric) StartClients(period time.Duration) error {
	for range flowsPerVIP {
		for _, h := range f.Clients {
			for _, vip := range []netip.Addr{RoutedVIP4, RoutedVIP6} {
				c, err := h.StartClient(vip, period)
				if err != nil {
					return err
				}
				f.clients = append(f.clients, c)
			}
		}
	}
	return nil
}

// recentWindow is how recent a client's last reply must be to count in ServingNode.
const recentWindow = 200 * time.Millisecond

// ServingNode returns the node that sent the latest reply to every client. It returns nil if the
// clients disagree or one of them has no recent reply.
func (f *Fabric) ServingNode() *Node {
	now := Now()
	name := ""
	for _, c := range f.clients {
		a := c.TraceBetween(now.Add(-recentWindow), now).Replies
		if len(a) == 0 || name != "" && a[len(a)-1].Host != name {
			return nil
		}
		name = a[len(a)-1].Host
	}
	return f.Nodes[slices.IndexFunc(f.Nodes, func(n *Node) bool { return n.Name == name })]
}

// An Ownership identifies the node that the routers forward to, and its epoch.
type Ownership struct {
	Owner *Node
	Epoch uint64
}

// CheckHealthy returns the current owner and epoch. It returns an error unless one node serves all
// clients, and every node agrees on that owner, reaches the other nodes and has its BGP sessions
// up.
func (f *Fabric) CheckHealthy(ctx context.Context) (current Ownership, err error) {
	if current.Owner = f.ServingNode(); current.Owner == nil {
		return current, errors.New("the clients get replies from no node or from several, want one node to serve all")
	}
	for _, n := range f.Nodes {
		s, err := n.APIStatus(ctx)
		if err != nil {
			return current, err
		}
		if slices.ContainsFunc(s.Members, func(m StatusMember) bool { return !m.Alive }) || len(s.Problems) > 0 {
			return current, fmt.Errorf("%s reports the members %v and the problems %q, want all alive and no problems",
				n.Name, s.Members, s.Problems)
		}
		g, _ := s.Group()
		if g.Owner != current.Owner.Name || current.Epoch != 0 && g.Epoch != current.Epoch {
			return current, fmt.Errorf("%s reports the owner %s in epoch %d, want the serving node %s and one epoch on all nodes",
				n.Name, g.Owner, g.Epoch, current.Owner.Name)
		}
		current.Epoch = g.Epoch
	}
	return current, nil
}

// Judge returns what the clients observed in [from, to]. Each reported outage is the longest that
// any client saw.
func (f *Fabric) Judge(from, to Instant) Verdict {
	v := Verdict{From: from, To: to}
	traces := map[netip.Addr][]Trace{}
	for _, c := range f.clients {
		t := c.Trace().Between(from, to)
		outage := &v.Outage
		if t.Target.Is6() {
			outage = &v.Outage6
		}
		*outage = max(*outage, Outage(t.Replies, from, to).Length())
		v.ProbeGap = max(v.ProbeGap, LongestProbeGap(t, from, to).Length())
		traces[t.Target] = append(traces[t.Target], t)
	}
	v.Overlaps = union(append(Overlaps(traces[RoutedVIP4]), Overlaps(traces[RoutedVIP6])...))
	v.TwoOwners = TotalLength(v.Overlaps)
	return v
}
