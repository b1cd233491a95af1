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

// The group, its addresses and its VRRP router id in every cluster of the lab.
const (
	Group = "web"
	VRID  = 51
)

// Addresses of the group.
var (
	VIP4 = netip.MustParsePrefix("10.0.0.200/24")
	VIP6 = netip.MustParsePrefix("2001:db8::200/64")
)

const (
	commandTimeout = time.Minute            // for one call of the command line
	pollInterval   = 100 * time.Millisecond // between two looks at every node's status
	apiTimeout     = 2 * time.Second        // for one question to a daemon
)

// ClusterOptions say what to form. Binary is required.
type ClusterOptions struct {
	Binary string        // path of quorate
	Nodes  int           // 0: 3
	Lease  time.Duration // 0: 250 ms
	Fence  string        // value of `fence:`; empty: the daemon's default
	IPv6   bool          // the group has VIP6 as well
	// Keepalived puts a keepalived of priority 100 with the same group beside the
	// cluster, once it is formed.
	Keepalived bool
	// Inside gives the lab a second probe, for [Lab.Partition] to put beside a node.
	InsideProbe    bool
	AdvertInterval time.Duration // of VRRP adverts; 0: 1 s
	PrivateMounts  bool          // each daemon in a mount namespace of its own, see [Command]
	Disks          bool          // each data directory on a disk of its own, see [Disk]
	MemoryCgroups  bool          // each daemon in a memory group of its own
	HTTP           bool          // each node serves `http` at HTTPPort
	Nice           int           // of the daemons, as `nice -n` has it: see PackagedNice
	StablePeriod   time.Duration // one owner for as long as this is "stable"; 0: 2 s
	ClientInterval time.Duration // how often the client sends a datagram; 0: DefaultPeriod
	ExtraGroupKeys string        // more keys of the group, a line each
	ExtraGroups    string        // more groups, as they stand under vips
	Checks         string        // the checks section, as it stands in the file
}

// A Cluster is quorate on hosts n1, n2, …, with a judge, a client and perhaps a
// keepalived beside it. It is to be used by one caller at a time.
type Cluster struct {
	Lab        *Lab
	Nodes      []*Node
	Inside     *Host    // nil unless asked for
	Keepalived *Process // nil unless asked for
	Client     *Client
	Probes4    []*Probe              // outside first, then inside
	Probes6    []*Probe              // the same for VIP6; empty without IPv6
	Watches    map[string]*VRRPWatch // by host

	opt            ClusterOptions
	keyFile        string // path of the cluster's key
	keepalivedHost *Host  // keepalived's
}

// StartCluster makes the hosts in l, starts the observers and the nodes, and waits
// until the cluster is formed. What it made goes with l.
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

// Form starts all nodes of a new cluster and waits until it is formed. Then it puts the keepalived beside it, if there is to be one.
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

// NewCluster makes the hosts in l and starts the observers. The nodes are not started
// yet: see [Cluster.Form], or [Node.Start] and [Cluster.WaitHealthy].
func NewCluster(ctx context.Context, l *Lab, opt ClusterOptions) (*Cluster, error) {
	opt.Nodes = cmp.Or(opt.Nodes, 3)
	opt.Lease = cmp.Or(opt.Lease, 250*time.Millisecond)
	opt.AdvertInterval = cmp.Or(opt.AdvertInterval, time.Second)
	opt.StablePeriod = cmp.Or(opt.StablePeriod, 2*time.Second)
	c := &Cluster{Lab: l, opt: opt, Watches: map[string]*VRRPWatch{}}
	if err := c.prepare(ctx); err != nil {
		return nil, fmt.Errorf("prepare the cluster: %w", err)
	}
	if err := c.startObservers(); err != nil {
		return nil, fmt.Errorf("start the observers: %w", err)
	}
	return c, nil
}

// prepare makes the nodes' hosts, key and configurations.
func (c *Cluster) prepare(ctx context.Context) error {
	c.keyFile = filepath.Join(c.Lab.dir, "cluster.key")
	if _, err := runCLI(ctx, c.opt.Binary, "keygen", "--out", c.keyFile); err != nil {
		return err
	}
	for i := range c.opt.Nodes {
		n, err := c.makeNode(fmt.Sprintf("n%d", i+1), i+1)
		if err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, n)
	}
	return nil
}

