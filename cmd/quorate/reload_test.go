package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/syncbuf"
)

// A daemonProcess is a real quorate run.
type daemonProcess struct {
	t              *testing.T
	cmd            *exec.Cmd
	notify         *net.UnixConn // what it tells systemd
	syncbuf.Buffer               // its log
}

// said waits for a text in the log.
func (d *daemonProcess) said(text string) {
	d.t.Helper()
	eventually.True(d.t, "in the log: "+text, 0, func() bool {
		return strings.Contains(d.String(), text)
	})
}

// end has it end in good order.
func (d *daemonProcess) end() {
	d.t.Helper()
	if err := errors.Join(d.cmd.Process.Signal(syscall.SIGTERM), d.cmd.Wait()); err != nil {
		d.t.Errorf("end: %v", err)
	}
	d.told("STOPPING=1\nWATCHDOG_USEC=") // nothing feeds the watchdog while the last hooks run
}

// startProcess runs the daemon in the network namespace of the test's thread.
func startProcess(t *testing.T, dir, file string) *daemonProcess {
	t.Helper()
	path := filepath.Join(dir, "notify")
	notify := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"}))(t)
	self := must.Get(os.Executable())(t)
	d := &daemonProcess{t: t, notify: notify, cmd: exec.Command(self, "run", "--config", file)}
	d.cmd.Env = append(os.Environ(), exampleRoot+"="+dir, "NOTIFY_SOCKET="+path)
	d.cmd.Stdout, d.cmd.Stderr = d, d
	must.Do(t, d.cmd.Start())
	t.Cleanup(func() {
		_ = d.cmd.Process.Kill() // it has ended, unless the test failed
		_ = d.cmd.Wait()
		_ = notify.Close()
		if t.Failed() {
			t.Logf("the daemon's log:\n%s", d.String())
		}
	})
	return d
}

// told waits for what it tells systemd, leaving out the watchdog, and returns the whole
// message that has it.
func (d *daemonProcess) told(text string) string {
	d.t.Helper()
	if err := d.notify.SetReadDeadline(time.Now().Add(eventually.Slack)); err != nil {
		d.t.Fatal(err)
	}
	b := make([]byte, 4096)
	for {
		n, err := d.notify.Read(b)
		if err != nil {
			d.t.Fatalf("it never said %s: %v", text, err)
		}
		if got := string(b[:n]); strings.Contains(got, text) {
			return got
		}
	}
}

// hangUp has it read the file again, and waits until it has.
func (d *daemonProcess) hangUp() {
	d.t.Helper()
	if err := d.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		d.t.Fatal(err)
	}
	var micros int64
	if msg := d.told("RELOADING=1"); !strings.Contains(msg, "MONOTONIC_USEC=") {
		d.t.Errorf("it said %q", msg)
	} else if _, err := fmt.Sscanf(msg[strings.Index(msg, "MONOTONIC_USEC="):], "MONOTONIC_USEC=%d",
		&micros); err != nil || micros <= 0 {
		d.t.Errorf("it said %q: %v", msg, err)
	}
	d.told("READY=1")
}

// asked returns the first line of the response to a GET request, or the text of the error.
func asked(t *testing.T, address, path string) string {
	t.Helper()
	// By hand: the goroutines of a client would be in another network namespace.
	c, err := net.Dial("tcp", address)
	if err != nil {
		return err.Error()
	}
	defer c.Close()
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.0\r\n\r\n", path); err != nil {
		return err.Error()
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil { // the daemon may be closing this listener
		return err.Error()
	}
	return strings.TrimSpace(line)
}

// daemonStatus returns the output of `quorate status --json`. It repeats a query that timed out
// because the daemon stalled.
func daemonStatus(t *testing.T, socket string) (status string) {
	t.Helper()
	var stderr string
	eventually.RetryStalled(t, time.Second, func() bool {
		_, status, stderr = quorate(t, "status", "--json", "--socket", socket)
		return strings.Contains(status, `"vips"`)
	})
	if !strings.Contains(status, `"vips"`) {
		t.Fatalf("status: %s%s", status, stderr)
	}
	return status
}

