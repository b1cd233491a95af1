package scenarios

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// validConfig is the configuration that each case of TestBadInput starts from. %[1]s is the case's
// directory.
const validConfig = `cluster: demo
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: %[1]s/key
data_dir: %[1]s/data
socket: %[1]s/sock
vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    vrrp: {id: 51}
`

// A badInput is a reason why a daemon cannot start.
type badInput struct {
	name     string
	old, new string // a replacement in validConfig; empty for none
	setup    func(t *testing.T, h *lab.Host, dir string)
	want     []string // substrings of the error message; DIR stands for the case's directory
	// quoted has text from the file, which quorate check must show and the daemon must not log.
	quoted string
}

var badInputs = []badInput{
	{name: "unknown key", old: "socket:", new: "sockett:",
		want: []string{"DIR/q.yaml:7:1", "unknown key", "quorate check"}, quoted: "sockett: unknown key; did you mean socket?"},
	{name: "wrong type", old: "cluster: demo", new: "cluster: [demo]",
		want: []string{"DIR/q.yaml:1:10", "cluster"}},
	{name: "bad duration", old: "cluster: demo", new: "cluster: demo\nlease: fast",
		want: []string{"DIR/q.yaml:2:8", "lease"}, quoted: "got fast"},
	{name: "not yaml", old: "vips:", new: "vips: {",
		want: []string{"DIR/q.yaml:"}},
	{name: "duplicate key", old: "node: n1", new: "node: n1\nnode: n2",
		want: []string{"DIR/q.yaml:3:1", "node"}},
	{
		name:   "duplicate router id",
		old:    "    vrrp: {id: 51}",
		new:    "    vrrp: {id: 51}\n  db:\n    addresses: [10.0.0.201/24]\n    interface: eth0\n    vrrp: {id: 51}",
		want:   []string{"DIR/q.yaml:16:16", "vips.web.vrrp.id", "line 12"},
		quoted: "got 51",
	},
	{name: "address not on this host", old: "address: 10.0.0.1:7950", new: "address: 10.0.0.2:7950",
		want: []string{"DIR/q.yaml:3:", "10.0.0.2", "10.0.0.1", "not an address of this host"}},
	{name: "missing configuration file",
		setup: func(t *testing.T, _ *lab.Host, dir string) { must.Do(t, os.Remove(filepath.Join(dir, "q.yaml"))) },
		want:  []string{"DIR/q.yaml", "no such file"}},
	{name: "world-readable key",
		setup: func(t *testing.T, _ *lab.Host, dir string) { must.Do(t, os.Chmod(filepath.Join(dir, "key"), 0o644)) },
		want:  []string{"DIR/key", "0644", "chmod"}},
	{name: "data_dir read-only",
		setup: func(t *testing.T, _ *lab.Host, dir string) {
			mountTmpfs(t, filepath.Join(dir, "data"), unix.MS_RDONLY, "size=1m")
		},
		want: []string{"DIR/data", "read-only"}},
	{name: "data_dir full",
		setup: func(t *testing.T, _ *lab.Host, dir string) {
			data := filepath.Join(dir, "data")
			mountTmpfs(t, data, 0, "size=16k")
			must.Do(t, lab.FillFile(filepath.Join(data, "fill")))
		},
		want: []string{"DIR/data", "the disk is full"}},
	{name: "port in use by TCP",
		setup: func(t *testing.T, h *lab.Host, _ string) {
			must.Do(t, h.Do(func() error {
				l, err := net.Listen("tcp", "10.0.0.1:7950")
				if err == nil {
					t.Cleanup(func() { _ = l.Close() })
				}
				return err
			}))
		},
		want: []string{"10.0.0.1:7950", "another process is using this port"}},
	{name: "port in use by UDP",
		setup: func(t *testing.T, h *lab.Host, _ string) {
			must.Do(t, h.Do(func() error {
				l, err := net.ListenPacket("udp", "10.0.0.1:7950")
				if err == nil {
					t.Cleanup(func() { _ = l.Close() })
				}
				return err
			}))
		},
		want: []string{"10.0.0.1:7950", "another process is using this port"}},
	{name: "socket in a missing directory", old: "/sock\n", new: "/nowhere/sock\n",
		want: []string{"DIR/nowhere/sock", "must be a directory"}},
	{name: "regular file at the socket path",
		setup: func(t *testing.T, _ *lab.Host, dir string) {
			must.Do(t, os.WriteFile(filepath.Join(dir, "sock"), nil, 0o600))
		},
		want: []string{"DIR/sock", "not a socket"}},
}

