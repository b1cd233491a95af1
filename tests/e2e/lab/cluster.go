package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// The name and the VRRP router ID of the group that every lab cluster serves.
const (
	Group = "web"
	VRID  = 51
)

// The VIPs of the group.
var (
	VIP4 = netip.MustParsePrefix("10.0.0.200/24")
	VIP6 = netip.MustParsePrefix("2001:db8::200/64")
)

const (
	commandTimeout = time.Minute            // for one CLI invocation
	pollInterval   = 100 * time.Millisecond // between status polls
	apiTimeout     = 2 * time.Second        // for one API request to a daemon
)

const (
	// DefaultLease is quorate's default lease. It can expire whenever a busy machine stalls a
	// daemon.
	DefaultLease = 250 * time.Millisecond
	// LongLease outlasts a stall of 3 s, so the owner changes only when a test causes that. It is
	// below the maximum that voters accept by default. Every failover and restart takes a lease.
	LongLease = 4500 * time.Millisecond
	// LongAdvertInterval is a VRRP advert interval that outlasts a failover with LongLease, as earlier
	// releases require.
	LongAdvertInterval = 3 * time.Second
)

// ClusterOptions configures a lab cluster. Binary is required.
type ClusterOptions struct {
	Binary string        // path of the quorate binary
	Nodes  int           // number of nodes; default 3
	Lease  time.Duration // default DefaultLease
	Renew  time.Duration // value of `renew:`; zero for the daemon's default
	Fence  string        // value of `fence:`; empty for the daemon's default
	IPv6   bool          // add VIP6 to the group
	// Keepalived starts a keepalived with priority 100 and the same VIPs on the LAN, once the
	// cluster has formed.
	Keepalived bool
	// InsideProbe adds a second probe host, which [Lab.Partition] can place on the same side as a
	// node.
	InsideProbe    bool
	AdvertInterval time.Duration // between VRRP adverts; default 1 s
	WithoutVRRP    bool          // omit the group's `vrrp`
	PrivateMounts  bool          // run each daemon in its own mount namespace; see [Command]
	Disks          bool          // put each data directory on its own [Disk]
	SyncDelay      time.Duration // added to each fsync and fdatasync of the daemons; needs strace
	MemoryCgroups  bool          // run each daemon in its own memory cgroup
	Virtio         bool          // give the nodes NICs that behave like virtio instead of veth
	SecondNetwork  bool          // also connect the nodes by eth1, and set `second_network`
	HTTP           bool          // serve `http` on HTTPPort on each node
	Nice           int           // niceness of the daemons, as for `nice -n`; see PackagedNice
	TimerSlack     time.Duration // of the daemons; see PackagedTimerSlack
	// How long one owner must serve for the cluster to be healthy; default 2 s.
	StablePeriod   time.Duration
	ClientInterval time.Duration // between client datagrams; default DefaultPeriod
	ProbeInterval  time.Duration // between the requests of each probe; default DefaultPeriod
	ExtraGroupKeys string        // additional YAML keys of the group, one per line
	ExtraGroups    string        // additional groups, as YAML under `vips:`
	Checks         string        // the complete `checks:` section, as YAML
}

// A Cluster is a quorate cluster on hosts n1, n2, and so on, together with probes, a client and
// optionally a keepalived. It is not safe for concurrent use.
type Cluster struct {
	Lab        *Lab
	Nodes      []*Node
	Inside     *Host    // host of the second probe; nil unless InsideProbe is set
	Keepalived *Process // nil unless requested in the options
	Client     *Client
	Probes4    []*Probe              // the outside probe, then the inside probe if any
	Probes6    []*Probe              // likewise for VIP6; empty without IPv6
	Watches    map[string]*VRRPWatch // by host name
	KeyFile    string                // path of the cluster key

	opt            ClusterOptions
	keepalivedHost *Host
	nodeNames      map[string]bool // every node that was ever created, also if it is no longer in Nodes
}