// TestReload sends SIGHUP to a real daemon and checks that it reloads its configuration file.
func TestReload(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "quorate.yaml")
	write := func(more, group string) {
		t.Helper()
		text := "election: vrrp\nnode: n1\nsocket: " + dir + "/s\n" + more + "vips: {web: {addresses: [10.0.0.200/24]" +
			group + ", vrrp: {id: 51}}}\n"
		must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	}
	status := func() string { return daemonStatus(t, dir+"/s") }
	write("", "")
	d := startProcess(t, dir, file)
	d.told("READY=1")
	if got := asked(t, "127.0.0.1:7951", "/healthz"); !strings.Contains(got, "refused") {
		t.Errorf("http before it is written: %s", got)
	}

	write("log: {level: debug, format: json}\nfifo: "+dir+"/pipe\nhttp: 127.0.0.1:7951\n", "")
	d.hangUp()
	eventually.True(t, "the pipe", 0, func() bool {
		info, err := os.Stat(dir + "/pipe")
		return err == nil && info.Mode()&os.ModeNamedPipe != 0
	})
	eventually.True(t, "an answer by http", 0, func() bool {
		return strings.Contains(asked(t, "127.0.0.1:7951", "/metrics"), "200")
	})
	d.said(`"msg":"applied configuration change","key":"http","was":"none","is":"127.0.0.1:7951"`)

	// Another port: the one before is given back.
	write("http: 127.0.0.1:7952\n", "")
	d.hangUp()
	eventually.True(t, "an answer at the other port", 0, func() bool {
		return strings.Contains(asked(t, "127.0.0.1:7952", "/metrics"), "200")
	})
	eventually.True(t, "none at the one before", 0, func() bool {
		return strings.Contains(asked(t, "127.0.0.1:7951", "/metrics"), "refused")
	})

	// A bad file changes nothing, and the status says so until it is right again.
	write("http: 127.0.0.1:7953\nlog: {level: loud}\n", "")
	d.hangUp()
	var got string
	eventually.RetryStalled(t, time.Second, func() bool {
		got = asked(t, "127.0.0.1:7952", "/metrics")
		return strings.Contains(got, "200")
	})
	if !strings.Contains(got, "200") {
		t.Errorf("after a bad file: %s", got)
	}
	if s := status(); !strings.Contains(s, "the last reload of the configuration file failed") ||
		!strings.Contains(s, "log.level: must be debug, info, warn or error") {
		t.Errorf("status: %s", s)
	}
	d.said("reload failed: the configuration file is invalid")

	// What cannot change is named.
	write("http: 127.0.0.1:7952\nnode: n9\n", "")
	if err := os.WriteFile(file, []byte("election: vrrp\nnode: n9\nsocket: "+dir+"/s\nhttp: 127.0.0.1:7952\n"+
		"vips: {web: {addresses: [10.0.0.201/24], vrrp: {id: 51}}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.hangUp()
	if s := status(); !strings.Contains(s,
		"the configuration file has node: n9, but the active value is n1: restart the daemon") ||
		!strings.Contains(s, "differ from the active ones: restart the daemon") ||
		strings.Contains(s, "the last reload") {
		t.Errorf("status: %s", s)
	}

	write("http: 127.0.0.1:7952\n", "")
	d.hangUp()
	if s := status(); strings.Contains(s, "configuration file") {
		t.Errorf("status with a file as it is in force: %s", s)
	}
	d.end()
}

// TestReloadCluster checks a reload on a cluster node: new peers take effect immediately, the
// groups are compared with the cluster configuration, and a new lease requires a restart.
func TestReloadCluster(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	file := configure(t, dir, "")
	b := must.Get(os.ReadFile(file))(t)
	const three = "peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\n"
	write := func(peers, more, address string) {
		t.Helper()
		text := strings.NewReplacer(three, peers, "10.0.0.200/24", address).Replace(string(b)) + more
		must.Do(t, os.WriteFile(file, []byte(text), 0o600))
	}
	status := func() string { return daemonStatus(t, dir+"/s") }
	const one = "peers: [10.0.0.1:7950]\n"
	write(one, "", "10.0.0.200/24")
	d := startProcess(t, dir, file)
	d.told("READY=1")
	eventually.True(t, "a cluster of one", 0, func() bool { return strings.Contains(status(), `"owner": "n1"`) })

	write(three, "lease: 400ms\n", "10.0.0.201/24")
	d.hangUp()
	d.said(`msg="applied configuration change" key=peers`)
	differs := "then `quorate apply " + file + "`"
	d.said(differs)
	if s := status(); !strings.Contains(s,
		"the configuration file has lease: 400ms, but the active value is 250ms: restart the daemon; do this one node at a time") ||
		!strings.Contains(s, differs) || strings.Contains(s, "file has renew") {
		t.Errorf("status: %s", s)
	}
	if code, out, stderr := quorate(t, "apply", file, "--socket", dir+"/s"); code != 0 {
		t.Errorf("apply: %s%s", out, stderr)
	}
	if s := status(); strings.Contains(s, differs) {
		t.Errorf("status after the file was applied: %s", s)
	}
	write(three, "", "10.0.0.201/24")
	d.hangUp()
	if s := status(); strings.Contains(s, "configuration file") ||
		strings.Contains(s, "differ from the cluster configuration") {
		t.Errorf("status with a file as it is in force: %s", s)
	}
	b = bytes.Replace(b, []byte("web:"), []byte("db:"), 1)
	write(three, "", "10.0.0.205/24")
	d.hangUp()
	d.said("add web to the file, because `quorate apply` would remove that from the cluster")
	d.end()
}
