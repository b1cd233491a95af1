package scenarios

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vrrpcompat"
)

// A second group, which the probes do not observe. Tests can give its VIP to two hosts.
const (
	sideGroup = "side"
	sideVRID  = 52
)

var sideVIP = netip.MustParseAddr("10.0.0.201")

// A doctorFixture is a cluster to inject faults into. owner holds both groups and runs the doctor,
// and one and other are the remaining nodes.
type doctorFixture struct {
	*lab.Cluster
	owner, one, other *lab.Node
}

// examine runs quorate doctor on the owner, and checks that its exit code matches its report.
func (c *doctorFixture) examine(t *testing.T, args ...string) doctor.Report {
	t.Helper()
	begun := lab.Now()
	argv := []string{c.Options().Binary, "doctor", "--json", "--time", "2s", "--socket", c.owner.Socket}
	code, out := runOn(t, c.owner.Host, append(argv, args...)...)
	var r doctor.Report
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("quorate doctor --json exited with %d and printed invalid JSON: %v\n%s", code, err, out)
	}
	if (code == 1) != (r.Broken > 0) || code > 1 {
		t.Errorf("quorate doctor exited with %d and has %d broken findings, want 1 if there are any and 0 otherwise",
			code, r.Broken)
	}
	const limit = 10*time.Second + eventually.Slack
	if took := lab.Now().Sub(begun); took > limit {
		t.Errorf("quorate doctor took %v, want at most %v", took, limit)
	}
	return r
}

// seriousFindings describes the findings that are more severe than a note.
func seriousFindings(r doctor.Report) (out []string) {
	for _, f := range r.Findings {
		if f.Severity > finding.Note {
			out = append(out, fmt.Sprintf("%s %s %s>%s: %s", f.Severity, f.ID, f.Node, f.To, f.Message))
		}
	}
	return out
}

// sysctl sets a kernel parameter of a host's eth0.
func sysctl(h *lab.Host, version, name, value string) (undo func() error, err error) {
	path := filepath.Join("/proc/sys/net", version, "conf/eth0", name)
	var was []byte
	err = h.Do(func() (err error) {
		if was, err = os.ReadFile(path); err != nil {
			return err
		}
		return os.WriteFile(path, []byte(value), 0)
	})
	return func() error { return h.Do(func() error { return os.WriteFile(path, was, 0) }) }, err
}

// A doctorCase is a fault that the doctor must find.
type doctorCase struct {
	name       string
	id         finding.ID                    // of the expected finding
	nodes      func(*doctorFixture) []string // that the findings must name, as "from>to" or "node>"; nil for any
	alsoBroken []finding.ID                  // IDs of other findings that may be broken too
	inject     func(*doctorFixture) (undo func() error, err error)
}

// between returns the doctorCase.nodes of a fault on the path from one node to another.
func between(from, to func(*doctorFixture) *lab.Node) func(*doctorFixture) []string {
	return func(c *doctorFixture) []string { return []string{from(c).Name + ">" + to(c).Name} }
}

// onlyOther is the doctorCase.nodes of a fault of the node other.
func onlyOther(c *doctorFixture) []string { return []string{c.other.Name + ">"} }

func owner(c *doctorFixture) *lab.Node { return c.owner }
func one(c *doctorFixture) *lab.Node   { return c.one }
func other(c *doctorFixture) *lab.Node { return c.other }

