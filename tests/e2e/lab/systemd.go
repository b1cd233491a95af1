package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A SystemdHost is a System that boots Debian with systemd, in a systemd-nspawn container. Each boot has
// a new network namespace and boot ID, so only the files survive a reboot. Only one goroutine at a time
// may use the host while it boots or shuts down. [Host.Netlink] and [Host.Interface] return nil.
//
// The host shares the machine's kernel. So that its programs do not change the machine, the host lacks
// deniedCapabilities, its /dev is private, and /sys and /proc/sys are read-only except for the settings
// of its own network. That does not contain a hostile program, because the fence needs CAP_SYS_ADMIN.
type SystemdHost struct {
	System
	image   string
	dir     string // holds the host's changes to the image
	cgroup  cgroup
	nspawn  *Process // of the latest boot
	initPID int      // the host's systemd, as the machine sees it; zero unless the host has booted
}

var deniedCapabilities = []string{"sys_time", "sys_module", "sys_rawio", "mknod", "syslog", "audit_control"}

// enterOffHost makes every command fail on a host that is off.
var enterOffHost = []string{"sh", "-c", "echo the host is off >&2; exit 1"}

// nspawnScript mounts a host's root directory and runs systemd-nspawn, in a private mount namespace. Its
// arguments are the host's directory, the image, the root of the cgroup v2 tree, and the command. The
// option volatile ignores fsync, so that a busy disk does not stall Raft. The other two mounts make any
// machine look like one that has only cgroup v2, and no systemd of its own.
const nspawnScript = `set -e
cd "$0"
rm -rf work
mkdir -p root work /run/systemd
mount -t overlay -o "lowerdir=$1,upperdir=upper,workdir=work,volatile" overlay root
mount --bind "$2" /sys/fs/cgroup
mount -t tmpfs systemd /run/systemd
shift 2
exec "$@"`

// addSystemdHost is like AddHost for a host with systemd, which is off until PowerOn is called. image is
// the directory that image.sh prints.
func (l *Lab) addSystemdHost(name string, n int, image string) (*SystemdHost, error) {
	cgroups, err := cgroup2Root()
	if err != nil {
		return nil, err
	}
	host, err := l.addNumberedHost(name, n)
	if err != nil {
		return nil, err
	}
	host.MAC = MAC{0x02, 0xde, 0xb0, 0, 0, byte(n)}
	h := &SystemdHost{
		System: System{Host: host, enter: enterOffHost},
		image:  image,
		dir:    filepath.Join(l.dir, name),
		cgroup: cgroup{filepath.Join(cgroups, l.id+"-"+name)},
	}
	l.addFinalizer(h.cgroup.removeTree)
	if err := h.writeIdentity(n); err != nil {
		return nil, fmt.Errorf("make host %s: %w", name, err)
	}
	return h, nil
}

// writeIdentity writes the files that distinguish host number n from the image.
func (h *SystemdHost) writeIdentity(n int) error {
	files := map[string]string{
		"hostname":   h.Name + "\n",
		"machine-id": fmt.Sprintf("%032x\n", n),
		"systemd/network/eth0.network": fmt.Sprintf(
			"[Match]\nName=eth0\n[Network]\nAddress=%s/24\nAddress=%s/64\nIPv6AcceptRA=no\n", h.IPv4, h.IPv6),
	}
	etc := filepath.Join(h.dir, "upper/etc")
	err := os.MkdirAll(filepath.Join(etc, "systemd/network"), 0o755)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(etc, name), []byte(text), 0o644))
	}
	return err
}

// PowerOn starts the host's boot. See WaitBooted.
func (h *SystemdHost) PowerOn() (err error) {
	if err := errors.Join(h.plugIn(), os.Mkdir(h.cgroup.dir, 0o755)); err != nil {
		return fmt.Errorf("power on %s: %w", h.Name, err)
	}
	h.nspawn, err = h.Start(Command{
		Name: "console",
		Env:  []string{"SYSTEMD_NSPAWN_API_VFS_WRITABLE=network", "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1"},
		Args: h.cgroup.wrap([]string{
			"unshare", "--mount", "sh", "-c", nspawnScript, h.dir, h.image, filepath.Dir(h.cgroup.dir),
			"systemd-nspawn", "--quiet", "--boot", "--directory=root", "--machine=" + h.Name,
			"--register=no", "--keep-unit", "--settings=no", "--console=read-only",
			"--resolv-conf=off", "--timezone=off", "--link-journal=no",
			"--network-namespace-path=" + filepath.Join(netnsDir, h.ns.name),
			"--capability=cap_net_admin,cap_bpf,cap_perfmon,cap_ipc_lock", "--system-call-filter=bpf",
			"--drop-capability=cap_" + strings.Join(deniedCapabilities, ",cap_"),
		}),
	})
	return err
}

// WaitBooted waits until systemd has started all enabled units, and the network is up.
func (h *SystemdHost) WaitBooted(ctx context.Context) error {
	if err := h.awaitBoot(ctx, h.nspawn, h.findSystemd); err != nil {
		return err
	}
	_, err := h.Run("systemctl is-system-running --wait || { systemctl --failed; exit 1; }; " +
		"systemctl start network-online.target")
	return err
}

// findSystemd reports whether the host's systemd accepts commands, and if so directs Command to the host.
func (h *SystemdHost) findSystemd() bool {
	scope := cgroup{filepath.Join(h.cgroup.dir, "payload/init.scope")}
	// Once the scope exists, systemd is the only child of systemd-nspawn.
	if _, err := os.Stat(scope.dir); err != nil {
		return false
	}
	pids := descendants(h.nspawn.Pid())
	if len(pids) == 0 {
		return false
	}
	pid := strconv.Itoa(pids[0])
	if _, err := os.Stat(filepath.Join("/proc", pid, "root/run/dbus/system_bus_socket")); err != nil {
		return false
	}
	h.initPID = pids[0]
	h.enter = scope.wrap([]string{
		"nsenter", "--target", pid, "--all",
		"setpriv", "--bounding-set", "-" + strings.Join(deniedCapabilities, ",-"),
		"env", "-i", "HOME=/root", "LANG=C.UTF-8", "TERM=xterm", "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
	})
	return true
}

// BeginReboot starts an orderly reboot. The host then stays off until WaitOff and PowerOn are called.
func (h *SystemdHost) BeginReboot() error {
	if h.initPID == 0 {
		return fmt.Errorf("reboot %s: the host has not booted", h.Name)
	}
	return kill(h.initPID, signalReboot)
}

const (
	// signalReboot is SIGRTMIN+5, with which systemd starts reboot.target as `systemctl reboot` does.
	// The shutdown could kill that command before it has exited.
	signalReboot = unix.Signal(34 + 5)
	// exitReboot is the exit status of systemd-nspawn if the host has asked for a reboot.
	exitReboot = 133
)

// WaitOff waits until the host has shut down after BeginReboot, and discards the state of its kernel.
func (h *SystemdHost) WaitOff() error {
	err := h.nspawn.Wait(15 * time.Second)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != exitReboot {
		return fmt.Errorf("%s did not shut down for a reboot: %v", h.Name, err)
	}
	h.initPID = 0
	h.enter = enterOffHost
	return errors.Join(h.PowerOff(), h.cgroup.removeTree())
}
