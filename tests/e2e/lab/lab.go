// Package lab is the end-to-end test harness. It creates hosts as network namespaces attached to a
// bridge, starts daemons on them, injects faults, and observes from the network which host served a
// VIP and when.
//
// The bridge has its own namespace, so the machine's firewall does not see its frames. Host N has
// an eth0 with 10.0.0.N/24 and 2001:db8::N/64. A lab requires root, iproute2 and nftables. Its
// resources are named after the run (qlab-PID-COUNTER-HOST) and are removed by Close, or by
// CleanUpStale if the run was killed.
//
// The observers do not depend on the daemons under test. See [Probe], [Client], [VRRPWatch] and
// [Cluster.Judge].
//
// The tests in this package cover the harness itself. The tests of quorate are in
// tests/e2e/scenarios.
package lab

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const namePrefix = "qlab"

// The address plan of the lab's LAN.
const (
	// MaxHost is the highest host number. Host N is assigned 10.0.0.N and 2001:db8::N.
	MaxHost = 127
	// firstSender is the last octet of the first sender address of a VIP's two probes.
	firstSender = 128
	// FirstVIP and LastVIP delimit the last octets that are available for VIPs.
	FirstVIP, LastVIP = firstSender + 2*senderIPs, 254
)

var labCounter atomic.Int64

// An Instant is a reading of CLOCK_BOOTTIME in nanoseconds. All network namespaces on the machine
// share this clock.
type Instant int64

// Now reads CLOCK_BOOTTIME.
func Now() Instant {
	var ts unix.Timespec
	// The call fails only for an unknown clock ID, and CLOCK_BOOTTIME exists since Linux 2.6.39.
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts)
	return Instant(ts.Nano())
}

// Add returns i + d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns i - j.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Options configures a Lab. The zero value is valid.
type Options struct {
	// Dir is the directory for logs and configuration files. If it is empty, a new temporary
	// directory is created. Close does not remove the directory, so that the logs can be inspected.
	Dir string
	// MulticastSnooping enables IGMP and MLD snooping on the bridge.
	MulticastSnooping bool
	// OnRetry, if not nil, is called when the lab repeats a command that has failed.
	OnRetry func(err error)
}

// A Lab is one LAN and its hosts. Its methods are safe for concurrent use.
type Lab struct {
	id      string
	dir     string
	bridge  *netns
	onRetry func(error) // may be nil

	numDropChains atomic.Int64 // chains that Host.DropFrames has created

	mu             sync.Mutex
	hosts          []*Host
	clusters       []*Cluster
	procs          []*Process
	closers        []func()
	finalizers     []func() error
	closed         bool
	blocked        map[[2]string]int // number of active blocks, by source and destination port
	partitionPairs [][2]string       // the entries that Partition added to blocked
}

// New creates a lab with a bridge and no hosts. It fails if the caller is not root, or if ip or nft
// is missing. The caller must close the lab.
func New(opt Options) (*Lab, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("a lab makes network namespaces and needs root: run it as root")
	}
	for _, tool := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("a lab needs iproute2 and nftables (apt-get install iproute2 nftables): %w", err)
		}
	}
	dir := opt.Dir
	if dir == "" {
		d, err := os.MkdirTemp("", "quorate-lab-")
		if err != nil {
			return nil, fmt.Errorf("make the lab's directory: %w", err)
		}
		dir = d
	}
	l := &Lab{
		id:      fmt.Sprintf("%s-%d-%d", namePrefix, os.Getpid(), labCounter.Add(1)),
		dir:     dir,
		onRetry: opt.OnRetry,
		blocked: map[[2]string]int{},
	}
	br, err := newNetns(l.id + "-switch")
	if err != nil {
		return nil, err
	}
	l.bridge = br
	if err := br.do(func() error { return makeBridge(opt) }); err != nil {
		return nil, errors.Join(fmt.Errorf("make the bridge: %w", err), l.Close())
	}
	return l, nil
}

// makeBridge creates the bridge in the calling thread's network namespace.
func makeBridge(opt Options) error {
	// If br_netfilter is loaded, for example by Docker, the bridge passes every frame through the
	// IP filters. Disable that, because a real switch does not do it.
	filters, _ := filepath.Glob("/proc/sys/net/bridge/bridge-nf-call-*")
	for _, path := range filters {
		_ = os.WriteFile(path, []byte("0"), 0) // only an optimisation
	}
	return netlink.LinkAdd(&netlink.Bridge{
		LinkAttrs:         netlink.LinkAttrs{Name: "br0", Flags: net.FlagUp, TxQLen: -1},
		MulticastSnooping: &opt.MulticastSnooping,
	})
}

// Dir returns the directory that holds the logs and configuration files.
func (l *Lab) Dir() string { return l.dir }

// ID returns the prefix of the names of the lab's resources.
func (l *Lab) ID() string { return l.id }

// SwitchNamespace returns the name of the network namespace that holds the bridge and its ports.
func (l *Lab) SwitchNamespace() string { return l.bridge.name }

// Hosts returns the hosts in the order in which they were added.
func (l *Lab) Hosts() []*Host {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]*Host(nil), l.hosts...)
}

// HostByMAC returns the name of the host whose eth0 has the given MAC address. If there is no such
// host, it returns the address as a string.
func (l *Lab) HostByMAC(mac MAC) string {
	for _, h := range l.Hosts() {
		if h.MAC == mac {
			return h.Name
		}
	}
	return mac.String()
}

// onClose registers f to run in Close, before the processes are killed.
func (l *Lab) onClose(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closers = append(l.closers, f)
}

// addFinalizer registers f to run in Close, after the processes have been killed.
func (l *Lab) addFinalizer(f func() error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.finalizers = append(l.finalizers, f)
}

// Close stops the lab's observers and processes and removes its namespaces. It leaves the files in
// Dir. Further calls do nothing.
func (l *Lab) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	closers := l.closers
	procs := l.procs
	finalizers := l.finalizers
	hosts := l.hosts
	l.mu.Unlock()

	for _, closer := range slices.Backward(closers) {
		closer()
	}
	var errs []error
	for _, p := range procs {
		if err := p.Kill(); err != nil {
			errs = append(errs, err)
		}
	}
	for _, f := range finalizers {
		errs = append(errs, f())
	}
	for _, h := range hosts {
		errs = append(errs, h.close())
	}
	return errors.Join(append(errs, l.bridge.close())...)
}

// nft applies a script atomically in the bridge's namespace. Per-host loss rules go into the table
// "netdev lab", which runs before the bridge, so that the bridge does not learn addresses from
// frames that a real switch would never have received. Partition rules run inside the bridge.
func (l *Lab) nft(script string) error {
	var out bytes.Buffer
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader("add table netdev lab\n" + script)
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := l.bridge.do(cmd.Start); err != nil {
		return fmt.Errorf("start nft: %w", err)
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("nft: %w: %s; the script was:\n%s", err, strings.TrimSpace(out.String()), script)
	}
	return nil
}

var hostNamePattern = regexp.MustCompile(`^[a-z][a-z0-9]{0,12}$`)

// run runs a command. If the command fails, the error includes its output.
func run(name string, args ...string) error {
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
