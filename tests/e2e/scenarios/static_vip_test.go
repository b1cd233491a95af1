package scenarios

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A sabotage keeps a member's daemon from running.
type sabotage struct {
	name    string
	prepare func(t *testing.T, c *lab.Cluster, n *lab.Node)               // while the member is well; nil: nothing
	spoil   func(t *testing.T, c *lab.Cluster, n *lab.Node) (mend func()) // while it is stopped
	says    string                                                        // how the daemon refuses to start; empty: it runs all the same
	boots   bool                                                          // it runs after a reboot
	bridge  bool                                                          // the network settings have eth0 in a bridge, which has the addresses
	only4   bool                                                          // for IPv6 nothing keeps the host silent: docs/safety.md#assumptions
}

var sabotages = []sabotage{
	{name: "nothing broken", spoil: func(*testing.T, *lab.Cluster, *lab.Node) func() { return func() {} }},
	{name: "a bridge since the boot", bridge: true, spoil: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		return func() {
			call(t, n.Host, "ip", "link", "del", "lan") // unless it failed before that
			ownAddresses(t, n.Host, "eth0")
		}
	}},
	{name: "configuration broken", says: "cluster", spoil: misconfigured("cluster: demo", "cluster: [demo]")},
	{name: "list in data_dir alone", says: "cluster", spoil: func(t *testing.T, c *lab.Cluster, n *lab.Node) func() {
		must.Do(t, os.Remove(n.Config+".guarded"))
		return misconfigured("cluster: demo", "cluster: [demo")(t, c, n)
	}},
	{name: "key gone", says: "no such file", spoil: misconfigured("cluster.key", "gone.key")},
	{name: "data_dir read-only", says: "read-only", spoil: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		must.Do(t, unix.Mount(n.Data, n.Data, "", unix.MS_BIND, ""))
		mend := func() { must.Do(t, unix.Unmount(n.Data, unix.MNT_DETACH)) }
		if err := unix.Mount("", n.Data, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
			mend()
			t.Fatal(err)
		}
		return mend
	}},
	{name: "data_dir full", spoil: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		if n.Disk == nil {
			t.Skip("this machine cannot mount a file as a disk")
		}
		must.Do(t, n.Disk.Fill())
		return func() { must.Do(t, n.Disk.Unfill()) }
	}},
	{name: "file of another cluster", spoil: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		whole := must.Get(os.ReadFile(n.Config))(t)
		edit(t, n, "cluster: demo", "cluster: other")
		edit(t, n, lab.VIP4.String()+", "+lab.VIP6.String(), "10.0.0.201/24")
		return func() { must.Do(t, os.WriteFile(n.Config, whole, 0o644)) }
	}},
	{
		name: "port taken",
		says: "another process is using this port",
		spoil: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			var l net.Listener
			must.Do(t, n.Host.Do(func() (err error) {
				l, err = net.Listen("tcp", n.Host.IPv4.String()+":7950")
				return err
			}))
			return func() { must.Do(t, l.Close()) }
		},
	},
	{
		name:  "no BPF",
		only4: true,
		says:  "the BPF fence is not available",
		spoil: func(t *testing.T, c *lab.Cluster, n *lab.Node) func() {
			whole := n.Binary
			n.Binary = filepath.Join(c.Lab.Dir(), "quorate-without-bpf")
			script := "#!/bin/sh\nexec setpriv --bounding-set=-sys_admin,-bpf,-perfmon " + whole + " \"$@\"\n"
			must.Do(t, os.WriteFile(n.Binary, []byte(script), 0o755))
			return func() { n.Binary = whole }
		},
	},
	{name: "fence of another layout", says: "has an incompatible map layout", boots: true,
		prepare: func(t *testing.T, c *lab.Cluster, n *lab.Node) {
			must.Do(t, n.Process().Stop(20*time.Second))
			present := n.Binary
			n.Binary = otherLayout(t, c, present)
			must.Do(t, n.Start())
			healthy(t, c)
			n.Binary = present // from the next start on
		},
		spoil: func(*testing.T, *lab.Cluster, *lab.Node) func() { return func() {} }},
	{name: "data_dir not mounted", spoil: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		must.Do(t, unix.Mount("quorate-lab", n.Data, "tmpfs", 0, "size=32m"))
		return func() { must.Do(t, unix.Unmount(n.Data, unix.MNT_DETACH)) }
	}},
}

func misconfigured(old, with string) func(*testing.T, *lab.Cluster, *lab.Node) func() {
	return func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		edit(t, n, old, with)
		return func() { edit(t, n, with, old) }
	}
}

