package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// The directories of Debian's FRR package. A pathspace is a subdirectory of the configuration and
// run directories, and separates several FRR instances on one machine.
const (
	frrConfigDir = "/etc/frr"
	frrRunDir    = "/var/run/frr"
	frrDaemonDir = "/usr/lib/frr"
)

// vtyshTimeout is generous because vtysh can take more than 10 s on a busy machine.
const vtyshTimeout = eventually.Slack

// An FRR is an instance of the system's FRR on one host. It runs either zebra and vrrpd, or zebra,
// staticd and bgpd.
type FRR struct {
	Host      *Host
	Processes []*Process

	pathspace string
	daemons   []string // in start order
}

// NewFRR creates the directories for a VRRP instance of FRR on the host. Closing the lab removes
// them. The error wraps fs.ErrNotExist if FRR is not installed.
func (h *Host) NewFRR() (*FRR, error) {
	if _, err := os.Stat(filepath.Join(frrDaemonDir, "vrrpd")); err != nil {
		return nil, fmt.Errorf("FRR is not installed (apt-get install frr): %w", err)
	}
	owner, err := user.Lookup("frr")
	if err != nil {
		return nil, err
	}
	uid, err := strconv.Atoi(owner.Uid)
	if err != nil {
		return nil, err
	}
	f := &FRR{Host: h, pathspace: h.Namespace(), daemons: []string{"zebra", "vrrpd"}}
	for _, parent := range []string{frrConfigDir, frrRunDir} {
		dir := filepath.Join(parent, f.pathspace)
		if err := errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, uid, -1)); err != nil {
			return nil, err
		}
		h.lab.addFinalizer(func() error { return os.RemoveAll(dir) })
	}
	return f, errors.Join(f.writeConfig("vtysh", ""), f.writeConfig("zebra", ""), f.writeConfig("vrrpd", ""),
		h.Do(restrictARP))
}

// writeConfig writes the configuration file that a daemon reads at startup.
func (f *FRR) writeConfig(daemon, text string) error {
	return os.WriteFile(filepath.Join(frrConfigDir, f.pathspace, daemon+".conf"), []byte(text), 0o644)
}

// NewBGP creates an FRR instance that runs BGP and static routes. config is the configuration of
// bgpd. Use Vtysh to load a configuration for all daemons later.
func (h *Host) NewBGP(config string) (*FRR, error) {
	if _, err := os.Stat(filepath.Join(frrDaemonDir, "bgpd")); err != nil {
		return nil, fmt.Errorf("FRR's bgpd is not installed (apt-get install frr): %w", err)
	}
	f, err := h.NewFRR()
	if err != nil {
		return nil, err
	}
	f.daemons = []string{"zebra", "staticd", "bgpd"}
	// As recommended in docs/bgp.md.
	return f, errors.Join(f.writeConfig("bgpd", config), f.writeConfig("staticd", ""),
		f.writeConfig("zebra", "zebra work-queue 0\n"))
}

// restrictARP makes each interface reply to ARP only for its own addresses. This is needed because
// FRR in the Backup state leaves the VIPs on an interface without carrier.
func restrictARP() error {
	for key, value := range map[string]string{"arp_ignore": "1", "arp_announce": "2"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/"+key, []byte(value), 0); err != nil {
			return fmt.Errorf("set %s: %w", key, err)
		}
	}
	return nil
}

// Start starts the daemons and waits until they accept vtysh connections. vrrpd starts without any
// virtual router.
func (f *FRR) Start() error {
	f.Processes = nil
	for _, name := range f.daemons {
		p, err := f.StartDaemon(name)
		if err != nil {
			return err
		}
		f.Processes = append(f.Processes, p)
	}
	return nil
}

// StartDaemon starts the named daemon and waits until it accepts vtysh connections.
func (f *FRR) StartDaemon(name string) (*Process, error) {
	// A killed daemon leaves a stale PID file.
	pidFile := filepath.Join(frrRunDir, f.pathspace, name+".pid")
	if err := os.Remove(pidFile); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// FRR daemons change their user ID, which clears the parent-death signal. Run each in a PID
	// namespace, so that it dies with the namespace's init process, which keeps the signal.
	p, err := f.Host.Start(Command{
		Name: name,
		Nice: PackagedNice,
		Args: []string{
			"unshare", "--pid", "--fork", "--kill-child", "sh", "-c", `"$@"; exit`, "sh",
			filepath.Join(frrDaemonDir, name), "-N", f.pathspace, "--log", "stdout",
			"-f", filepath.Join(frrConfigDir, f.pathspace, name+".conf"),
		},
	})
	if err != nil {
		return nil, err
	}
	for deadline := Now().Add(vtyshTimeout); ; {
		_, err := f.Show(name, "version")
		if err == nil {
			return p, nil
		}
		if Now() > deadline {
			return nil, fmt.Errorf("%s does not listen for vtysh: %w; its log is %s", name, err, p.Log)
		}
		<-time.After(pollInterval)
	}
}

// Show runs a show command on a daemon. It uses the vty socket directly, because vtysh needs 40 ms
// of CPU time to start. In that protocol a command ends with a NUL byte, and a reply ends with
// three NUL bytes and a status byte.
func (f *FRR) Show(daemon, subject string) (string, error) {
	conn, err := net.Dial("unix", filepath.Join(frrRunDir, f.pathspace, daemon+".vty"))
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_, err = conn.Write([]byte("show " + subject + "\x00"))
	err = errors.Join(err, conn.SetDeadline(time.Now().Add(vtyshTimeout)))
	text, rerr := bufio.NewReader(conn).ReadString(0)
	return strings.TrimSuffix(text, "\x00"), errors.Join(err, rerr)
}

// Vtysh runs FRR's shell and returns its output.
func (f *FRR) Vtysh(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), vtyshTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "vtysh", append([]string{"-N", f.pathspace}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("vtysh %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// Configure applies configuration lines to interface eth0. Any output is treated as an error,
// because vtysh prints a message for a rejected line but still exits with status 0.
func (f *FRR) Configure(lines ...string) error {
	args := []string{"-c", "configure terminal", "-c", "interface eth0"}
	for _, l := range lines {
		args = append(args, "-c", l)
	}
	out, err := f.Vtysh(args...)
	if strings.TrimSpace(out) != "" {
		err = errors.Join(err, fmt.Errorf("FRR rejected the configuration %q: %s", lines, out))
	}
	return err
}

// cleanUpStaleFRR removes the FRR directories that killed test runs left behind. They are named
// after the hosts' network namespaces.
func cleanUpStaleFRR() (err error) {
	for _, parent := range []string{frrConfigDir, frrRunDir} {
		dirs, gerr := filepath.Glob(filepath.Join(parent, namePrefix+"-*"))
		err = errors.Join(err, gerr)
		for _, dir := range dirs {
			if pid, ok := creatorPID(filepath.Base(dir)); ok && !isAlive(pid) {
				err = errors.Join(err, os.RemoveAll(dir))
			}
		}
	}
	return err
}
