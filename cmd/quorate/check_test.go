package main

import (
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestCheck(t *testing.T) {
	for name, tc := range map[string]string{
		"check": "lease: 200ms\nvips:\n  web: {addresses: [10.0.0.200/24], vrrp: {id: 51}}\n" +
			"  db: {addresses: [2001:db8::200/64], interface: eth0}\n",
		// One VIP is outside the host's networks, and the other is on a missing interface.
		"check-host": "vips: {web: {addresses: [192.0.2.1/24]}, " +
			"db: {addresses: [10.0.0.201/24], interface: eth9}}\n",
		"check-witness": "role: witness\nvips: {web: {addresses: [192.0.2.200/24]}}\n",
		"check-mixed": "vips:\n" +
			"  web: {addresses: [10.0.0.200/24], vmac: true, " +
			"vrrp: {id: 51, version: both, password: secret, outranked: hold}}\n" +
			"  db: {addresses: [10.0.0.201/24], vrrp: {id: 52, version: 2, unicast: [10.0.0.8, 10.0.0.9]}}\n",
		"check-reach": "http: 127.0.0.1:7951\nvips:\n  web:\n" +
			"    addresses: [10.0.0.200/24, " +
			"{address: 10.0.0.201/24, interface: eth0, scope: link, label: \"eth0:x\", noprefixroute: true}]\n" +
			"    routes: [{to: default, via: 10.0.0.254, source: 10.0.0.200, table: 100, metric: 5}, " +
			"{to: 192.0.2.0/24, via: 10.9.0.1, interface: wire, onlink: true}]\n" +
			"    rules: [{from: 10.0.0.200/32, table: 100, priority: 100}, " +
			"{to: 192.0.2.0/24, interface: lo, mark: 0x10, table: 254}]\n" +
			"    announce: {repeat: 1, refresh: 0}\n    reset_connections: false\n",
		"check-reach-host": "http: 192.0.2.1:7951\nvips:\n  web:\n" +
			"    addresses: [{address: 10.0.0.200/24, label: \"eth7:x\"}, {address: 10.0.0.201/24, interface: eth9}]\n" +
			"    routes: [{to: 192.0.2.0/24, via: 10.9.0.1}, {to: 198.51.100.0/24, interface: eth8}]\n" +
			"    rules: [{interface: eth6, table: 100}]\n",
		"check-errors": "lease: 1ms\nleas: 2s\nvips: {web: {addresses: [10.0.0.200], placement: spread}}\n",
	} {
		t.Run(name, func(t *testing.T) {
			enterNetns(t)
			dir := t.TempDir()
			file := configure(t, dir, tc)
			golden(t, name, dir, "check", file)
			golden(t, name+"-json", dir, "check", "--json", file)
		})
	}
}

// TestCheckExample checks that the output of --example passes `quorate check` on a matching host
// that has a key.
func TestCheckExample(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	code, text, stderr := quorate(t, "check", "--example")
	if code != exitOK || stderr != "" {
		t.Fatalf("check --example: exit %d, stderr %q; want exit 0 and empty stderr", code, stderr)
	}
	key := filepath.Join(dir, "key")
	file := filepath.Join(dir, "quorate.yaml")
	if code, _, stderr := quorate(t, "keygen", "--out", key); code != exitOK {
		t.Fatalf("keygen: exit %d, want 0; stderr: %s", code, stderr)
	}
	text = strings.Replace(text, "key_file: /etc/quorate/cluster.key", "key_file: "+key, 1)
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	code, stdout, stderr := quorate(t, "check", file)
	if code != exitOK || strings.Contains(stdout, "warning") || stderr != "" {
		t.Errorf("check of the example: exit %d, want exit 0, no warning and empty stderr; output:\n%s%s",
			code, stdout, stderr)
	}
	if code, text, _ := quorate(t, "check", "--json-schema"); code != exitOK || !json.Valid([]byte(text)) {
		t.Errorf("check --json-schema: exit %d, want exit 0 and valid JSON; output:\n%s", code, text)
	}
	for _, args := range [][]string{{"check", "--example", "--json-schema"}, {"check", "--example", file}} {
		if code, stdout, _ := quorate(t, args...); code != exitUsage || stdout != "" {
			t.Errorf("quorate %q: exit %d, stdout %q; want exit 2 and empty stdout", args, code, stdout)
		}
	}
}

// TestCheckColour checks that colors appear only when they are enabled, and that they do not change
// the text.
func TestCheckColour(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := configure(t, dir, "lease: 1ms\n")
	_, _, plain := quorate(t, "check", file)
	_, _, coloured := quorate(t, "check", "--color=always", file)
	if strings.Contains(plain, "\x1b") || !strings.Contains(coloured, "\x1b[31m       ^^^\x1b[0m") {
		t.Errorf("check printed %q by default and %q with --color=always, want a red marker only in the latter",
			plain, coloured)
	}
	if got := regexp.MustCompile("\x1b\\[[0-9]*m").ReplaceAllString(coloured, ""); got != plain {
		t.Errorf("check --color=always without its escape sequences = %q, want the plain output %q", got, plain)
	}
}

// TestCheckVRRP checks that the plan does not promise a single owner with election: vrrp.
func TestCheckVRRP(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "quorate.yaml")
	text := "election: vrrp\nnode: n1\nsocket: " + dir +
		"/s\nvips:\n  web: {addresses: [10.0.0.200/24], vrrp: {id: 51, priority: {n1: 150, n2: 100}}}\n" +
		"  db: {addresses: [10.0.0.201/24], preempt: 30s, vrrp: {id: 52}}\n" +
		"  mail: {addresses: [10.0.0.202/24], preempt: false, vrrp: {id: 53, version: 2}}\n"
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	golden(t, "check-vrrp", dir, "check", file)
	golden(t, "check-vrrp-json", dir, "check", "--json", file)
}