// otherLayout makes a quorate whose fence has room for half as many addresses, which is another
// layout of its maps.
func otherLayout(t *testing.T, c *lab.Cluster, binary string) string {
	t.Helper()
	program := must.Get(os.ReadFile("../../../vipctl/fence/fence.bpf.o"))(t)
	whole := must.Get(os.ReadFile(binary))(t)
	at := bytes.Index(whole, program)
	if at < 0 {
		t.Skip("this quorate has another program for its fence than this source")
	}
	// The size of a map is that of an array type in BTF: no name, kind 3, no size, two types, 4096
	// elements.
	sizes := regexp.MustCompile(`(?s)\x00{7}\x03\x00{4}.{8}\x00\x10\x00\x00`).FindAllIndex(program, -1)
	if len(sizes) == 0 {
		t.Fatal("no map of the fence has room for 4096 addresses")
	}
	for _, s := range sizes {
		whole[at+s[1]-3] = 0x08
	}
	path := filepath.Join(c.Lab.Dir(), "quorate-other-layout")
	must.Do(t, os.WriteFile(path, whole, 0o755))
	return path
}

// TestHostsSabotage puts the VIP into the static network configuration of a standby and prevents
// its daemon from running. The standby is stopped, started and rebooted. It must never serve the
// VIP, and the other nodes must report a problem with it.
func TestHostsSabotage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	// Every restart waits for a lease, so three clusters share the cases and run at the same time.
	var wg sync.WaitGroup
	for cases := range slices.Chunk(sabotages, (len(sabotages)+2)/3) {
		wg.Go(func() {
			t.Run("from "+cases[0].name, func(t *testing.T) {
				c := formedCluster(t, lab.ClusterOptions{IPv6: true, Disks: hasDisks(t)})
				for _, s := range cases {
					t.Run(s.name, func(t *testing.T) { s.try(t, c) })
				}
			})
		})
	}
	wg.Wait()
}

func (s sabotage) try(t *testing.T, c *lab.Cluster) {
	n := c.OtherNode(ownerOf(t, c))
	if s.prepare != nil {
		s.prepare(t, c, n)
	}
	since := s.stopWithStaticVIPs(t, c, n)
	mend := func() {}
	defer func() { // also after a failure, for the next row
		must.Do(t, n.Process().Kill())
		s.unconfigure(t, n.Host)
		mend()
		must.Do(t, n.Start())
		healthy(t, c)
		must.Do(t, c.Move(t.Context(), c.OtherNode(n), n)) // it can serve again
		healthy(t, c)
	}()

	s.silent(t, c, n, since, "stopped", false)

	mend = s.spoil(t, c, n)
	must.Do(t, n.Start())
	s.silent(t, c, n, since, "started", s.says == "")
	s.reboot(t, n)
	s.silent(t, c, n, since, "rebooted", s.says == "" || s.boots)
	must.Do(t, n.Process().Stop(20*time.Second))
	s.silent(t, c, n, since, "stopped again", false)
}

// stopWithStaticVIPs adds the VIPs to the host of the standby n, and stops its daemon. It returns
// the time from which the host must be silent.
func (s sabotage) stopWithStaticVIPs(t *testing.T, c *lab.Cluster, n *lab.Node) (since lab.Instant) {
	t.Helper()
	other := c.OtherNode(n)
	until(t, "the status is OK", eventually.Slack, func() bool { return len(complaints(t, other)) == 0 })
	if ownerOf(t, c) == n {
		must.Do(t, c.Move(t.Context(), other, other))
		healthy(t, c)
	}
	since = lab.Now()
	s.configure(t, n.Host, "eth0")
	must.Do(t, n.Process().Stop(20*time.Second))
	return since
}

// addresses returns the VIPs that are in the host's static network configuration.
func (s sabotage) addresses() []netip.Prefix {
	if s.only4 {
		return []netip.Prefix{lab.VIP4}
	}
	return []netip.Prefix{lab.VIP4, lab.VIP6}
}

// configure adds the VIPs to a device, without duplicate address detection.
func (s sabotage) configure(t *testing.T, h *lab.Host, device string) {
	t.Helper()
	for _, vip := range s.addresses() {
		ip(t, h, "addr", "replace", vip.String(), "dev", device, "nodad")
	}
}

// unconfigure removes the VIPs from eth0, if they are there.
func (s sabotage) unconfigure(t *testing.T, h *lab.Host) {
	t.Helper()
	for _, vip := range s.addresses() {
		call(t, h, "ip", "addr", "del", vip.String(), "dev", "eth0")
	}
}

func ownAddresses(t *testing.T, h *lab.Host, device string) {
	t.Helper()
	ip(t, h, "addr", "replace", h.IPv4.String()+"/24", "brd", "+", "dev", device)
	ip(t, h, "addr", "replace", h.IPv6.String()+"/64", "dev", device, "nodad")
}

