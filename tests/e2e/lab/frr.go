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
)

// Where Debian's FRR has its files. A pathspace is a directory in each, which keeps
// several FRR on one machine apart.
const (
	frrConfigDir = "/etc/frr"
	frrRunDir    = "/var/run/frr"
	frrDaemonDir = "/usr/lib/frr"
	vtyshTimeout = 10 * time.Second
)

// An FRR is the machine's zebra and vrrpd on one host, or zebra, staticd and bgpd.
type FRR struct {
	Host      *Host
	Processes []*Process

	pathspace string   // the pathspace
	daemons   []string // in the order in which they are started
}

// NewFRR makes the directories of an FRR on the host, which go with the lab. The error wraps
// fs.ErrNotExist when FRR is not installed.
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
	return f, errors.Join(f.writeConfig("vtysh", ""), f.writeConfig("zebra", ""), f.writeConfig("vrrpd", ""), h.Do(restrictARP))
}

// configure writes the file that a daemon reads when it starts.
func (f *FRR) writeConfig(daemon, text string) error {
	return os.WriteFile(filepath.Join(frrConfigDir, f.pathspace, daemon+".conf"), []byte(text), 0o644)
}

// NewBGP makes an FRR that speaks BGP and has static routes. The configuration is bgpd's; Vtysh can read one for all daemons later.
func (h *Host) NewBGP(config string) (*FRR, error) {
	if _, err := os.Stat(filepath.Join(frrDaemonDir, "bgpd")); err != nil {
		return nil, fmt.Errorf("FRR's bgpd is not installed (apt-get install frr): %w", err)
	}
	f, err := h.NewFRR()
	if err != nil {
		return nil, err
	}
	f.daemons = []string{"zebra", "staticd", "bgpd"}
	return f, errors.Join(f.writeConfig("bgpd", config), f.writeConfig("staticd", ""), f.writeConfig("zebra", "zebra work-queue 0\n")) // as docs/fabric.md says
}

// quietParent has the devices answer ARP for their own addresses only: FRR leaves the
// virtual ones on a device without carrier while it is Backup.
func restrictARP() error {
	for key, value := range map[string]string{"arp_ignore": "1", "arp_announce": "2"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/"+key, []byte(value), 0); err != nil {
			return fmt.Errorf("set %s: %w", key, err)
		}
	}
	return nil
}

// Start starts the daemons, vrrpd without any virtual router, and waits until they listen for Vtysh.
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

// StartDaemon starts one of them, and waits until it listens for Vtysh.
func (f *FRR) StartDaemon(name string) (*Process, error) {
	// One that was killed leaves its process id.
	if err := os.Remove(filepath.Join(frrRunDir, f.pathspace, name+".pid")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// A process that changes its user, as these do, forgets that it is to die with its parent. In a PID namespace it
	// dies with the first process there, which does not forget.
	p, err := f.Host.Start(Command{Name: name, Nice: PackagedNice, Args: []string{"unshare", "--pid", "--fork", "--kill-child",
		"sh", "-c", "\"$@\"; exit", "sh", filepath.Join(frrDaemonDir, name), "-N", f.pathspace, "--log", "stdout", "-f", filepath.Join(frrConfigDir, f.pathspace, name+".conf")}})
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

// Show asks a daemon as FRR's shell does, which needs 40 ms of processor time to start. A command ends with a zero, and an answer with
// three of them and a status.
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

// Vtysh runs FRR's shell and returns what it printed.
func (f *FRR) Vtysh(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), vtyshTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "vtysh", append([]string{"-N", f.pathspace}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("vtysh %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// Configure feeds lines to the section of eth0. FRR's shell prints what it refuses, and
// ends with success all the same.
func (f *FRR) Configure(lines ...string) error {
	args := []string{"-c", "configure terminal", "-c", "interface eth0"}
	for _, l := range lines {
		args = append(args, "-c", l)
	}
	out, err := f.Vtysh(args...)
	if strings.TrimSpace(out) != "" {
		err = errors.Join(err, fmt.Errorf("FRR says to %q: %s", lines, out))
	}
	return err
}

// sweepFRR removes the directories that killed runs left. They have the names of the hosts' namespaces.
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