var doctorCases = []doctorCase{
	{
		name:  "UDP blocked one way",
		id:    "udp",
		nodes: between(one, other),
		inject: func(c *doctorFixture) (func() error, error) {
			return c.other.Host.DropFrames(lab.Inbound, fmt.Sprintf("ip saddr %s udp dport 7950", c.one.Host.IPv4))
		},
	},
	{
		name:  "TCP blocked one way",
		id:    "tcp",
		nodes: between(one, other),
		inject: func(c *doctorFixture) (func() error, error) {
			return c.other.Host.DropFrames(lab.Inbound, fmt.Sprintf("ip saddr %s tcp dport 7950", c.one.Host.IPv4))
		},
	},
	{
		name:  "a switch port with a smaller MTU",
		id:    "mtu",
		nodes: between(one, owner),
		inject: func(c *doctorFixture) (func() error, error) {
			set := func(mtu string) error {
				return run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", c.one.Host.SwitchPort(), "mtu", mtu)
			}
			return func() error { return set("1500") }, set("1000")
		},
	},
	{
		name:  "multicast not delivered",
		id:    "multicast",
		nodes: between(owner, other),
		inject: func(c *doctorFixture) (func() error, error) {
			return c.other.Host.DropFrames(lab.Inbound,
				"ether daddr 01:00:5e:00:00:12", "ether daddr 33:33:00:00:00:12")
		},
	},
	{
		name:  "protocol 112 filtered",
		id:    "protocol-112",
		nodes: between(owner, other),
		inject: func(c *doctorFixture) (func() error, error) {
			return c.other.Host.DropFrames(lab.Inbound, "ip protocol 112")
		},
	},
	{
		name:  "broadcast frames dropped",
		id:    "lan",
		nodes: between(one, other),
		inject: func(c *doctorFixture) (func() error, error) {
			return c.other.Host.DropFrames(lab.Inbound,
				fmt.Sprintf("ether saddr %s ether daddr ff:ff:ff:ff:ff:ff", c.one.Host.MAC))
		},
	},
	{
		name:  "frames with another source MAC dropped",
		id:    "forged-mac",
		nodes: between(one, owner),
		inject: func(c *doctorFixture) (func() error, error) {
			return c.one.Host.DropFrames(lab.Outbound, fmt.Sprintf("ether saddr != %s", c.one.Host.MAC))
		},
	},
	{
		name:  "gratuitous ARP ignored",
		id:    "garp",
		nodes: between(owner, other),
		inject: func(c *doctorFixture) (func() error, error) {
			return sysctl(c.other.Host, "ipv4", "drop_gratuitous_arp", "1")
		},
	},
	{
		name:   "ARP not answered",
		id:     "arp-ignore",
		nodes:  onlyOther,
		inject: func(c *doctorFixture) (func() error, error) { return sysctl(c.other.Host, "ipv4", "arp_ignore", "8") },
	},
	{
		name: "the address on another host",
		id:   "duplicate-address",
		inject: func(c *doctorFixture) (func() error, error) {
			address := func(verb string) error {
				return run("ip", "-n", c.Client.Host().Namespace(), "addr", verb, sideVIP.String()+"/32", "dev", "eth0")
			}
			return func() error { return address("del") }, address("add")
		},
	},
	{
		name: "the router id on another router",
		id:   "vrid-collision",
		inject: func(c *doctorFixture) (func() error, error) {
			return forgeAdverts(c.Client.Host(), vrrpcompat.Advert{
				Version:   vrrpcompat.V3,
				VRID:      lab.VRID,
				Priority:  1,
				Interval:  10,
				Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.240")},
			})
		},
	},
	{
		name:       "a node stopped",
		id:         "node-silent",
		nodes:      onlyOther,
		alsoBroken: []finding.ID{"tcp"},
		inject: func(c *doctorFixture) (func() error, error) {
			return c.other.Process().Thaw, c.other.Process().Freeze()
		},
	},
	// With its log stuck, a node on a busy machine may be slow to answer.
	{
		name:       "a disk that hangs",
		id:         "disk",
		nodes:      onlyOther,
		alsoBroken: []finding.ID{"rtt"},
		inject: func(c *doctorFixture) (func() error, error) {
			if c.other.Disk == nil {
				return nil, lab.ErrNoDisks
			}
			return c.other.Disk.Thaw, c.other.Disk.Freeze()
		},
	},
}