// StartCluster creates the hosts in l, starts the observers and the nodes, and waits until the
// cluster has formed. Closing l removes the cluster.
func StartCluster(ctx context.Context, l *Lab, opt ClusterOptions) (*Cluster, error) {
	c, err := NewCluster(ctx, l, opt)
	if err != nil {
		return nil, err
	}
	if err := c.Form(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// Form starts all nodes of a new cluster and waits until the cluster is healthy. It then starts
// keepalived if the options request it.
func (c *Cluster) Form(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
		return fmt.Errorf("form the cluster: %w", err)
	}
	if c.opt.Keepalived {
		return c.startKeepalived(ctx)
	}
	return nil
}

// NewCluster creates the hosts in l and starts the observers, but not the nodes. To start the
// nodes, call [Cluster.Form], or [Node.Start] and [Cluster.WaitHealthy].
func NewCluster(ctx context.Context, l *Lab, opt ClusterOptions) (*Cluster, error) {
	opt.Nodes = cmp.Or(opt.Nodes, 3)
	opt.Lease = cmp.Or(opt.Lease, DefaultLease)
	opt.AdvertInterval = cmp.Or(opt.AdvertInterval, time.Second)
	opt.ProbeInterval = cmp.Or(opt.ProbeInterval, DefaultPeriod)
	opt.StablePeriod = cmp.Or(opt.StablePeriod, 2*time.Second)
	c := &Cluster{Lab: l, opt: opt, Watches: map[string]*VRRPWatch{}, nodeNames: map[string]bool{}}
	if err := c.prepare(ctx); err != nil {
		return nil, fmt.Errorf("prepare the cluster: %w", err)
	}
	if err := c.startObservers(); err != nil {
		return nil, fmt.Errorf("start the observers: %w", err)
	}
	l.addCluster(c)
	return c, nil
}

// prepare generates the cluster key and creates each node's host and configuration file.
func (c *Cluster) prepare(ctx context.Context) error {
	c.KeyFile = filepath.Join(c.Lab.dir, "cluster.key")
	if _, err := RunCLI(ctx, c.opt.Binary, "keygen", "--out", c.KeyFile); err != nil {
		return err
	}
	for i := range c.opt.Nodes {
		n, err := c.NewNode(fmt.Sprintf("n%d", i+1), i+1)
		if err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, n)
	}
	return nil
}

// NewNode creates a node on host number i, with its data directory and configuration file. It
// neither starts the node nor adds it to c.Nodes.
func (c *Cluster) NewNode(name string, i int) (*Node, error) {
	h, err := c.Lab.addHost(name, i, c.opt.Virtio)
	if err != nil {
		return nil, err
	}
	c.nodeNames[name] = true
	if c.opt.SecondNetwork {
		if err := h.AttachToSecondNetwork(i); err != nil {
			return nil, err
		}
	}
	n := &Node{
		Name:          name,
		Host:          h,
		Binary:        c.opt.Binary,
		privateMounts: c.opt.PrivateMounts,
		syncDelay:     c.opt.SyncDelay,
		Nice:          c.opt.Nice,
		TimerSlack:    c.opt.TimerSlack,
		Config:        filepath.Join(c.Lab.dir, name+".yaml"),
		Socket:        filepath.Join(c.Lab.dir, name+".sock"),
		Data:          filepath.Join(c.Lab.dir, name),
	}
	if c.opt.Disks {
		// CleanUpStale recognises disks by this prefix.
		n.Data = filepath.Join(c.Lab.dir, c.Lab.id+"-"+name)
	}
	if err := os.Mkdir(n.Data, 0o700); err != nil {
		return nil, fmt.Errorf("create the data directory of %s: %w", name, err)
	}
	if c.opt.Disks {
		if n.Disk, err = c.Lab.NewDisk(n.Data); err != nil {
			return nil, err
		}
	}
	if c.opt.MemoryCgroups {
		if n.memory, err = c.Lab.NewMemoryCgroup(name); err != nil {
			return nil, err
		}
	}
	if err := os.WriteFile(n.Config, []byte(c.config(n)), 0o644); err != nil {
		return nil, fmt.Errorf("write the configuration of %s: %w", name, err)
	}
	return n, nil
}

func (c *Cluster) config(n *Node) string {
	var peers []string
	for i := range c.opt.Nodes {
		peers = append(peers, fmt.Sprintf("10.0.0.%d:7950", i+1))
	}
	var vips []string
	for _, v := range c.VIPs() {
		vips = append(vips, v.String())
	}
	var extra string
	if c.opt.Fence != "" {
		extra = "fence: " + c.opt.Fence + "\n"
	}
	if c.opt.Renew != 0 {
		extra += fmt.Sprintf("renew: %v\n", c.opt.Renew)
	}
	if c.opt.SecondNetwork {
		extra += "second_network: " + secondNetwork + "\n"
	}
	if c.opt.HTTP {
		extra += fmt.Sprintf("http: %s:%s\n", n.Host.IPv4, HTTPPort)
	}
	var vrrp string
	if !c.opt.WithoutVRRP {
		vrrp = fmt.Sprintf("vrrp: {id: %d, priority: 254, interval: %v}", VRID, c.opt.AdvertInterval)
	}
	return fmt.Sprintf(`cluster: demo
node: %s
address: %s:7950
peers: [%s]
key_file: %s
data_dir: %s
lease: %v
%ssocket: %s
vips:
  %s:
    addresses: [%s]
    interface: eth0
%s%s%s%s`, n.Name, n.Host.IPv4, strings.Join(peers, ", "), c.KeyFile, n.Data, c.opt.Lease, extra, n.Socket,
		Group, strings.Join(vips, ", "), indent(vrrp, 4),
		indent(c.opt.ExtraGroupKeys, 4), indent(c.opt.ExtraGroups, 2), indent(c.opt.Checks, 0))
}

