package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestHeadlineWithoutDaemon checks that the first line of the status explains why the daemon is not
// running.
func TestHeadlineWithoutDaemon(t *testing.T) {
	checkHeadline := func(t *testing.T, file, prefix, detail, fix string) {
		t.Helper()
		savedConfig := defaultConfig
		savedSocket := defaultSocket
		defaultConfig = file
		defaultSocket = t.TempDir() + "/s"
		_, out, _ := quorate(t, "status")
		defaultConfig = savedConfig
		defaultSocket = savedSocket
		first, rest, _ := strings.Cut(out, "\n")
		if !strings.HasPrefix(first, prefix) || !strings.Contains(first, detail) ||
			!strings.HasPrefix(rest, "  fix: "+fix+"\n") {
			t.Errorf("status printed\n%s\nwant it to begin with\n%s … %s\n  fix: %s", out, prefix, detail, fix)
		}
	}
	t.Run("a host that was never set up", func(t *testing.T) {
		checkHeadline(t, t.TempDir()+"/quorate.yaml",
			"OUTAGE: this host is not set up as a node: missing ", "quorate.yaml",
			"run quorate init to create a cluster, or quorate init --join TOKEN to join one")
	})
	t.Run("other commands on such a host", func(t *testing.T) {
		savedConfig := defaultConfig
		savedSocket := defaultSocket
		defaultConfig = t.TempDir() + "/quorate.yaml"
		defaultSocket = t.TempDir() + "/s"
		defer func() {
			defaultConfig = savedConfig
			defaultSocket = savedSocket
		}()
		want := notANodeMessage + defaultConfig + "; " + becomeNodeHint
		for _, args := range [][]string{
			{"doctor"},
			{"members"},
			{"move", "web", "n2"},
			{"run"},
			{"init", "--invite"},
			{"shadow", "--for", "1s"},
		} {
			if code, _, stderr := quorate(t, args...); code != exitFailed || !strings.Contains(stderr, want) {
				t.Errorf("quorate %v: exit %d, stderr %q; want exit 1 and %q", args, code, stderr, want)
			}
		}
		want = "does not exist: is the daemon running?"
		if _, _, stderr := quorate(t, "members", "--socket", defaultSocket); !strings.Contains(stderr, want) {
			t.Errorf("members with an explicit --socket: stderr = %q, want it to contain %q", stderr, want)
		}
	})
	t.Run("a file with an error", func(t *testing.T) {
		checkHeadline(t, configure(t, t.TempDir(), "leese: 1s\n"),
			"OUTAGE: the daemon is not running and cannot start: ",
			"leese: unknown key; did you mean lease?",
			"correct the error, then run `systemctl enable --now quorate`")
	})
	t.Run("no capabilities", func(t *testing.T) {
		enterNetns(t)
		dir := t.TempDir()
		file := configure(t, dir, "")
		run := exec.Command("setpriv", "--bounding-set", "-net_admin,-sys_admin", os.Args[0], "run", "--config", file)
		run.Env = append(os.Environ(), exampleRoot+"="+dir)
		if out, err := run.CombinedOutput(); err == nil || strings.Contains(string(out), "lifetime") {
			t.Errorf("run without capabilities returned %v, want an error that does not suggest fence: lifetime:\n%s",
				err, out)
		}
		checkHeadline(t, file, "OUTAGE: the daemon is not running; it exited with: ", "run it as root",
			"correct the error, then run `systemctl enable --now quorate`")
	})
	t.Run("startup", func(t *testing.T) {
		for name, tc := range map[string]struct{ old, new, want string }{
			"address":  {"address: 10.0.0.1:", "address: 10.0.0.2:", "not an address of this host"},
			"data_dir": {"/data\n", "/key/data\n", "a component of the path is a file"},
		} {
			t.Run(name, func(t *testing.T) {
				enterNetns(t)
				dir := t.TempDir()
				file := configure(t, dir, "")
				text := string(must.Get(os.ReadFile(file))(t))
				must.Do(t, os.WriteFile(file, []byte(strings.Replace(text, tc.old, tc.new, 1)), 0o600))
				run := exec.Command(os.Args[0], "run", "--config", file)
				run.Env = append(os.Environ(), exampleRoot+"="+dir)
				if out, err := run.CombinedOutput(); err == nil {
					t.Fatalf("run succeeded, want an error:\n%s", out)
				}
				checkHeadline(t, file, "OUTAGE: the daemon is not running; it exited with: ", tc.want,
					"correct the error, then run `systemctl enable --now quorate`")
			})
		}
	})
	t.Run("an address that keepalived holds here", func(t *testing.T) {
		enterNetns(t)
		eth0, err := netlink.LinkByName("eth0")
		must.Do(t, err)
		vip, err := netlink.ParseAddr("10.0.0.200/24")
		if err == nil {
			err = netlink.AddrAdd(eth0, vip)
		}
		must.Do(t, err)
		checkHeadline(t, configure(t, t.TempDir(), ""),
			"OUTAGE: the daemon is not running, and another program holds 10.0.0.200/24 on eth0", "",
			"if that program is keepalived, run `systemctl disable --now keepalived` "+
				"(if it has virtual servers, restart it with -C instead), "+
				"then run `systemctl enable --now quorate`")
	})
}
