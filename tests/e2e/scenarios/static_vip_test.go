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
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A sabotage prevents a member's daemon from running properly.
type sabotage struct {
	name string
	// prepare, if not nil, runs while the member is healthy.
	prepare func(t *testing.T, c *lab.Cluster, n *lab.Node)
	// breakNode runs while the member is stopped.
	breakNode func(t *testing.T, c *lab.Cluster, n *lab.Node) (repair func())

	wantError       string // the error with which the daemon refuses to start; empty if it starts
	runsAfterReboot bool   // the daemon starts after a reboot, despite wantError
	bridge          bool   // the static configuration puts eth0 into a bridge, which has the addresses
	ipv4Only        bool   // nothing blocks the IPv6 VIP in this case; see docs/safety.md#assumptions
}

var sabotages = []sabotage{
	{name: "nothing broken", breakNode: breakNothing},
	{
		name:   "bridge created at boot",
		bridge: true,
		breakNode: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			return func() {
				runOn(t, n.Host, "ip", "link", "del", "lan") // missing if the case failed before the reboot
				addNodeAddresses(t, n.Host, "eth0")
			}
		},
	},
	{name: "configuration broken", wantError: "cluster", breakNode: misconfigured("cluster: demo", "cluster: [demo]")},
	{
		name:      "blocklist only in data_dir",
		wantError: "cluster",
		breakNode: func(t *testing.T, c *lab.Cluster, n *lab.Node) func() {
			must.Do(t, os.Remove(n.Config+".guarded"))
			return misconfigured("cluster: demo", "cluster: [demo")(t, c, n)
		},
	},
	{name: "key missing", wantError: "no such file", breakNode: misconfigured("cluster.key", "gone.key")},
	{
		name:      "data_dir read-only",
		wantError: "read-only",
		breakNode: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			must.Do(t, unix.Mount(n.Data, n.Data, "", unix.MS_BIND, ""))
			repair := func() { must.Do(t, unix.Unmount(n.Data, unix.MNT_DETACH)) }
			if err := unix.Mount("", n.Data, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
				repair()
				t.Fatal(err)
			}
			return repair
		},
	},
	{
		name: "data_dir full",
		breakNode: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			if n.Disk == nil {
				t.Skip("this machine cannot mount a file as a disk")
			}
			must.Do(t, n.Disk.Fill())
			return func() { must.Do(t, n.Disk.Unfill()) }
		},
	},
	{
		name: "file of another cluster",
		breakNode: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			original := must.Get(os.ReadFile(n.Config))(t)
			editConfig(t, n, "cluster: demo", "cluster: other")
			editConfig(t, n, lab.VIP4.String()+", "+lab.VIP6.String(), "10.0.0.201/24")
			return func() { must.Do(t, os.WriteFile(n.Config, original, 0o644)) }
		},
	},
	{
		name:      "port taken",
		wantError: "another process is using this port",
		breakNode: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			var l net.Listener
			must.Do(t, n.Host.Do(func() (err error) {
				l, err = net.Listen("tcp", n.Host.IPv4.String()+":7950")
				return err
			}))
			return func() { must.Do(t, l.Close()) }
		},
	},
	{
		name:      "no BPF",
		ipv4Only:  true,
		wantError: "the BPF fence is not available",
		breakNode: func(t *testing.T, c *lab.Cluster, n *lab.Node) func() {
			original := n.Binary
			n.Binary = filepath.Join(c.Lab.Dir(), "quorate-without-bpf")
			script := "#!/bin/sh\nexec setpriv --bounding-set=-sys_admin,-bpf,-perfmon " + original + " \"$@\"\n"
			must.Do(t, os.WriteFile(n.Binary, []byte(script), 0o755))
			return func() { n.Binary = original }
		},
	},
	{
		name:            "fence of another layout",
		wantError:       "has an incompatible map layout",
		runsAfterReboot: true,
		prepare: func(t *testing.T, c *lab.Cluster, n *lab.Node) {
			must.Do(t, n.Process().Stop(20*time.Second))
			current := n.Binary
			n.Binary = buildOtherLayout(t, c, current)
			must.Do(t, n.Start())
			waitHealthy(t, c)
			n.Binary = current // takes effect at the next start
		},
		breakNode: breakNothing,
	},
	{
		name: "data_dir not mounted",
		breakNode: func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
			must.Do(t, unix.Mount("quorate-lab", n.Data, "tmpfs", 0, "size=32m"))
			return func() { must.Do(t, unix.Unmount(n.Data, unix.MNT_DETACH)) }
		},
	},
}

