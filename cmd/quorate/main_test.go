package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/must"
)

var update = flag.Bool("update", false, "rewrite the golden files and schemas")

// quorate runs a command line.
func quorate(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, err strings.Builder
	code = execute(t.Context(), args, &out, &err)
	return code, out.String(), err.String()
}

// golden runs a command line and compares its output and exit status with a file in testdata.
// Values that vary between runs, such as dir and durations, are replaced by placeholders.
func golden(t *testing.T, name, dir string, args ...string) {
	t.Helper()
	goldenIn(t.Context(), t, name, dir, args...)
}

func goldenIn(ctx context.Context, t *testing.T, name, dir string, args ...string) {
	t.Helper()
	var out, errOut strings.Builder
	code := execute(ctx, args, &out, &errOut)
	stdout := strings.ReplaceAll(out.String(), "\x1b", "ESC") // makes colors readable
	stderr := errOut.String()
	got := fmt.Sprintf("$ quorate %s\n%s", strings.Join(args, " "), stdout)
	if stderr != "" {
		got += "--- stderr\n" + stderr
	}
	got += fmt.Sprintf("--- exit %d\n", code)
	got = strings.ReplaceAll(got, dir, "DIR")
	got = strings.ReplaceAll(got, version, "dev") // keeps the files independent of the release
	got = regexp.MustCompile(`in \d+ ms`).ReplaceAllString(got, "in N ms")
	got = regexp.MustCompile(`open for \d\S+ m?s`).ReplaceAllString(got, "open for TIME")
	got = regexp.MustCompile(`(FENCE|TIME) +(EXPIRES|in )`).ReplaceAllString(got, "$1  $2")
	got = regexp.MustCompile(`in (1h|59m|2m0s|1m59s)\S*`).ReplaceAllString(got, "in TIME")
	got = regexp.MustCompile(`"took_ms": \d+`).ReplaceAllString(got, `"took_ms": N`)
	// The attachment type depends on the kernel version.
	got = regexp.MustCompile(`(fence bpf \(|"fence_attached": ")(tcx|clsact)`).ReplaceAllString(got, "${1}KIND")
	goldenText(t, name, got)
}

// goldenText compares a text with a file in testdata.
func goldenText(t *testing.T, name, got string) {
	t.Helper()
	file := filepath.Join("testdata", name+".golden")
	if *update {
		must.Do(t, os.WriteFile(file, []byte(got), 0o644))
	}
	want := must.Get(os.ReadFile(file))(t)
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("output differs from %s (-want +got):\n%s", file, d)
	}
}

// A fakeAgent is a fake daemon that is served on a real socket.
type fakeAgent struct {
	api.Admin
	mu        sync.Mutex
	state     nodestatus.Status
	move      func(s *nodestatus.Status, group, node string) error // may change the state
	followers []string                                             // the groups that follow a move
	release   func(s *nodestatus.Status)
	vrrp      api.VRRP
	report    doctor.Report // the result of Doctor; if zero, a report without findings
	try       func(api.TryRequest) (api.TryReport, error)

	// next holds changes to state. Each call of Status applies one.
	next []func(s *nodestatus.Status)
	// expire, if set, is called when the command has polled the final state 10 times.
	expire func()
	polls  int // calls of Status since next became empty
	// live, if set, returns the status of a real node instead of state.
	live func(context.Context) (nodestatus.Status, error)
}

func (f *fakeAgent) Status(ctx context.Context) (nodestatus.Status, error) {
	if f.live != nil {
		return f.live(ctx)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.next) > 0 {
		f.next[0](&f.state)
		f.next = f.next[1:]
	} else {
		f.polls++
		if f.expire != nil && f.polls == 10 {
			f.expire()
		}
	}
	s := f.state // deep copy: the response is encoded while other calls change the state
	s.Members = slices.Clone(s.Members)
	s.VIPs = append([]nodestatus.VIPStatus{}, s.VIPs...)
	return s, nil
}

func (f *fakeAgent) VRRP(context.Context) (api.VRRP, error) { return f.vrrp, nil }

func (f *fakeAgent) Doctor(context.Context, api.DoctorRequest) (doctor.Report, error) {
	if f.report.Node != "" {
		return f.report, nil
	}
	return doctor.Report{Cluster: "prod", Node: "n1", Daemon: true, Findings: []doctor.Finding{},
		Nodes: []doctor.NodeResult{{Name: "n1", Replied: true}, {Name: "n2", Replied: true}}}, nil
}

func (f *fakeAgent) Try(_ context.Context, req api.TryRequest, _ string) (api.TryReport, error) {
	if f.try == nil {
		return api.TryReport{}, errors.New("unexpected call of Try")
	}
	return f.try(req)
}

func (f *fakeAgent) Move(_ context.Context, group, node string) (none nodestatus.MoveEffects, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.move == nil {
		return none, errors.New("unexpected call of Move")
	}
	return nodestatus.MoveEffects{Followers: f.followers}, f.move(&f.state, group, node)
}

func (f *fakeAgent) Release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.release != nil {
		f.release(&f.state)
	}
}