// TestCheckKey checks that a key which the daemon would reject is reported as an error.
func TestCheckKey(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := configure(t, dir, "")
	key := filepath.Join(dir, "key")
	must.Do(t, os.Chmod(key, 0o644))
	golden(t, "check-key-open", dir, "check", file)
	must.Do(t, os.Remove(key))
	golden(t, "check-key-none", dir, "check", file)
}

// TestCheckOnNonNode checks that on a host that is not a node, only the file is validated.
// Addresses, interfaces and keys that the host lacks are not errors.
func TestCheckOnNonNode(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "quorate.yaml")
	text := "cluster: prod\nnode: n1\npeers: [192.0.2.1:7950, 192.0.2.2:7950, 192.0.2.3:7950]\nkey_file: " + dir +
		"/key\ndata_dir: " + dir + "/data\n" +
		"vips: {web: {addresses: [192.0.2.200/24], interface: eth9}}\n"
	must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	golden(t, "check-elsewhere", dir, "check", file)
	golden(t, "check-elsewhere-json", dir, "check", "--json", file)
}

// TestCheckWithKeepalivedRunning checks that a VIP that is already on the host is an error, unless
// a local keepalived holds it.
func TestCheckWithKeepalivedRunning(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := configure(t, dir, "")
	eth0, err := netlink.LinkByName("eth0")
	if err == nil {
		err = netlink.AddrAdd(eth0, &netlink.Addr{
			IPNet: &net.IPNet{IP: net.IPv4(10, 0, 0, 200), Mask: net.CIDRMask(24, 32)},
		})
	}
	must.Do(t, err)
	expect := func(wantCode int, wantCheck, wantDoctor string) {
		t.Helper()
		code, stdout, stderr := quorate(t, "check", file)
		if code != wantCode || !strings.Contains(stdout+stderr, wantCheck) {
			t.Errorf("check: exit %d, want exit %d and %q; output:\n%s%s", code, wantCode, wantCheck, stdout, stderr)
		}
		// The exit status of doctor also depends on this machine's disk, so it is not checked.
		if _, stdout, _ := quorate(t, "doctor", "--config", file); !strings.Contains(stdout, wantDoctor) {
			t.Errorf("doctor output does not contain %q:\n%s", wantDoctor, stdout)
		}
	}
	expect(exitFailed, "is statically configured on this host", "BROKEN  by-hand")

	startFakeKeepalived(t, "vrrp_instance web {\n interface eth0\n virtual_router_id 51\n"+
		" virtual_ipaddress {\n 10.0.0.200/24\n }\n}\n")
	expect(exitOK, "keepalived holds 10.0.0.200/24 on eth0, so", "NOTE  keepalived  n1: keepalived manages 10.0.0.200")
	// A host that holds VIPs may be the master, which is switched last.
	if _, stdout, stderr := quorate(t, "check", file); !strings.Contains(stdout+stderr, "leave keepalived running") {
		t.Errorf("check printed:\n%s%s\nwant the advice to leave keepalived running", stdout, stderr)
	}
	unlock := must.Get(host.LockFence("prod"))(t) // as a running daemon does
	expect(exitOK, "although quorate is running on this host", "disable --now keepalived")
	unlock()
}

