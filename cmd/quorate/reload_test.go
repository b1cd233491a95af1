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

// A daemonProcess is a real `quorate run` process.
type daemonProcess struct {
	t              *testing.T
	cmd            *exec.Cmd
	notify         *net.UnixConn // receives its systemd notifications
	syncbuf.Buffer               // its log
}

// waitForLog waits until the log contains text.
func (d *daemonProcess) waitForLog(text string) {
	d.t.Helper()
	eventually.True(d.t, "the daemon logs "+text, 0, func() bool {
		return strings.Contains(d.String(), text)
	})
}

// stop shuts the daemon down gracefully.
func (d *daemonProcess) stop() {
	d.t.Helper()
	if err := errors.Join(d.cmd.Process.Signal(syscall.SIGTERM), d.cmd.Wait()); err != nil {
		d.t.Errorf("stopping the daemon with SIGTERM: %v, want exit 0", err)
	}
	d.waitForNotify("STOPPING=1\nWATCHDOG_USEC=") // nothing feeds the watchdog while the last hooks run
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
		_ = d.cmd.Process.Kill() // it has already exited, unless the test failed
		_ = d.cmd.Wait()
		_ = notify.Close()
		if t.Failed() {
			t.Logf("the daemon's log:\n%s", d.String())
		}
	})
	return d
}

// waitForNotify waits for a systemd notification that contains text, and returns all of it.
func (d *daemonProcess) waitForNotify(text string) string {
	d.t.Helper()
	if err := d.notify.SetReadDeadline(time.Now().Add(eventually.Slack)); err != nil {
		d.t.Fatal(err)
	}
	b := make([]byte, 4096)
	for {
		n, err := d.notify.Read(b)
		if err != nil {
			d.t.Fatalf("waiting for the systemd notification %q: %v", text, err)
		}
		if got := string(b[:n]); strings.Contains(got, text) {
			return got
		}
	}
}

// reload sends SIGHUP and waits until the daemon has reloaded its configuration file.
func (d *daemonProcess) reload() {
	d.t.Helper()
	if err := d.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		d.t.Fatal(err)
	}
	msg := d.waitForNotify("RELOADING=1")
	var micros int64
	if _, value, found := strings.Cut(msg, "MONOTONIC_USEC="); !found {
		d.t.Errorf("reload notification = %q, want it to contain MONOTONIC_USEC", msg)
	} else if _, err := fmt.Sscanf(value, "%d", &micros); err != nil || micros <= 0 {
		d.t.Errorf("reload notification = %q (parse error %v), want a positive MONOTONIC_USEC", msg, err)
	}
	d.waitForNotify("READY=1")
}

