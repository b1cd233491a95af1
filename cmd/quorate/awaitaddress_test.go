package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

const waitingMessage = "waiting for its address 10.0.0.1"

// forEachAddressKey runs test on a running member whose file has the key address, and on one without.
func forEachAddressKey(t *testing.T, more string, test func(*testing.T, *singleNode)) {
	t.Run("with the key", func(t *testing.T) { test(t, startSingleNode(t, more)) })
	t.Run("without the key", func(t *testing.T) {
		n := startSingleNode(t, more)
		n.edit("address: 10.0.0.1:7950\n", "")
		test(t, n)
	})
}

// changeAddress calls netlink.AddrAdd or netlink.AddrDel for eth0.
func (n *singleNode) changeAddress(change func(netlink.Link, *netlink.Addr) error, prefix string) {
	n.t.Helper()
	must.Do(n.t, change(must.Get(netlink.LinkByName("eth0"))(n.t), must.Get(netlink.ParseAddr(prefix))(n.t)))
}

func (n *singleNode) startWaiting() {
	n.t.Helper()
	must.Do(n.t, os.RemoveAll(filepath.Join(n.dir, "notify")))
	n.daemon = startProcess(n.t, n.dir, n.file)
	n.daemon.waitForNotify("READY=1")
	n.await(waitingMessage, "status")
}

func TestMemberWaitsForItsAddress(t *testing.T) {
	forEachAddressKey(t, "", func(t *testing.T, n *singleNode) {
		n.daemon.stop()
		n.changeAddress(netlink.AddrDel, "10.0.0.1/24")
		n.startWaiting()
		must.Do(t, n.daemon.cmd.Process.Signal(syscall.SIGTERM))
		if err := n.daemon.cmd.Wait(); err != nil {
			t.Errorf("the exit after SIGTERM during the wait = %v, want success", err)
		}
		if code, _, stderr := quorate(t, "release", "--config", n.file); code != exitOK {
			t.Errorf("release after that stop, as systemd runs it: exit %d, want 0; stderr: %s", code, stderr)
		}

		original := must.Get(os.ReadFile(n.file))(t)
		n.edit("address: 10.0.0.1:", "address: 10.0.0.9:")
		n.edit("[10.0.0.1:", "[10.0.0.9:")
		if code, _, stderr := quorate(t, "run", "--config", n.file); code != exitFailed {
			t.Errorf("run with an address that the cluster does not know: exit %d, want %d; stderr: %s",
				code, exitFailed, stderr)
		}
		must.Do(t, os.WriteFile(n.file, original, 0o600))

		n.startWaiting()
		n.changeAddress(netlink.AddrAdd, "10.0.0.1/24")
		n.await(`"open": true`, "status", "--json")
		n.daemon.stop()
	})
}

func TestWaitEndsWhenTheFileHasTheNewAddress(t *testing.T) {
	forEachAddressKey(t, "", func(t *testing.T, n *singleNode) {
		n.daemon.stop()
		n.changeAddress(netlink.AddrDel, "10.0.0.1/24")
		n.changeAddress(netlink.AddrAdd, "10.0.0.9/24")
		n.startWaiting()
		n.await("if the host's address has changed permanently", "status")
		edited := strings.ReplaceAll(string(must.Get(os.ReadFile(n.file))(t)), "10.0.0.1:", "10.0.0.9:")
		must.Do(t, os.WriteFile(n.file+".new", []byte(edited), 0o600))
		must.Do(t, os.Rename(n.file+".new", n.file))
		n.await(`"instance"`, "status", "--json")
		n.daemon.stop()
	})
}

func TestAbsentAddressIsNoRestartProblem(t *testing.T) {
	forEachAddressKey(t, "", func(t *testing.T, n *singleNode) {
		n.edit("peers:", "pears:")
		n.await("restart_problem", "status", "--json")
		n.changeAddress(netlink.AddrDel, "10.0.0.1/24")
		n.edit("pears:", "peers:")
		n.awaitNoRestartProblem()
	})
}

// A file whose peers omit the running node is wrong, although the host has none of their addresses either.
func TestDoctorBlamesPeersThatOmitTheNode(t *testing.T) {
	n := startSingleNode(t, "")
	n.edit("address: 10.0.0.1:7950\n", "")
	n.edit("[10.0.0.1:", "[10.0.0.9:")
	code, stdout, _ := quorate(t, "doctor", "--config", n.file)
	if code != exitFailed || strings.Contains(stdout, "address-gone") {
		t.Errorf("doctor: exit %d, want %d without the finding address-gone:\n%s", code, exitFailed, stdout)
	}
}