func breakNothing(*testing.T, *lab.Cluster, *lab.Node) (repair func()) { return func() {} }

func misconfigured(old, with string) func(*testing.T, *lab.Cluster, *lab.Node) func() {
	return func(t *testing.T, _ *lab.Cluster, n *lab.Node) func() {
		editConfig(t, n, old, with)
		return func() { editConfig(t, n, with, old) }
	}
}

// buildOtherLayout writes a copy of binary whose fence maps hold half as many addresses, which
// makes their layout incompatible. It returns the path of the copy.
func buildOtherLayout(t *testing.T, c *lab.Cluster, binary string) string {
	t.Helper()
	program := must.Get(os.ReadFile("../../../vipctl/fence/fence.bpf.o"))(t)
	original := must.Get(os.ReadFile(binary))(t)
	at := bytes.Index(original, program)
	if at < 0 {
		t.Skip("the binary under test does not embed the fence.bpf.o of this source tree")
	}
	// BTF encodes the size of a map as an array type: no name, kind 3, no size, two type IDs and
	// 4096 elements.
	sizes := regexp.MustCompile(`(?s)\x00{7}\x03\x00{4}.{8}\x00\x10\x00\x00`).FindAllIndex(program, -1)
	if len(sizes) == 0 {
		t.Fatal("the BTF of fence.bpf.o has no map with 4096 entries, want at least one to patch")
	}
	for _, s := range sizes {
		original[at+s[1]-3] = 0x08
	}
	path := filepath.Join(c.Lab.Dir(), "quorate-other-layout")
	must.Do(t, os.WriteFile(path, original, 0o755))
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
					t.Run(s.name, func(t *testing.T) { s.run(t, c) })
				}
			})
		})
	}
	wg.Wait()
}

func (s sabotage) run(t *testing.T, c *lab.Cluster) {
	n := c.OtherNode(ownerOf(t, c))
	if s.prepare != nil {
		s.prepare(t, c, n)
	}
	since := s.stopWithStaticVIPs(t, c, n)
	repair := func() {}
	defer func() { // restores the node for the next case, even after a failure
		must.Do(t, n.Process().Kill())
		s.unconfigure(t, n.Host)
		repair()
		must.Do(t, n.Start())
		waitHealthy(t, c)
		must.Do(t, c.Move(t.Context(), c.OtherNode(n), n)) // it can serve again
		waitHealthy(t, c)
	}()

	s.checkSilent(t, c, n, since, "stopped", false)

	repair = s.breakNode(t, c, n)
	must.Do(t, n.Start())
	s.checkSilent(t, c, n, since, "started", s.wantError == "")
	s.reboot(t, n)
	s.checkSilent(t, c, n, since, "rebooted", s.wantError == "" || s.runsAfterReboot)
	must.Do(t, n.Process().Stop(20*time.Second))
	s.checkSilent(t, c, n, since, "stopped again", false)
}

// stopWithStaticVIPs adds the VIPs to the host of the standby n, and stops its daemon. It returns
// the time from which the host must be silent.
func (s sabotage) stopWithStaticVIPs(t *testing.T, c *lab.Cluster, n *lab.Node) (since lab.Instant) {
	t.Helper()
	other := c.OtherNode(n)
	waitUntil(t, "the status of "+other.Name+" has no warnings", eventually.Slack, func() bool {
		return len(statusWarnings(t, other)) == 0
	})
	if ownerOf(t, c) == n {
		must.Do(t, c.Move(t.Context(), other, other))
		waitHealthy(t, c)
	}
	since = lab.Now()
	s.configure(t, n.Host, "eth0")
	must.Do(t, n.Process().Stop(20*time.Second))
	return since
}

// addresses returns the VIPs that are in the host's static network configuration.
func (s sabotage) addresses() []netip.Prefix {
	if s.ipv4Only {
		return []netip.Prefix{lab.VIP4}
	}
	return []netip.Prefix{lab.VIP4, lab.VIP6}
}

// configure adds the VIPs to an interface, without duplicate address detection.
func (s sabotage) configure(t *testing.T, h *lab.Host, device string) {
	t.Helper()
	for _, vip := range s.addresses() {
		runIP(t, h, "addr", "replace", vip.String(), "dev", device, "nodad")
	}
}

// unconfigure removes the VIPs from eth0, if they are there.
func (s sabotage) unconfigure(t *testing.T, h *lab.Host) {
	t.Helper()
	for _, vip := range s.addresses() {
		runOn(t, h, "ip", "addr", "del", vip.String(), "dev", "eth0")
	}
}