// httpStatusLine returns the first line of the response to a GET request, or the text of the error.
func httpStatusLine(t *testing.T, address, path string) string {
	t.Helper()
	// An http.Client would dial from a goroutine in a different network namespace.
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
		t.Fatalf("the output of status --json has no vips field:\n%s%s", status, stderr)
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
	d.waitForNotify("READY=1")
	if got := httpStatusLine(t, "127.0.0.1:7951", "/healthz"); !strings.Contains(got, "refused") {
		t.Errorf("GET /healthz before http is configured = %q, want connection refused", got)
	}

	write("log: {level: debug, format: json}\nfifo: "+dir+"/pipe\nhttp: 127.0.0.1:7951\n", "")
	d.reload()
	eventually.True(t, "the reload creates the FIFO", 0, func() bool {
		info, err := os.Stat(dir + "/pipe")
		return err == nil && info.Mode()&os.ModeNamedPipe != 0
	})
	eventually.True(t, "GET /metrics returns 200 after the reload", 0, func() bool {
		return strings.Contains(httpStatusLine(t, "127.0.0.1:7951", "/metrics"), "200")
	})
	d.waitForLog(`"msg":"applied configuration change","key":"http","was":"none","is":"127.0.0.1:7951"`)

	// Changing the port closes the previous listener.
	write("http: 127.0.0.1:7952\n", "")
	d.reload()
	eventually.True(t, "GET /metrics returns 200 on the new port", 0, func() bool {
		return strings.Contains(httpStatusLine(t, "127.0.0.1:7952", "/metrics"), "200")
	})
	eventually.True(t, "the previous HTTP port refuses connections", 0, func() bool {
		return strings.Contains(httpStatusLine(t, "127.0.0.1:7951", "/metrics"), "refused")
	})

	// An invalid file changes nothing, and the status reports it until it is fixed.
	write("http: 127.0.0.1:7953\nlog: {level: loud}\n", "")
	d.reload()
	var got string
	eventually.RetryStalled(t, time.Second, func() bool {
		got = httpStatusLine(t, "127.0.0.1:7952", "/metrics")
		return strings.Contains(got, "200")
	})
	if !strings.Contains(got, "200") {
		t.Errorf("GET /metrics on the previous port after a failed reload = %q, want 200", got)
	}
	if s := status(); !strings.Contains(s, "the last reload of the configuration file failed") ||
		!strings.Contains(s, "log.level: must be debug, info, warn or error") {
		t.Errorf("status after a failed reload does not report the failure and the invalid log.level:\n%s", s)
	}
	d.waitForLog("reload failed: the configuration file is invalid")

	// The status names the settings that require a restart.
	write("http: 127.0.0.1:7952\nnode: n9\n", "")
	if err := os.WriteFile(file, []byte("election: vrrp\nnode: n9\nsocket: "+dir+"/s\nhttp: 127.0.0.1:7952\n"+
		"vips: {web: {addresses: [10.0.0.201/24], vrrp: {id: 51}}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.reload()
	const wantNode = "the configuration file has node: n9, but the active value is n1: restart the daemon"
	if s := status(); !strings.Contains(s, wantNode) ||
		!strings.Contains(s, "differ from the active ones: restart the daemon") ||
		strings.Contains(s, "the last reload") {
		t.Errorf("status after changing node and vips:\n%s\nwant a request to restart for each, and no failed reload",
			s)
	}

	write("http: 127.0.0.1:7952\n", "")
	d.reload()
	if s := status(); strings.Contains(s, "configuration file") {
		t.Errorf("status mentions the configuration file, although it matches the active configuration:\n%s", s)
	}
	d.stop()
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
	d.waitForNotify("READY=1")
	eventually.True(t, "n1 owns the group in its single-node cluster", 0, func() bool {
		return strings.Contains(status(), `"owner": "n1"`)
	})

	write(three, "lease: 400ms\n", "10.0.0.201/24")
	d.reload()
	d.waitForLog(`msg="applied configuration change" key=peers`)
	differs := "then `quorate apply " + file + "`"
	d.waitForLog(differs)
	const wantLease = "the configuration file has lease: 400ms, but the active value is 250ms: " +
		"restart the daemon; do this one node at a time"
	if s := status(); !strings.Contains(s, wantLease) || !strings.Contains(s, differs) ||
		strings.Contains(s, "file has renew") {
		t.Errorf("status after changing lease and vips:\n%s\nwant %q and %q, and nothing about renew",
			s, wantLease, differs)
	}
	if code, out, stderr := quorate(t, "apply", file, "--socket", dir+"/s"); code != 0 {
		t.Errorf("apply: exit %d, want 0; output:\n%s%s", code, out, stderr)
	}
	if s := status(); strings.Contains(s, differs) {
		t.Errorf("status still advises quorate apply after the file was applied:\n%s", s)
	}
	write(three, "", "10.0.0.201/24")
	d.reload()
	if s := status(); strings.Contains(s, "configuration file") ||
		strings.Contains(s, "differ from the cluster configuration") {
		t.Errorf("status reports a difference, although the file matches the active configuration:\n%s", s)
	}
	b = bytes.Replace(b, []byte("web:"), []byte("db:"), 1)
	write(three, "", "10.0.0.205/24")
	d.reload()
	d.waitForLog("add web to the file, because `quorate apply` would remove that from the cluster")
	d.stop()
}
