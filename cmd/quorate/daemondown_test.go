package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestHeadlineWithoutDaemon: where the daemon does not run, the first line says why.
func TestHeadlineWithoutDaemon(t *testing.T) {
	begins := func(t *testing.T, file, line, more, do string) {
		t.Helper()
		before := defaultConfig
		socket := defaultSocket
		defaultConfig, defaultSocket = file, t.TempDir()+"/s"
		_, out, _ := quorate(t, "status")
		defaultConfig = before
		defaultSocket = socket
		first, rest, _ := strings.Cut(out, "\n")
		if !strings.HasPrefix(first, line) || !strings.Contains(first, more) ||
			!strings.HasPrefix(rest, "  fix: "+do+"\n") {
			t.Errorf("it says\n%s\nand should begin with\n%s … %s\n  fix: %s", out, line, more, do)
		}
	}
	t.Run("a host that was never set up", func(t *testing.T) {
		begins(t, t.TempDir()+"/quorate.yaml", "OUTAGE: this host is not set up as a node: missing ", "quorate.yaml",
			"run quorate init to create a cluster, or quorate init --join TOKEN to join one")
	})
	t.Run("other commands there", func(t *testing.T) {
		before := defaultConfig
		socket := defaultSocket
		defaultConfig, defaultSocket = t.TempDir()+"/quorate.yaml", t.TempDir()+"/s"
		defer func() {
			defaultConfig = before
			defaultSocket = socket
		}()
		for _, args := range [][]string{
			{"doctor"},
			{"members"},
			{"move", "web", "n2"},
			{"run"},
			{"init", "--invite"},
			{"shadow", "--for", "1s"},
		} {
			if code, _, errs := quorate(t, args...); code != exitFailed ||
				!strings.Contains(errs, notANodeMessage+defaultConfig+"; "+becomeNodeHint) {
				t.Errorf("%v: code %d, and %s", args, code, errs)
			}
		}
		if _, _, errs := quorate(t, "members", "--socket", defaultSocket); !strings.Contains(errs,
			"does not exist: is the daemon running?") {
			t.Errorf("with a socket that the user names: %s", errs)
		}
	})
	t.Run("a file with an error", func(t *testing.T) {
		begins(t, configure(t, t.TempDir(), "leese: 1s\n"), "OUTAGE: the daemon is not running and cannot start: ",
			"leese: unknown key; did you mean lease?",
			"correct the error, then systemctl start quorate")
	})
	t.Run("no capabilities", func(t *testing.T) {
		enterNetns(t)
		dir := t.TempDir()
		file := configure(t, dir, "")
		run := exec.Command("setpriv", "--bounding-set", "-net_admin,-sys_admin", os.Args[0], "run", "--config", file)
		run.Env = append(os.Environ(), exampleRoot+"="+dir)
		if out, err := run.CombinedOutput(); err == nil || strings.Contains(string(out), "lifetime") {
			t.Errorf("it ended with %v, and says\n%s", err, out)
		}
		begins(t, file, "OUTAGE: the daemon is not running; it exited with: ", "run it as root",
			"correct the error, then systemctl start quorate")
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
		begins(t, configure(t, t.TempDir(), ""),
			"OUTAGE: the daemon is not running, and another program holds 10.0.0.200/24 on eth0", "",
			"if that program is keepalived: systemctl stop keepalived, then systemctl start quorate")
	})
}