// timeoutContext returns a context that simulates the expiry of --timeout after the command has
// polled the daemon a few times, regardless of the speed of this machine.
func (f *fakeAgent) timeoutContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancelCause(t.Context())
	f.expire = func() { cancel(errTimeout) }
	return ctx
}

// startDaemon serves the agent on DIR/s until the test ends.
func startDaemon(t *testing.T, f *fakeAgent) (dir, socket string) {
	t.Helper()
	dir = t.TempDir()
	socket = filepath.Join(dir, "s")
	serveOn(t, f, socket)
	return dir, socket
}

// serveOn serves the agent on a socket until stop is called or the test ends.
func serveOn(t *testing.T, f *fakeAgent, socket string) (stop func()) {
	t.Helper()
	s := must.Get(api.Listen(socket, f, api.Options{Version: version, Log: slog.New(slog.DiscardHandler)}))(t)
	stop = background.Run(t, s.Run)
	return stop
}

const (
	instance1 = "0123456789abcdef0123456789abcdef"
	instance2 = "123456789abcdef0123456789abcdef0"
	instance3 = "23456789abcdef0123456789abcdef01"
)

// healthyStatus returns the status of n1, which owns web in a healthy three-node cluster.
func healthyStatus() nodestatus.Status {
	return nodestatus.Status{
		Cluster:       "prod",
		ClusterID:     "fedcba9876543210fedcba9876543210",
		Node:          "n1",
		Instance:      instance1,
		Leader:        "n2",
		Quorum:        true,
		Ready:         true,
		Fence:         "bpf",
		LeaseMS:       250,
		GraceMS:       election.Millis(election.GraceWithBPFFence),
		RenewMS:       83.333,
		State:         "running",
		FormatVersion: fsm.Level,
		Election:      "raft",
		SingleOwner:   true,
		Members: []nodestatus.MemberStatus{
			{
				Name:             "n1",
				Instance:         instance1,
				Address:          "10.0.0.1:7950",
				Role:             "member",
				Voter:            true,
				Alive:            true,
				Ready:            true,
				Version:          "1.4.0",
				MaxFormatVersion: fsm.Level,
			},
			{
				Name:             "n2",
				Instance:         instance2,
				Address:          "10.0.0.2:7950",
				Role:             "member",
				Voter:            true,
				Alive:            true,
				Ready:            true,
				Version:          "1.4.0",
				MaxFormatVersion: fsm.Level,
			},
			{
				Name:             "n3",
				Instance:         instance3,
				Address:          "10.0.0.3:7950",
				Role:             "witness",
				Voter:            true,
				Alive:            true,
				Ready:            true,
				Version:          "1.4.0",
				MaxFormatVersion: fsm.Level,
			},
		},
		VIPs: []nodestatus.VIPStatus{
			{
				Name:             "web",
				Addresses:        []string{"10.0.0.200/24", "2001:db8::200/64"},
				Owner:            "n1",
				Epoch:            17,
				Reason:           "first",
				Since:            time.Date(2026, 11, 22, 21, 54, 40, 0, time.Local),
				State:            "active",
				Open:             true,
				Held:             true,
				LeaseRemainingMS: 231.402,
				VRRP:             &nodestatus.VRRPStatus{ID: 51, State: "Active", Priority: 254},
			},
			{Name: "database", Addresses: []string{"10.0.0.201/24"}, Owner: "n2", Epoch: 4, Reason: "move",
				State: "backup", Open: true, VRRP: &nodestatus.VRRPStatus{ID: 52, State: "Backup", Priority: 254}},
			{
				Name:      "mail",
				Addresses: []string{"10.0.0.202/24"},
				Owner:     "n2",
				Epoch:     5,
				Reason:    "first",
				State:     "backup",
				Open:      true,
			},
		},
	}
}

// enterNetns moves the test's thread into a new network namespace, in which the interface eth0 has
// the address 10.0.0.1/24.
func enterNetns(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make a network namespace; run: sudo go test")
	}
	runtime.LockOSThread() // never unlocked, so that the thread exits with the test
	must.Do(t, unix.Unshare(unix.CLONE_NEWNET))
	must.Do(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "wire"}))
	for _, name := range []string{"lo", "wire", "eth0"} {
		l, err := netlink.LinkByName(name)
		if err == nil && name != "lo" {
			const none = 1 // IN6_ADDR_GEN_MODE_NONE: link-local addresses would appear asynchronously
			err = netlink.LinkSetIP6AddrGenMode(l, none)
		}
		if err == nil {
			err = netlink.LinkSetUp(l)
		}
		if err == nil && name == "eth0" {
			var a *netlink.Addr
			if a, err = netlink.ParseAddr("10.0.0.1/24"); err == nil {
				err = netlink.AddrAdd(l, a)
			}
		}
		must.Do(t, err)
	}
}