// The kernel deletes a killed daemon's VIP with the node address, but not the group's rules.
func TestWaitRemovesStaleRules(t *testing.T) {
	n := startSingleNode(t, "vips: {web: {addresses: [10.0.0.200/24], rules: [{from: 10.0.0.200/32, table: 100}]}}\n")
	hasRule := func() bool {
		rules := must.Get(netlink.RuleList(netlink.FAMILY_V4))(t)
		return slices.ContainsFunc(rules, func(r netlink.Rule) bool { return r.Table == 100 })
	}
	eventually.True(t, "the group's rule is installed", 0, hasRule)
	must.Do(t, n.daemon.cmd.Process.Kill())
	_ = n.daemon.cmd.Wait() // reports the signal
	n.changeAddress(netlink.AddrDel, "10.0.0.200/24")
	n.changeAddress(netlink.AddrDel, "10.0.0.1/24")
	n.startWaiting()
	if hasRule() {
		t.Error("the group's rule is still installed during the wait, want it removed")
	}
}

// TestCommandsDuringTheWait runs every command that can find a daemon beside one that waits. Its
// predecessor was killed, and has left a VIP that never expires.
func TestCommandsDuringTheWait(t *testing.T) {
	const vips = "vips: {web: {addresses: [{address: 10.0.1.200/24, permanent: true}], interface: eth0}}\n"
	forEachAddressKey(t, vips, func(t *testing.T, n *singleNode) {
		backup := filepath.Join(n.dir, "backup.json")
		n.await("saved", "snapshot", "save", backup)
		must.Do(t, n.daemon.cmd.Process.Kill())
		_ = n.daemon.cmd.Wait() // reports the signal
		n.changeAddress(netlink.AddrDel, "10.0.0.1/24")
		n.startWaiting()

		cases := commandsDuringTheWait(n.file, backup, n.dir)
		for _, tc := range cases {
			code, stdout, stderr := quorate(t, append(strings.Fields(tc.args), "--config", n.file)...)
			out := stdout + stderr
			if code != tc.code || !strings.Contains(out, tc.want) || strings.Contains(out, "not running") {
				t.Errorf("%s: exit %d, want %d and %q, without \"not running\":\n%s", tc.args, code, tc.code, tc.want, out)
			}
		}
		for _, c := range newRootCommand().Commands() {
			isTried := slices.ContainsFunc(cases, func(tc commandCase) bool {
				return strings.Fields(tc.args)[0] == c.Name()
			})
			// watch needs a terminal.
			if !isTried && c.Flag("config") != nil && c.Name() != "watch" {
				t.Errorf("the command %s has --config, but no case in commandsDuringTheWait", c.Name())
			}
		}
		if code, stdout, stderr := quorate(t, "check", n.file); code != exitFailed ||
			!strings.Contains(stdout+stderr, "[address-gone]") {
			t.Errorf("check: exit %d, want %d and the finding address-gone:\n%s%s", code, exitFailed, stdout, stderr)
		}
		eth0 := must.Get(netlink.LinkByName("eth0"))(t)
		if addrs := must.Get(netlink.AddrList(eth0, netlink.FAMILY_V4))(t); len(addrs) > 0 {
			t.Errorf("after release, eth0 has the addresses %v, want none", addrs)
		}
		eventually.True(t, "the waiting daemon maintains the fence", 0, func() bool { return host.IsFenceLocked("prod") })
		n.changeAddress(netlink.AddrAdd, "10.0.0.1/24")
		n.await(`"open": true`, "status", "--json")
		n.daemon.stop()
	})
}

// A commandCase is a command line with its exit code and a part of its output.
type commandCase struct {
	args string
	code int
	want string
}

func commandsDuringTheWait(file, backup, dir string) []commandCase {
	cases := []commandCase{
		{"release", exitOK, ""},
		{"release --json", exitOK, `"dead": false`},
		{"release --unguard", exitFailed, "cannot be used while the daemon is running"},
		{"guard --for 1ms", exitOK, ""},
		{"debug --output " + dir + "/debug.tar.gz", exitOK, waitingMessage},
		{"run", exitFailed, "another quorate process"},
		{"shadow --for 1ms", exitFailed, "this host"},
	}
	for _, args := range []string{
		"status", "status --wait 1ms", "doctor", "explain web", "explain timing", "events", "events -f", "members", "vrrp",
		"history", "keys", "keys rotate", "move web n1", "drain", "undrain", "rerun web", "try --move web --yes",
		"diff " + file, "apply " + file, "rollback 1", "snapshot save " + dir + "/new.json", "snapshot restore " + backup,
		"remove n1", "recover", "init --undo",
	} {
		cases = append(cases, commandCase{args, exitFailed, waitingMessage})
	}
	return cases
}