// forgeAdverts sends an advert ten times a second until undo is called.
func forgeAdverts(h *lab.Host, a vrrpcompat.Advert) (undo func() error, err error) {
	group := vrrpcompat.IPv4.Group()
	b, err := a.AppendTo(nil, h.IPv4, group, vrrpcompat.ChecksumPseudoHeader)
	if err != nil {
		return nil, err
	}
	fd := -1
	err = h.Do(func() (err error) {
		if fd, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protoVRRP); err != nil {
			return err
		}
		return errors.Join(unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, 255),
			unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_IF,
				&unix.IPMreqn{Ifindex: int32(h.Interface().Index)}))
	})
	stop := make(chan struct{})
	stopped := make(chan error, 1)
	go func() {
		var failed error
		for failed == nil {
			failed = unix.Sendto(fd, b, 0, &unix.SockaddrInet4{Addr: group.As4()})
			select {
			case <-stop:
				stopped <- errors.Join(failed, unix.Close(fd))
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
		<-stop
		stopped <- errors.Join(failed, unix.Close(fd))
	}()
	return func() error { close(stop); return <-stopped }, err
}

// TestDoctor checks that the doctor finds nothing in a healthy cluster. It then injects many faults
// one at a time. The doctor must report each by its ID, and report nothing else that would break a
// failover. Each examination may be retried, because the doctor measures in real time.
func TestDoctor(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := &doctorFixture{Cluster: doctorCluster(t)}
	c.assignRoles(t)
	before := status(t, c.owner)
	eventually.Passes(t, c.checkFindsNothing)
	for _, tt := range doctorCases {
		t.Run(tt.name, func(t *testing.T) {
			eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) { c.checkFinds(t, retry, tt) })
			c.waitUntilNotReported(t, tt.id)
		})
	}
	must.Do(t, c.WaitHealthy(t.Context(), eventually.Slack))
	waitUntil(t, "every node is eligible again after the faults", eventually.Slack, func() bool {
		return !slices.ContainsFunc(fullStatus(t, c.owner).Members, func(m nodestatus.MemberStatus) bool {
			return len(m.Ineligible) > 0
		})
	})
	eventually.Passes(t, c.checkFindsNothing)
	waitOnlyOwnerHasVIPs(t, c.Cluster)
	for i, v := range status(t, c.owner).VIPs {
		if v.Epoch != before.VIPs[i].Epoch || v.Owner != before.VIPs[i].Owner {
			t.Errorf("after the doctor's runs, %s has owner %s in epoch %d, want %s in epoch %d as before",
				v.Name, v.Owner, v.Epoch, before.VIPs[i].Owner, before.VIPs[i].Epoch)
		}
	}
	for _, n := range c.Nodes {
		_, out := runOn(t, n.Host, "ip", "neigh")
		placeholderMAC := net.HardwareAddr(doctor.PlaceholderMAC()).String()
		for _, testAddr := range []string{"192.0.2.", "198.51.100.", "203.0.113.", "3fff:", placeholderMAC} {
			if strings.Contains(out, testAddr) {
				t.Errorf("the neighbour table of %s still has the doctor's test address %s, want it removed:\n%s",
					n.Name, testAddr, out)
			}
		}
	}
	c.checkStoppedDaemon(t)
}

// assignRoles sets owner, one and other from the current owner, which can change on a busy machine.
func (c *doctorFixture) assignRoles(t *testing.T) {
	t.Helper()
	waitHealthy(t, c.Cluster)
	c.owner = ownerOf(t, c.Cluster)
	c.one = c.OtherNode(c.owner)
	c.other = c.OtherNode(c.one)
}

// waitUntilNotReported waits until the owner's peers have withdrawn a finding. The last report of a
// node that the next fault stops would otherwise count as a result of that fault.
func (c *doctorFixture) waitUntilNotReported(t *testing.T, id finding.ID) {
	t.Helper()
	isReported := func(m nodestatus.MemberStatus) bool {
		return slices.ContainsFunc(m.Findings, func(f nodestatus.ReportedFinding) bool { return f.ID == id })
	}
	waitUntil(t, "no peer reports "+string(id), eventually.Slack, func() bool {
		return !slices.ContainsFunc(fullStatus(t, c.owner).Members, isReported)
	})
}

func doctorCluster(t *testing.T) *lab.Cluster {
	opt := lab.ClusterOptions{
		ProbeInterval: slowProbes,
		IPv6:          true,
		Disks:         hasDisks(t),
		ExtraGroups: fmt.Sprintf(`%s:
  addresses: [%s/24]
  interface: eth0
  vmac: true
  vrrp: {id: %d, interval: 3s}
`, sideGroup, sideVIP, sideVRID),
	}
	return formedCluster(t, opt)
}

// mayBeDueToLoad reports whether a busy machine alone can explain a finding.
func mayBeDueToLoad(f doctor.Finding) bool {
	return f.Severity <= finding.Note || f.ID == "rtt" || f.ID == "disk"
}