// silent waits until the daemon runs or has ended, as it should, and another node names the member
// as one to look at. The member must have answered nothing since it got the address, nor for a
// while after that.
func (s sabotage) silent(t *testing.T, c *lab.Cluster, n *lab.Node, since lab.Instant, when string, runs bool) {
	t.Helper()
	begun := lab.Now()
	if runs {
		until(t, when+": "+n.Name+" runs", 10*time.Second, func() bool {
			_, err := n.APIStatus(t.Context())
			return err == nil
		})
	} else {
		until(t, when+": "+n.Name+" ends", 10*time.Second, func() bool { return !n.Process().Running() })
	}
	if when == "started" && !strings.Contains(output(t, n.Process()), s.says) {
		t.Errorf("%s: the log lacks %q:\n%s", when, s.says, output(t, n.Process()))
	}
	other := c.OtherNode(n)
	until(t, when+": "+other.Name+" names "+n.Name, 10*time.Second, func() bool {
		return strings.Contains(strings.Join(complaints(t, other), "\n"), n.Name)
	})
	named := lab.Now()
	until(t, when+": an owner has answered for a while", eventually.Slack, func() bool {
		v := must.Get(c.Judge(named, lab.Now()))(t)
		return lab.Now().Sub(named) > c.Options().StablePeriod && len(v.Owners) > 0
	})
	t.Logf("%s: named after %v", when, named.Sub(begun).Round(time.Millisecond))
	for _, vip := range s.addresses() {
		if out := ip(t, n.Host, "addr", "show", "to", vip.Addr().String()); !hasAll(out, vip.String(),
			"valid_lft forever") {
			t.Errorf("%s: %v is not on the host any more as it was put there, so this proves nothing:\n%s",
				when, vip, out)
		}
	}
	quietFrom(t, c, n.Host, since)
}

// complaints returns the messages of all warnings and errors in a node's status.
func complaints(t *testing.T, n *lab.Node) (all []string) {
	t.Helper()
	for _, f := range diagnose.Findings(fullStatus(t, n)) {
		if f.Grade > diagnose.Healthy {
			all = append(all, f.Message)
		}
	}
	return all
}

// reboot leaves a host as a boot does that has the cluster's address in its network settings:
// nothing of the time before is in its kernel, and the unit quorate-guard is ready before the
// network is configured.
func (s sabotage) reboot(t *testing.T, n *lab.Node) {
	t.Helper()
	must.Do(t, n.Process().Kill())
	ip(t, n.Host, "addr", "flush", "dev", "eth0", "scope", "global")
	must.Do(t, n.Host.Do(unfence))
	if code, out := call(t, n.Host, "nft", "flush", "ruleset"); code != 0 {
		t.Fatal(out)
	}
	if on := fenced(t, n.Host); len(on) > 0 {
		t.Fatalf("there is still a fence on %v", on)
	}
	path := filepath.Join(t.TempDir(), "notify")
	ready, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	must.Do(t, err)
	defer func() { _ = ready.Close() }()
	guard, err := n.Host.Start(lab.Command{
		Name: "guard",
		Args: []string{n.Binary, "guard", "--for", "1m", "--config", n.Config},
		Env:  []string{"NOTIFY_SOCKET=" + path},
	})
	must.Do(t, err)
	must.Do(t, ready.SetReadDeadline(time.Now().Add(eventually.Slack)))
	for b, said := make([]byte, 1024), ""; said != "READY=1"; {
		said = string(b[:must.Get(ready.Read(b))(t)])
	}
	// Once it is ready, the guard must not need any CPU time to keep the host silent.
	must.Do(t, guard.Freeze())
	device := "eth0"
	if s.bridge {
		device = "lan"
		ip(t, n.Host, "link", "add", device, "address", n.Host.MAC.String(), "type", "bridge", "forward_delay", "0")
		ip(t, n.Host, "link", "set", "eth0", "master", device)
		ip(t, n.Host, "link", "set", device, "up")
	}
	ownAddresses(t, n.Host, device)
	s.configure(t, n.Host, device)
	time.Sleep(20 * lab.DefaultPeriod) // let the probes ask
	must.Do(t, guard.Thaw())
	must.Do(t, n.Start())
}

// unfence takes every BPF program off the devices of a host.
func unfence() error {
	list, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, ifi := range list {
		for _, side := range []ebpf.AttachType{ebpf.AttachTCXIngress, ebpf.AttachTCXEgress} {
			r, err := link.QueryPrograms(link.QueryOptions{Target: ifi.Index, Attach: side})
			if errors.Is(err, ebpf.ErrNotSupported) || errors.Is(err, unix.EINVAL) {
				break
			}
			if err != nil {
				return err
			}
			for _, on := range r.Programs {
				p, err := ebpf.NewProgramFromID(on.ID)
				if err != nil {
					return err
				}
				err = link.RawDetachProgram(link.RawDetachProgramOptions{Target: ifi.Index, Program: p, Attach: side})
				if err = errors.Join(err, p.Close()); err != nil {
					return err
				}
			}
		}
		qdiscs, err := netlink.QdiscList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: ifi.Index}})
		if err != nil {
			return err
		}
		for _, q := range qdiscs {
			if q.Type() != "clsact" || q.Attrs().LinkIndex != ifi.Index {
				continue
			}
			if err := netlink.QdiscDel(q); err != nil {
				return err
			}
		}
	}
	return nil
}