// startFakeKeepalived runs a process that is named keepalived and has the given configuration, until the
// test ends.
func startFakeKeepalived(t *testing.T, text string) {
	t.Helper()
	program := filepath.Join(t.TempDir(), "keepalived")
	must.Do(t, os.WriteFile(program, []byte("#!/bin/sh\necho up\nread end\n"), 0o700))
	must.Do(t, os.WriteFile(program+".conf", []byte(text), 0o600))
	cmd := exec.Command(program, "-f", program+".conf")
	in := must.Get(cmd.StdinPipe())(t)
	out := must.Get(cmd.StdoutPipe())(t)
	must.Do(t, cmd.Start())
	t.Cleanup(func() {
		in.Close()
		if cmd.Wait() == nil {
			t.Error("the fake keepalived exited with 0 after its stdin was closed, want a failure from read(1)")
		}
	})
	must.Get(out.Read(make([]byte, 3)))(t)
}

// addMacvlan creates a macvlan on eth0.
func addMacvlan(t *testing.T, name, mac string, addresses ...string) {
	t.Helper()
	link := &netlink.Macvlan{LinkAttrs: netlink.LinkAttrs{
		Name:         name,
		ParentIndex:  must.Get(netlink.LinkByName("eth0"))(t).Attrs().Index,
		HardwareAddr: must.Get(net.ParseMAC(mac))(t),
	}}
	must.Do(t, netlink.LinkAdd(link))
	must.Do(t, netlink.LinkSetUp(link))
	for _, a := range addresses {
		must.Do(t, netlink.AddrAdd(link, must.Get(netlink.ParseAddr(a))(t)))
	}
}

// TestCheckWithVMACNameTaken checks that the user's macvlan counts as the host's own although use_vmac
// names it, and that the interface which keepalived creates instead does not.
func TestCheckWithVMACNameTaken(t *testing.T) {
	enterNetns(t)
	addMacvlan(t, "mv0", "02:00:00:00:00:01", "10.8.0.1/24")
	addMacvlan(t, "vrrp.51", "00:00:5e:00:01:33", "10.0.0.200/24")
	startFakeKeepalived(t, "vrrp_instance web {\n interface eth0\n virtual_router_id 51\n use_vmac mv0\n"+
		" virtual_ipaddress { 10.0.0.200/24 }\n}\n")
	file := configure(t, t.TempDir(), "vips: {web: {addresses: [10.0.0.200/24], routes: "+
		"[{to: default, via: 10.0.0.9}, {to: 192.0.2.0/24, via: 10.8.0.9, interface: mv0}]}}\n")
	if code, stdout, stderr := quorate(t, "check", file); code != exitOK {
		t.Errorf("check: exit %d, want exit %d; output:\n%s%s", code, exitOK, stdout, stderr)
	}
}

// TestCheckBesideVMACInterface checks that keepalived's virtual MAC interface does not count as one of the
// host's, if quorate takes over its instance.
func TestCheckBesideVMACInterface(t *testing.T) {
	const (
		web     = "addresses: [10.0.0.200/24], "
		missing = "interface vrrp.51 counts as missing"
	)
	for name, tc := range map[string]struct {
		group    string
		wantCode int
		want     string
	}{
		"gateway":               {web + "routes: [{to: default, via: 10.0.0.9}]", exitOK, "keepalived holds 10.0.0.200/24"},
		"route to the subnet":   {web + "routes: [{to: 10.0.0.0/24, interface: eth0}]", exitOK, ""},
		"link-local VIP":        {"addresses: [fe80::1/64], interface: eth0", exitOK, "keepalived holds fe80::1/64"},
		"gateway on no subnet":  {web + "routes: [{to: default, via: 10.9.0.9, interface: eth0}]", exitFailed, "outside"},
		"named by a route":      {web + "routes: [{to: default, via: 10.0.0.9, interface: vrrp.51}]", exitFailed, missing},
		"named by a rule":       {web + "rules: [{interface: vrrp.51, table: 5}]", exitFailed, missing},
		"named by the group":    {web + "interface: vrrp.51", exitFailed, missing},
		"tracked":               {web + "track_interfaces: [vrrp.51]", exitFailed, missing},
		"instance that remains": {"addresses: [10.0.0.201/24], interface: eth0, track_interfaces: [vrrp.51]", exitOK, ""},
	} {
		t.Run(name, func(t *testing.T) {
			enterNetns(t)
			addMacvlan(t, "vrrp.51", "00:00:5e:00:01:33", "10.0.0.200/24", "fe80::1/64")
			startFakeKeepalived(t, "vrrp_instance web {\n interface eth0\n virtual_router_id 51\n use_vmac\n"+
				" virtual_ipaddress { 10.0.0.200/24 }\n virtual_ipaddress_excluded { fe80::1/64 }\n}\n")
			code, stdout, stderr := quorate(t, "check", configure(t, t.TempDir(), "vips: {web: {"+tc.group+"}}\n"))
			if code != tc.wantCode || !strings.Contains(stdout+stderr, tc.want) {
				t.Errorf("check: exit %d, want exit %d and %q; output:\n%s%s", code, tc.wantCode, tc.want, stdout, stderr)
			}
		})
	}
}