// checkFindsNothing checks that the doctor inspects every node and finds no problem.
func (c *doctorFixture) checkFindsNothing(t *testing.T, retry eventually.RetryFunc) {
	t.Helper()
	r := c.examine(t)
	isReal := func(f doctor.Finding) bool { return !mayBeDueToLoad(f) }
	for tries := 0; tries < 2 && seriousFindings(r) != nil && !slices.ContainsFunc(r.Findings, isReal); tries++ {
		eventually.RecordRetry(t, "the doctor finds a healthy cluster slow: %q", seriousFindings(r))
		r = c.examine(t)
	}
	if bad := seriousFindings(r); bad != nil {
		retry("the doctor reports problems in a healthy cluster, want none:\n%s", strings.Join(bad, "\n"))
	}
	for _, f := range r.Findings {
		if f.ID == "unknown" {
			retry("the doctor could not run a check on %s, want all checks to run: %s", f.Node, f.Message)
		}
	}
	isLocked := func(f doctor.Finding) bool { return f.ID == "memory-lock" && f.Severity == finding.OK }
	if !slices.ContainsFunc(r.Findings, isLocked) {
		retry("the doctor's report has no memory-lock finding with severity OK, want one")
	}
	for _, n := range r.Nodes {
		if !n.Replied {
			retry("%s did not reply to the doctor, want a reply from every node: %s", n.Name, n.Problem)
		}
	}
	if len(r.Nodes) != 3 {
		t.Errorf("the doctor's report lists %d nodes, want 3", len(r.Nodes))
	}
}

// checkFinds injects a fault, and checks that the doctor reports it and no unrelated problem.
func (c *doctorFixture) checkFinds(t *testing.T, retry eventually.RetryFunc, tt doctorCase) {
	c.assignRoles(t)
	undo, err := tt.inject(c)
	if errors.Is(err, lab.ErrNoDisks) {
		t.Skip("this machine cannot mount a file as a disk")
	}
	defer func() {
		if undo != nil {
			must.Do(t, undo())
		}
	}()
	must.Do(t, err)
	begun := lab.Now()
	r := c.examine(t)
	var named []string
	for _, f := range r.Findings {
		switch {
		case f.ID == tt.id && f.Severity == finding.Broken:
			named = append(named, f.Node+">"+f.To)
			t.Logf("%v: %s → %s: %s", lab.Now().Sub(begun).Round(10*time.Millisecond), f.Node, f.To, f.Message)
		case f.Severity == finding.Broken && !slices.Contains(tt.alsoBroken, f.ID) && !mayBeDueToLoad(f):
			retry("the doctor also reports %s for %s>%s as broken, want only %s: %s",
				f.ID, f.Node, f.To, tt.id, f.Message)
		}
	}
	if named == nil {
		retry("the doctor does not report %s as broken; its findings are:\n%s",
			tt.id, strings.Join(seriousFindings(r), "\n"))
		return
	}
	if tt.nodes == nil {
		return
	}
	for _, want := range tt.nodes(c) {
		if !slices.Contains(named, want) {
			retry("the doctor's %s findings name the nodes %q, want %q among them", tt.id, named, want)
		}
	}
}

// checkStoppedDaemon runs the doctor on a host whose daemon is stopped, and then against that host.
func (c *doctorFixture) checkStoppedDaemon(t *testing.T) {
	t.Helper()
	must.Do(t, c.other.Process().Stop(5*time.Second))
	code, out := runOn(t, c.other.Host, c.Options().Binary, "doctor", "--config", c.other.Config)
	want := []string{"only this host was inspected", "BROKEN  daemon", "fence", "tcx", "disk", "eth0"}
	if code != 1 || !containsAll(out, want...) {
		t.Errorf("quorate doctor without a daemon exited with %d, want 1 and output with %q:\n%s", code, want, out)
	}
	code, out = runOn(t, c.owner.Host,
		c.Options().Binary, "doctor", "--socket", c.owner.Socket, "--node", c.other.Name, "--time", "2s")
	want = []string{"BROKEN  node-silent", c.other.Name, "2 of 3 nodes responded", "fix:"}
	if code != 1 || !containsAll(out, want...) {
		t.Errorf("quorate doctor for a stopped node exited with %d, want 1 and output with %q:\n%s", code, want, out)
	}
}