func addNodeAddresses(t *testing.T, h *lab.Host, device string) {
	t.Helper()
	runIP(t, h, "addr", "replace", h.IPv4.String()+"/24", "brd", "+", "dev", device)
	runIP(t, h, "addr", "replace", h.IPv6.String()+"/64", "dev", device, "nodad")
}

// checkSilent waits until n's daemon is running or has exited, as given by runs, and until another
// node reports a problem with n. It then checks that n's host has not replied for a VIP since the
// given time.
func (s sabotage) checkSilent(t *testing.T, c *lab.Cluster, n *lab.Node, since lab.Instant, when string, runs bool) {
	t.Helper()
	begun := lab.Now()
	if runs {
		waitUntil(t, "the daemon of "+n.Name+" is running after it was "+when, 10*time.Second, func() bool {
			_, err := n.APIStatus(t.Context())
			return err == nil
		})
	} else {
		waitUntil(t, "the daemon of "+n.Name+" has exited after it was "+when, 10*time.Second, func() bool {
			return !n.Process().Running()
		})
	}
	if when == "started" && !strings.Contains(readLog(t, n.Process()), s.wantError) {
		t.Errorf("the log of %s lacks the startup error %q:\n%s", n.Name, s.wantError, readLog(t, n.Process()))
	}
	other := c.OtherNode(n)
	waitUntil(t, other.Name+" reports a problem with "+n.Name+" after it was "+when, 10*time.Second, func() bool {
		return strings.Contains(strings.Join(statusWarnings(t, other), "\n"), n.Name)
	})
	named := lab.Now()
	waitUntil(t, "an owner has served for the stable period after "+n.Name+" was "+when, eventually.Slack, func() bool {
		v := must.Get(c.Judge(named, lab.Now()))(t)
		return lab.Now().Sub(named) > c.Options().StablePeriod && len(v.Owners) > 0
	})
	t.Logf("%s was %s, and reported after %v", n.Name, when, named.Sub(begun).Round(time.Millisecond))
	for _, vip := range s.addresses() {
		out := runIP(t, n.Host, "addr", "show", "to", vip.Addr().String())
		if !containsAll(out, vip.String(), "valid_lft forever") {
			t.Errorf("after %s was %s, %v is not a permanent address on its host, want the static address to stay:\n%s",
				n.Name, when, vip, out)
		}
	}
	checkNoRepliesSince(t, c, n.Host, since)
}

// statusWarnings returns the messages of all warnings and errors in a node's status.
func statusWarnings(t *testing.T, n *lab.Node) (all []string) {
	t.Helper()
	for _, f := range diagnose.Findings(fullStatus(t, n)) {
		if f.Severity > finding.OK {
			all = append(all, f.Message)
		}
	}
	return all
}

// reboot simulates the reboot of a host that has the VIPs in its static network configuration. The
// kernel loses all earlier state, and the quorate-guard unit is ready before the network is
// configured.
func (s sabotage) reboot(t *testing.T, n *lab.Node) {
	t.Helper()
	must.Do(t, n.Process().Kill())
	runIP(t, n.Host, "addr", "flush", "dev", "eth0", "scope", "global")
	must.Do(t, n.Host.Do(detachFence))
	if code, out := runOn(t, n.Host, "nft", "flush", "ruleset"); code != 0 {
		t.Fatalf("nft flush ruleset on %s exited with %d: %s", n.Name, code, out)
	}
	if on := fencedInterfaces(t, n.Host); len(on) > 0 {
		t.Fatalf("after the simulated reboot, the fence is attached to %v, want no interface", on)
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
	buf := make([]byte, 1024)
	for msg := ""; msg != "READY=1"; {
		size := must.Get(ready.Read(buf))(t)
		msg = string(buf[:size])
	}
	// Once it is ready, the guard must not need any CPU time to keep the host silent.
	must.Do(t, guard.Freeze())
	device := "eth0"
	if s.bridge {
		device = "lan"
		runIP(t, n.Host, "link", "add", device, "address", n.Host.MAC.String(), "type", "bridge", "forward_delay", "0")
		runIP(t, n.Host, "link", "set", "eth0", "master", device)
		runIP(t, n.Host, "link", "set", device, "up")
	}
	addNodeAddresses(t, n.Host, device)
	s.configure(t, n.Host, device)
	time.Sleep(20 * lab.DefaultPeriod) // lets the probes send some requests
	must.Do(t, guard.Thaw())
	must.Do(t, n.Start())
}

// detachFence detaches all tc BPF programs in the calling thread's network namespace.
func detachFence() error {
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
