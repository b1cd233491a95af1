package lab

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	slowDiskSize    = 256 << 20 // room for a few copies of the daemon
	slowDiskIOPS    = 100       // about what a hard disk delivers
	slowDiskReaders = 4
)

// A SlowDisk holds programs whose page faults are to be slow. Together with [Process.EvictProgram],
// it reproduces what memory pressure does to a daemon, without putting pressure on the machine.
type SlowDisk struct {
	dir      string
	throttle cgroup // its members share slowDiskIOPS
}

// NewSlowDisk creates the lab's slow disk. Closing the lab removes it.
func (l *Lab) NewSlowDisk() (*SlowDisk, error) {
	d := &SlowDisk{dir: filepath.Join(l.dir, l.id+"-slow")}
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		return nil, err
	}
	disk, err := l.NewDiskOfSize(d.dir, slowDiskSize)
	if err != nil {
		return nil, err
	}
	l.addFinalizer(func() error { return os.Remove(disk.image) })
	var stat unix.Stat_t
	if err := unix.Stat(d.dir, &stat); err != nil {
		return nil, fmt.Errorf("find the device of %s: %w", d.dir, err)
	}
	root := "/sys/fs/cgroup/blkio"
	file := "blkio.throttle.read_iops_device"
	format := "%d:%d %d"
	if _, err := os.Stat(root); err != nil {
		root = "/sys/fs/cgroup"
		file = "io.max"
		format = "%d:%d riops=%d"
		// If this fails, so does the write of the limit below.
		_ = os.WriteFile(filepath.Join(root, "cgroup.subtree_control"), []byte("+io"), 0)
	}
	d.throttle.dir = filepath.Join(root, l.id+"-slow")
	if err := os.Mkdir(d.throttle.dir, 0o755); err != nil {
		return nil, fmt.Errorf("create a cgroup to throttle a disk: %w", err)
	}
	l.addFinalizer(d.throttle.remove)
	limit := fmt.Sprintf(format, unix.Major(stat.Dev), unix.Minor(stat.Dev), slowDiskIOPS)
	if err := os.WriteFile(filepath.Join(d.throttle.dir, file), []byte(limit), 0); err != nil {
		return nil, fmt.Errorf("throttle a disk: %w", err)
	}
	return d, createUncachedFile(d.dataFile(), 16<<20)
}

func (d *SlowDisk) dataFile() string { return filepath.Join(d.dir, "data") }

// Install copies a program to the disk for host h, and returns the path of the copy. Each host
// needs its own, because the kernel does not evict pages that another process has mapped.
func (d *SlowDisk) Install(program string, h *Host) (string, error) {
	from, err := os.Open(program)
	if err != nil {
		return "", err
	}
	defer func() { _ = from.Close() }()
	path := filepath.Join(d.dir, h.Name+"-"+filepath.Base(program))
	to, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return "", err
	}
	_, err = io.Copy(to, from)
	return path, errors.Join(err, to.Sync(), to.Close())
}

// InstallNode makes the node run its own copy of the daemon from the disk, from its next start.
func (d *SlowDisk) InstallNode(n *Node) (err error) {
	n.Binary, err = d.Install(n.Binary, n.Host)
	return err
}

// Congest makes p and its descendants compete for the disk with other readers on host h, until the
// returned process is killed.
func (d *SlowDisk) Congest(h *Host, p *Process) (*Process, error) {
	procs := filepath.Join(d.throttle.dir, "cgroup.procs")
	for _, pid := range append(descendants(p.Pid()), p.Pid()) {
		if err := os.WriteFile(procs, []byte(strconv.Itoa(pid)), 0); err != nil {
			return nil, fmt.Errorf("throttle %s: %w", p.Name, err)
		}
	}
	const reader = `while dd if="$0" of=/dev/null bs=128k iflag=direct status=none; do :; done & `
	script := strings.Repeat(reader, slowDiskReaders) + "wait"
	return h.Start(Command{Name: "readers", Args: d.throttle.wrap([]string{"sh", "-c", script, d.dataFile()})})
}

// EvictProgram drops the pages of the executable of p and its descendants from memory, except for
// those that are locked.
func (p *Process) EvictProgram() error {
	exe, err := os.Open(p.procPath("exe"))
	if err != nil {
		return err
	}
	defer func() { _ = exe.Close() }()
	path, err := os.Readlink(p.procPath("exe"))
	if err != nil {
		return err
	}
	for _, pid := range append(descendants(p.Pid()), p.Pid()) {
		if err := pageOut(pid, path); err != nil {
			return fmt.Errorf("evict the program of %s: %w", p.Name, err)
		}
	}
	return os.NewSyscallError("fadvise", unix.Fadvise(int(exe.Fd()), 0, 0, unix.FADV_DONTNEED))
}

// pageOut asks the kernel to reclaim the mappings of the file at path in process pid.
func pageOut(pid int, path string) error {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return os.NewSyscallError("pidfd_open", err)
	}
	defer func() { _ = unix.Close(pidfd) }()
	for line := range strings.Lines(string(maps)) {
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err != nil || !strings.HasSuffix(line, " "+path+"\n") {
			continue
		}
		iovec := [2]uintptr{start, end - start}
		_, _, errno := unix.Syscall6(unix.SYS_PROCESS_MADVISE, uintptr(pidfd), uintptr(unsafe.Pointer(&iovec)), 1,
			unix.MADV_PAGEOUT, 0, 0)
		if errno != 0 && errno != unix.EINVAL { // EINVAL means that the range is locked
			return os.NewSyscallError("process_madvise", errno)
		}
	}
	return nil
}