// indent prefixes every line of text with the given number of spaces.
func indent(text string, by int) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.Repeat(" ", by) + strings.TrimSuffix(line, "\n") + "\n")
	}
	return b.String()
}

// Options returns the cluster's options, with defaults filled in.
func (c *Cluster) Options() ClusterOptions { return c.opt }

// VIPs returns the VIPs of the default group.
func (c *Cluster) VIPs() []netip.Prefix {
	if c.opt.IPv6 {
		return []netip.Prefix{VIP4, VIP6}
	}
	return []netip.Prefix{VIP4}
}

// VIPAddrs returns the group's VIPs without their prefix lengths.
func (c *Cluster) VIPAddrs() (out []netip.Addr) {
	for _, v := range c.VIPs() {
		out = append(out, v.Addr())
	}
	return out
}

// startObservers adds the client and probe hosts, and starts the echo services, VRRP watches,
// client and probes.
func (c *Cluster) startObservers() error {
	for _, n := range c.Nodes {
		if err := errors.Join(n.Host.ServeEcho(), n.Host.ServeTCP()); err != nil {
			return err
		}
		if err := c.startWatch(n.Host); err != nil {
			return err
		}
	}
	user, err := c.Lab.AddHost("client", 101)
	if err != nil {
		return err
	}
	if c.Client, err = user.StartClient(VIP4.Addr(), cmp.Or(c.opt.ClientInterval, DefaultPeriod)); err != nil {
		return err
	}
	judge, err := c.Lab.AddHost("judge", 102)
	if err != nil {
		return err
	}
	if err := c.startProbes(judge, 0); err != nil {
		return err
	}
	if c.opt.InsideProbe {
		if c.Inside, err = c.Lab.AddHost("inside", 103); err != nil {
			return err
		}
		return c.startProbes(c.Inside, 1)
	}
	return nil
}

func (c *Cluster) startProbes(h *Host, index int) error {
	p, err := h.StartProbe(VIP4.Addr(), c.opt.ProbeInterval, index)
	if err != nil {
		return err
	}
	c.Probes4 = append(c.Probes4, p)
	if !c.opt.IPv6 {
		return nil
	}
	if p, err = h.StartProbe(VIP6.Addr(), c.opt.ProbeInterval, index); err != nil {
		return err
	}
	c.Probes6 = append(c.Probes6, p)
	return nil
}

func (c *Cluster) startWatch(h *Host) error {
	w, err := h.StartVRRPWatch(c.VIPAddrs()...)
	if err != nil {
		return err
	}
	c.Watches[h.Name] = w
	return nil
}

// startKeepalived starts keepalived on a new host and waits until it is listening for adverts.
func (c *Cluster) startKeepalived(ctx context.Context) error {
	h, err := c.Lab.AddHost("keepalived", 104)
	if err != nil {
		return err
	}
	c.keepalivedHost = h
	if err := c.startWatch(h); err != nil {
		return err
	}
	c.Keepalived, err = h.StartKeepalived(KeepalivedOptions{
		Priority: 100, VRID: VRID, Interval: max(c.opt.AdvertInterval, time.Second), VIPs: c.VIPs(),
	})
	if err != nil {
		return err
	}
	// keepalived logs one "VRRP sockpool" line per address family. If it then receives no adverts,
	// it leaves the Backup state after three intervals, which the verdict reports.
	for listening := 0; listening < len(c.VIPs()); {
		if err := Sleep(ctx, pollInterval); err != nil {
			return err
		}
		if !c.Keepalived.Running() {
			return fmt.Errorf("keepalived exited during startup: %w; its log is %s",
				c.Keepalived.Wait(0), c.Keepalived.Log)
		}
		logText, err := os.ReadFile(c.Keepalived.Log)
		if err != nil {
			return fmt.Errorf("read the log of keepalived: %w", err)
		}
		listening = strings.Count(string(logText), "VRRP sockpool")
	}
	return nil
}

// Owner waits until all nodes agree, and returns the owner of the group.
func (c *Cluster) Owner(ctx context.Context) (*Node, error) {
	owner, _, err := c.waitForAgreement(ctx)
	return owner, err
}

// Leader waits until all nodes agree, and returns the Raft leader.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	_, leader, err := c.waitForAgreement(ctx)
	return leader, err
}

// Node returns the node with the given name, or nil if there is none.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// OtherNode returns a node other than n.
func (c *Cluster) OtherNode(n *Node) *Node {
	i := slices.Index(c.Nodes, n)
	return c.Nodes[(i+1)%len(c.Nodes)]
}

// Without returns a view of the cluster that lacks n. Use it to wait for the other nodes while n is
// down.
func (c *Cluster) Without(n *Node) *Cluster {
	rest := *c
	rest.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(other *Node) bool { return other == n })
	return &rest
}

// Move asks the daemon of node from to move the group to node to.
func (c *Cluster) Move(ctx context.Context, from, to *Node) error { return from.Move(ctx, to) }