// configure writes a key and a configuration that matches enterNetns, with more appended to it. All
// paths are in dir.
func configure(t *testing.T, dir, more string) (file string) {
	t.Helper()
	key := filepath.Join(dir, "key")
	if code, _, stderr := quorate(t, "keygen", "--out", key); code != exitOK {
		t.Fatalf("keygen: exit %d, want 0; stderr: %s", code, stderr)
	}
	file = filepath.Join(dir, "quorate.yaml")
	if !strings.Contains(more, "vips:") {
		more += "vips: {web: {addresses: [10.0.0.200/24], interface: eth0}}\n"
	}
	text := fmt.Sprintf("cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\n"+
		"peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\n"+
		"key_file: %s\ndata_dir: %s\nsocket: %s\n%s", key, filepath.Join(dir, "data"), filepath.Join(dir, "s"), more)
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestUsage(t *testing.T) {
	for _, tc := range []struct {
		args string
		want string // on stderr
	}{
		{"", "quorate: no command given"},
		{"staus", "Did you mean this?\n\tstatus"},
		{"status --jsn", "unknown flag: --jsn"},
		{"status now", "quorate: status takes no arguments, got 1 argument\nsee: quorate status --help"},
		{"status --socket a --config b", "--socket and --config cannot be used together"},
		{"members x", "takes no arguments"},
		{"move web", "move takes a group and a node, got 1 argument"},
		{"move web n1 n2", "got 3 arguments"},
		{"move web n1 --timeout soon", "invalid argument"},
		{"import --vrrp-priority 300 keepalived.conf", "must be 1 to 254, got 300"},
		{"move web n1 --timeout 0s", "--timeout must be greater than 0, got 0s"},
		{"release now", "takes no arguments"},
		{"drain n1 n2", "drain takes at most a node, got 2 arguments"},
		{"drain --timeout 0s", "--timeout must be greater than 0, got 0s"},
		{"remove", "remove takes a node, got 0 arguments"},
		{"apply", "apply takes a file, or - for standard input, got 0 arguments"},
		{"history 1 2", "history takes at most a revision, got 2 arguments"},
		{"history x --socket s", `invalid revision "x"`},
		{"rollback 0 --socket s", `invalid revision "0"`},
		{"explain", "explain takes a group, or timing, got 0 arguments"},
		{"watch now", "takes no arguments"},
		{"status --color sometimes", `must be auto, always or never, got "sometimes"`},
		{"snapshot", "snapshot requires a subcommand (save, restore or print) and a file"},
		{"snapshot drop f", "snapshot requires a subcommand (save, restore or print) and a file"},
		{"snapshot save", "save takes a file, got 0 arguments"},
		{"recover n2", "takes no arguments"},
		{"check a b", "check takes at most one configuration file, or - for standard input, got 2 arguments"},
		{"keygen x", "takes no arguments"},
		{"version x", "takes no arguments"},
		{"completion", "completion requires a shell: bash, zsh, fish or powershell"},
		{"completion klingon", "completion requires a shell: bash, zsh, fish or powershell"},
	} {
		code, stdout, stderr := quorate(t, strings.Fields(tc.args)...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, tc.want) {
			t.Errorf("quorate %s: exit %d, stdout %q, stderr %q; want exit %d, empty stdout and %q on stderr",
				tc.args, code, stdout, stderr, exitUsage, tc.want)
		}
	}
}

func TestHelp(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {"help", "move"}, {"release", "-h"}, {"completion", "bash"}} {
		if code, stdout, stderr := quorate(t, args...); code != exitOK || stdout == "" || stderr != "" {
			t.Errorf("quorate %s: exit %d, stdout %q, stderr %q; want exit 0 and output only on stdout",
				args, code, stdout, stderr)
		}
	}
}

func TestVersion(t *testing.T) {
	want := fmt.Sprintf("quorate %s (%s %s/%s)\n", version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if code, stdout, _ := quorate(t, "version"); code != exitOK || stdout != want {
		t.Errorf("version: exit %d, stdout %q; want exit 0 and %q", code, stdout, want)
	}
	code, stdout, _ := quorate(t, "version", "--json")
	want = fmt.Sprintf("{\n  \"version\": %q,\n  \"go\": %q,\n  \"os\": %q,\n  \"arch\": %q\n}\n",
		version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if code != exitOK || stdout != want {
		t.Errorf("version --json: exit %d, stdout %q; want exit 0 and %q", code, stdout, want)
	}
}

// TestFullDisk checks that a command fails if its output cannot be written.
func TestFullDisk(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip("no /dev/full:", err)
	}
	defer full.Close()
	_, socket := startDaemon(t, &fakeAgent{state: healthyStatus()})
	for _, args := range [][]string{{"status"}, {"status", "--json"}, {"members"}} {
		var stderr strings.Builder
		code := execute(t.Context(), append(args, "--socket", socket), full, &stderr)
		if code != exitFailed || !strings.Contains(stderr.String(), "no space left") {
			t.Errorf("quorate %s > /dev/full: exit %d, stderr %q; want exit 1 and \"no space left\"",
				args, code, stderr.String())
		}
	}
}

// TestFenceTag pins the fence tag. With a different tag, the daemon would not find the fence of its
// previous run.
func TestFenceTag(t *testing.T) {
	if got := host.FenceTag("prod"); got != "6754af" {
		t.Errorf("FenceTag(prod) = %s, want 6754af", got)
	}
}