// TestCheckWitness checks that measuring the latency to a witness changes nothing on the witness,
// and that an unreachable witness is not an error.
func TestCheckWitness(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	w, stop := runWitness(t, filepath.Join(dir, "witness"), netip.MustParseAddrPort("10.0.0.1:7960"))
	file := configure(t, dir, "witness: "+w.Token().String()+"\n")
	check := func(want string) {
		t.Helper()
		var code int
		var stdout, stderr string
		eventually.RetryStalled(t, time.Second, func() bool { // the timeout of the measurement
			code, stdout, stderr = quorate(t, "check", file)
			return regexp.MustCompile(want).MatchString(stdout)
		})
		if code != exitOK || stderr != "" || !regexp.MustCompile(want).MatchString(stdout) {
			t.Errorf("check: exit %d, want exit 0, empty stderr and stdout matching %s; output:\n%s%s",
				code, want, stdout, stderr)
		}
	}
	check(`(?m)^witness 10.0.0.1:7960: one-way latency \S+ ms; minimum lease \S+ ms$`)
	if served := w.Clusters(); len(served) != 0 {
		t.Errorf("after check, the witness serves the clusters %v, want none", served)
	}
	stop()
	check(`(?s)^note: could not measure the latency to the witness: connect to the witness at 10.0.0.1:7960: ` +
		`.*refused.*this lease allows a one-way latency of up to 41.6 ms\n`)
}

func TestCheckNoFile(t *testing.T) {
	dir := t.TempDir()
	golden(t, "check-no-file", dir, "check", dir+"/quorate.yaml")
}

func TestKeygen(t *testing.T) {
	code, stdout, _ := quorate(t, "keygen")
	if _, err := peerlink.ParseKeys([]byte(stdout)); code != exitOK || err != nil {
		t.Errorf("keygen: exit %d, ParseKeys(output) = %v; want exit 0 and a valid key", code, err)
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "key")
	if code, stdout, stderr := quorate(t, "keygen", "--out", path); code != exitOK || stdout+stderr != "" {
		t.Errorf("keygen --out: exit %d, stdout %q, stderr %q; want exit 0 and no output", code, stdout, stderr)
	}
	if mode := must.Get(os.Stat(path))(t).Mode(); mode.Perm() != 0o600 {
		t.Errorf("mode of the key file = %v, want 0600", mode)
	}
	before, err := peerlink.LoadKeys(path)
	must.Do(t, err)
	// Overwriting the key would disconnect the nodes that use it.
	if code, _, stderr := quorate(t, "keygen", "--out", path); code != exitFailed ||
		!strings.Contains(stderr, "refusing to overwrite it") {
		t.Errorf("keygen --out with an existing key: exit %d, stderr %q; want exit 1 and a refusal to overwrite it",
			code, stderr)
	}
	if code, _, stderr := quorate(t, "keygen", "--out", path, "--if-missing"); code != exitOK || stderr != "" {
		t.Errorf("keygen --if-missing with an existing key: exit %d, stderr %q; want exit 0 and empty stderr",
			code, stderr)
	}
	if code, _, _ := quorate(t, "keygen", "--if-missing"); code != exitUsage {
		t.Errorf("keygen --if-missing without --out: exit %d, want %d", code, exitUsage)
	}
	if after, err := peerlink.LoadKeys(path); err != nil || !slices.Equal(after, before) {
		t.Errorf("the existing key is different or unreadable after keygen (error %v), want it unchanged", err)
	}
}