// makeNode makes host number i, a data directory and a configuration for a node.
func (c *Cluster) makeNode(name string, i int) (*Node, error) {
	h, err := c.Lab.AddHost(name, i)
	if err != nil {
		return nil, err
	}
	n := &Node{
		Name: name, Host: h, binary: c.opt.Binary, privateMounts: c.opt.PrivateMounts, nice: c.opt.Nice,
		Config: filepath.Join(c.Lab.dir, name+".yaml"), Socket: filepath.Join(c.Lab.dir, name+".sock"),
		Data: filepath.Join(c.Lab.dir, name),
	}
	if c.opt.Disks {
		n.Data = filepath.Join(c.Lab.dir, c.Lab.id+"-"+name) // a name that Sweep knows
	}
	if err := os.Mkdir(n.Data, 0o700); err != nil {
		return nil, fmt.Errorf("make the data directory of %s: %w", name, err)
	}
	if c.opt.Disks {
		if n.disk, err = c.Lab.NewDisk(n.Data); err != nil {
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
	for _, v := range c.vips() {
		vips = append(vips, v.String())
	}
	var extra string
	if c.opt.Fence != "" {
		extra = "fence: " + c.opt.Fence + "\n"
	}
	if c.opt.HTTP {
		extra += fmt.Sprintf("http: %s:%s\n", n.Host.IPv4, HTTPPort)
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
    vrrp: {id: %d, priority: 254, interval: %v}
%s%s%s`, n.Name, n.Host.IPv4, strings.Join(peers, ", "), c.keyFile, n.Data, c.opt.Lease, extra, n.Socket,
		Group, strings.Join(vips, ", "), VRID, c.opt.AdvertInterval,
		indent(c.opt.ExtraGroupKeys, 4), indent(c.opt.ExtraGroups, 2), indent(c.opt.Checks, 0))
}

// indent makes every line of a text begin with so many more blanks.
func indent(text string, by int) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.Repeat(" ", by) + strings.TrimSuffix(line, "\n") + "\n")
	}
	return b.String()
}

func (c *Cluster) vips() []netip.Prefix {
	if c.opt.IPv6 {
		return []netip.Prefix{VIP4, VIP6}
	}
	return []netip.Prefix{VIP4}
}

// vipAddrs returns the group's addresses without prefix length.
func (c *Cluster) vipAddrs() (out []netip.Addr) {
	for _, v := range c.vips() {
		out = append(out, v.Addr())
	}
	return out
}

// observe adds the outside hosts and starts everything that records.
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
	p, err := h.StartProbe(VIP4.Addr(), DefaultPeriod, index)
	if err != nil {
		return err
	}
	c.Probes4 = append(c.Probes4, p)
	if !c.opt.IPv6 {
		return nil
	}
	if p, err = h.StartProbe(VIP6.Addr(), DefaultPeriod, index); err != nil {
		return err
	}
	c.Probes6 = append(c.Probes6, p)
	return nil
}

func (c *Cluster) startWatch(h *Host) error {
	w, err := h.StartVRRPWatch(c.vipAddrs()...)
	if err != nil {
		return err
	}
	c.Watches[h.Name] = w
	return nil
}

// startKeepalived starts it and waits until it listens.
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
		Priority: 100, VRID: VRID, Interval: max(c.opt.AdvertInterval, time.Second), VIPs: c.vips(),
	})
	if err != nil {
		return err
	}
	// It says so for each family. Had it heard nobody, it would leave Backup three intervals later, which is judged.
	for listening := 0; listening < len(c.vips()); {
		if err := Sleep(ctx, pollInterval); err != nil {
			return err
		}
		if !c.Keepalived.Running() {
			return fmt.Errorf("keepalived ended: %w; its log is %s", c.Keepalived.Wait(0), c.Keepalived.Log)
		}
		logText, err := os.ReadFile(c.Keepalived.Log)
		if err != nil {
			return fmt.Errorf("read the log of keepalived: %w", err)
		}
		listening = strings.Count(string(logText), "VRRP sockpool")
	}
	return nil
}

// WaitHealthy waits until every node runs and sees every other, all agree on leader
// and owner, exactly the owner is active, and the judge has had answers from it alone
// for the time of ClusterOptions.Stable. A node that does not run ends the waiting.
func (c *Cluster) WaitHealthy(ctx context.Context, timeout time.Duration) error {
	deadline := Now().Add(timeout)
	for {
		err := c.checkHealthy(ctx)
		if err == nil {
			return nil
		}
		for _, n := range c.Nodes {
			if n.proc == nil || !n.proc.Running() {
				return n.exitError()
			}
		}
		if Now() > deadline {
			return fmt.Errorf("the cluster is not healthy after %v: %w; logs are in %s", timeout, err, c.Lab.dir)
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return errors.Join(serr, err)
		}
	}
}

func (c *Cluster) checkHealthy(ctx context.Context) error {
	owner, _, err := c.checkAgreement(ctx)
	if err != nil {
		return err
	}
	now := Now()
	stable := c.opt.StablePeriod
	from := now.Add(-stable)
	for _, p := range append(slices.Clone(c.Probes4), c.Probes6...) {
		if err := p.Err(); err != nil {
			return err
		}
		from := min(from, p.requests.nthLatest(int(stable/p.trace.Period))) // on a busy machine it asks less
		tr := p.TraceBetween(from, now)
		if got := Owners(tr.Replies, from, now); len(got) != 1 || got[0] != owner.Host.Name {
			return fmt.Errorf("%s is owner, and in the last %v %v answered for %s", owner.Name, stable, got, tr.Target)
		}
		if gap := Outage(tr.Replies, from, now); gap.Length() > stable/2+LongestProbeGap(tr, from, now).Length() {
			return fmt.Errorf("%s left %s unanswered for %v in the last %v", owner.Name, tr.Target, gap.Length(), stable)
		}
	}
	return nil
}

// agreed waits until all nodes say the same of owner and leader, and returns them: on a busy machine either may change
// at any time, and its lease may run out.
func (c *Cluster) waitForAgreement(ctx context.Context) (owner, leader *Node, err error) {
	for deadline := Now().Add(eventually.Slack); ; {
		if owner, leader, err = c.checkAgreement(ctx); err == nil || Now() > deadline {
			return owner, leader, err
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return nil, nil, errors.Join(serr, err)
		}
	}
}

// agreement asks every node and returns owner and leader if all say the same.
func (c *Cluster) checkAgreement(ctx context.Context) (owner, leader *Node, err error) {
	var names, leaders []string
	for _, n := range c.Nodes {
		s, err := n.APIStatus(ctx)
		if err != nil {
			return nil, nil, err
		}
		if !s.Quorum || s.Leader == "" {
			return nil, nil, fmt.Errorf("%s sees quorum %v, leader %q", n.Name, s.Quorum, s.Leader)
		}
		alive := 0
		for _, m := range s.Members {
			if m.Alive {
				alive++
			}
		}
		if alive != len(c.Nodes) {
			return nil, nil, fmt.Errorf("%s sees %d members alive, want %d", n.Name, alive, len(c.Nodes))
		}
		g, ok := s.Group()
		if !ok {
			return nil, nil, fmt.Errorf("%s knows no group %q", n.Name, Group)
		}
		if (g.State == "active") != (g.Owner == n.Name) {
			return nil, nil, fmt.Errorf("%s is %s, and says that the owner is %q", n.Name, g.State, g.Owner)
		}
		names, leaders = append(names, g.Owner), append(leaders, s.Leader)
	}
	if len(slices.Compact(names)) != 1 || len(slices.Compact(leaders)) != 1 {
		return nil, nil, fmt.Errorf("the nodes disagree: owners %v, leaders %v", names, leaders)
	}
	if owner = c.Node(names[0]); owner == nil {
		return nil, nil, fmt.Errorf("the owner %q is no node of the lab", names[0])
	}
	if leader = c.Node(leaders[0]); leader == nil {
		return nil, nil, fmt.Errorf("the leader %q is no node of the lab", leaders[0])
	}
	return owner, leader, nil
}

// Owner returns the node that all nodes call owner.
func (c *Cluster) Owner(ctx context.Context) (*Node, error) {
	owner, _, err := c.waitForAgreement(ctx)
	return owner, err
}

// Leader returns the node that all nodes call Raft leader.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	_, leader, err := c.waitForAgreement(ctx)
	return leader, err
}

// Node returns the node of that name, or nil.
func (c *Cluster) Node(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// Other returns a node that is not n.
func (c *Cluster) OtherNode(n *Node) *Node {
	i := slices.Index(c.Nodes, n)
	return c.Nodes[(i+1)%len(c.Nodes)]
}

// Move asks a node's daemon to have the group moved.
func (c *Cluster) Move(ctx context.Context, from, to *Node) error { return from.Move(ctx, to) }

// insist gives an order again for as long as a busy machine can be why it fails.
func retryTransient(ctx context.Context, op func() error) error {
	for deadline := Now().Add(eventually.Slack); ; {
		err := op()
		if err == nil || !isTransient(err.Error()) || Now() > deadline {
			return err
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return errors.Join(serr, err)
		}
	}
}

// excuses are what an order says that failed because somebody had no processor or disk in time.
var transientErrors = []string{
	"(not-open", "(owner-lost", "did not answer for it within", "no answer within", "is not heard by a majority", // the new owner
	"the outcome is not known", "no Raft leader is known", "this node is not the Raft leader", "the Raft leader is busy", // the leader
}

func isTransient(msg string) bool {
	return slices.ContainsFunc(transientErrors, func(e string) bool { return strings.Contains(msg, e) })
}

// Sleep lets time pass, or returns why ctx ended earlier.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