// TestBadInput starts daemons that cannot run. Each must exit promptly with code 1, explain why,
// and leave no state on the host.
func TestBadInput(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewForTest(t)
	binary := must.Get(buildQuorate())(t)
	for i, tt := range badInputs {
		t.Run(strings.ReplaceAll(tt.name, " ", "_"), func(t *testing.T) {
			h := addHost(t, l, fmt.Sprintf("h%d", i), 1) // a new host has no state from other cases
			dir := writeDaemonFiles(t, binary, tt)
			if tt.setup != nil {
				tt.setup(t, h, dir)
			}
			log := checkRefusesToRun(t, h, binary, dir, tt.want)
			if tt.quoted == "" {
				return
			}
			_, err := lab.RunCLIOn(t.Context(), h, binary, "check", filepath.Join(dir, "q.yaml"))
			if strings.Contains(log, tt.quoted) || !strings.Contains(fmt.Sprint(err), tt.quoted) {
				t.Errorf("quorate run printed %q, and quorate check returned %v; want %q only in the latter", log, err, tt.quoted)
			}
		})
	}
	t.Run("data_dir_in_use", func(t *testing.T) {
		dir := writeDaemonFiles(t, binary, badInput{})
		h := addHost(t, l, "second", 1)
		first := addHost(t, l, "first", 2)
		valid := must.Get(os.ReadFile(filepath.Join(dir, "q.yaml")))(t)
		toFirst := strings.NewReplacer("address: 10.0.0.1:", "address: 10.0.0.2:", dir+"/sock", dir+"/first")
		config := toFirst.Replace(string(valid))
		must.Do(t, os.WriteFile(filepath.Join(dir, "first.yaml"), []byte(config), 0o644))
		p := must.Get(first.Start(lab.Command{
			Name: "quorate",
			Args: []string{binary, "run", "--config", filepath.Join(dir, "first.yaml")},
		}))(t)
		waitUntil(t, "the first daemon has started", 5*time.Second, func() bool {
			return strings.Contains(readLog(t, p), "quorate started")
		})
		inUse := fmt.Sprintf("another quorate process (pid %d) is using DIR/data", p.Pid())
		checkRefusesToRun(t, h, binary, dir, []string{inUse, "stop it first"})
		if !p.Running() {
			t.Errorf("the first daemon exited when a second one used its data_dir, want it to keep running:\n%s",
				readLog(t, p))
		}
		must.Do(t, p.Kill())
	})
}

// writeDaemonFiles creates a directory with everything that a daemon needs, and applies the case's
// replacement to the configuration.
func writeDaemonFiles(t *testing.T, binary string, tt badInput) (dir string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "quorate-lab-test-")
	must.Do(t, err)
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	_, err = lab.RunCLI(t.Context(), binary, "keygen", "--out", filepath.Join(dir, "key"))
	must.Do(t, err)
	must.Do(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	config := fmt.Sprintf(validConfig, dir)
	if tt.old != "" {
		if !strings.Contains(config, tt.old) {
			t.Fatalf("the case replaces %q, which validConfig does not contain", tt.old)
		}
		config = strings.Replace(config, tt.old, tt.new, 1)
	}
	must.Do(t, os.WriteFile(filepath.Join(dir, "q.yaml"), []byte(config), 0o644))
	return dir
}

func checkRefusesToRun(t *testing.T, h *lab.Host, binary, dir string, want []string) (log string) {
	t.Helper()
	p, err := h.Start(lab.Command{
		Name: filepath.Base(dir),
		Args: []string{binary, "run", "--config", filepath.Join(dir, "q.yaml")},
	})
	must.Do(t, err)
	err = p.Wait(5 * time.Second)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("quorate run with bad input returned %v, want exit code 1", err)
		must.Do(t, p.Kill())
	}
	got := readLog(t, p)
	t.Log(strings.TrimSpace(got))
	for _, w := range want {
		if w = strings.ReplaceAll(w, "DIR", dir); !strings.Contains(got, w) {
			t.Errorf("quorate run printed %q, want it to contain %q", got, w)
		}
	}
	checkNoPanic(t, p)
	if _, held, err := h.LookupAddress(lab.VIP4.Addr()); err != nil || held {
		t.Errorf("after the failed start, LookupAddress(%v) = %t, %v, want false, nil", lab.VIP4.Addr(), held, err)
	}
	if on := fencedInterfaces(t, h); len(on) > 0 {
		t.Errorf("after the failed start, the fence is attached to %v, want no interface", on)
	}
	if _, err := os.Lstat(filepath.Join(dir, "sock")); err == nil && !strings.Contains(got, "not a socket") {
		t.Error("after the failed start, the API socket exists, want it removed")
	}
	return got
}
