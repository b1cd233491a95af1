package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrNoDisks indicates that this machine cannot mount a file as a loop device.
var ErrNoDisks = errors.New("this machine cannot mount a file as a disk")

// A Disk is a separate ext4 file system backed by a file. It can be filled, frozen or made
// read-only without affecting anything else.
type Disk struct{ path, image string }

// diskSize is large enough for a Raft log and small enough to fill quickly.
const diskSize = 32 << 20

// NewDisk creates a disk and mounts it at path. The last element of path must start with the lab's
// ID, so that [CleanUpStale] recognises it. Closing the lab unmounts the disk. The error wraps
// [ErrNoDisks] if the machine lacks a prerequisite.
func (l *Lab) NewDisk(path string) (*Disk, error) { return l.NewDiskOfSize(path, diskSize) }

// NewDiskOfSize is like NewDisk for a disk of the given size in bytes.
func (l *Lab) NewDiskOfSize(path string, size int64) (*Disk, error) {
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		return nil, fmt.Errorf("%w: mkfs.ext4 is not installed (apt-get install e2fsprogs)", ErrNoDisks)
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return nil, fmt.Errorf("%w: there are no loop devices: %w", ErrNoDisks, err)
	}
	d := &Disk{path: path, image: path + ".ext4"}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		return nil, fmt.Errorf("make a disk: %w", err)
	}
	if err := os.Truncate(d.image, size); err != nil {
		return nil, fmt.Errorf("make a disk: %w", err)
	}
	if err := run("mkfs.ext4", "-q", "-m", "0", d.image); err != nil {
		return nil, err
	}
	if err := d.Mount(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoDisks, err)
	}
	// A process that is blocked on a frozen file system cannot be killed, so thaw the disk before
	// the lab kills its processes. The final unmount is lazy and completes when the last of them
	// has exited.
	l.onClose(func() { _ = d.Thaw() })
	l.addFinalizer(d.unmount)
	return d, nil
}

// Mount mounts the disk. It can be called again after the disk was unmounted.
func (d *Disk) Mount() error {
	return run("mount", "-o", "loop,errors=remount-ro", d.image, d.path)
}

func (d *Disk) unmount() error {
	if err := unix.Unmount(d.path, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", d.path, err)
	}
	return nil
}

// The FIFREEZE and FITHAW ioctl(2) requests from linux/fs.h.
const fiFreeze, fiThaw = 0xc0045877, 0xc0045878

// Freeze simulates an unresponsive disk: writes and syncs block until Thaw is called. Reads still
// succeed.
func (d *Disk) Freeze() error { return freezeIoctl(d.path, fiFreeze) }

// Thaw unblocks the writes that Freeze suspended. It returns an error if the disk is not frozen.
func (d *Disk) Thaw() error { return freezeIoctl(d.path, fiThaw) }

func freezeIoctl(path string, request uint) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open a disk: %w", err)
	}
	defer func() { _ = f.Close() }()
	if err := unix.IoctlSetInt(int(f.Fd()), request, 0); err != nil {
		return fmt.Errorf("freeze or thaw %s: %w", path, err)
	}
	return nil
}

// Fill writes a filler file until the disk has no free space.
func (d *Disk) Fill() error { return FillFile(d.fillerPath()) }

// FillFile writes to the file at path until its file system has no free space.
func FillFile(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("fill a disk: %w", err)
	}
	defer func() { _ = f.Close() }()
	for block := make([]byte, 1<<16); len(block) > 0; {
		_, err := f.Write(block)
		switch {
		case errors.Is(err, unix.ENOSPC):
			block = block[:len(block)/2]
		case err != nil:
			return fmt.Errorf("fill a disk: %w", err)
		}
	}
	return nil
}

// Unfill removes the file that Fill wrote.
func (d *Disk) Unfill() error { return os.Remove(d.fillerPath()) }

// FailReadOnly aborts the file system so that it becomes read-only, as it would after a disk error.
func (d *Disk) FailReadOnly() error {
	mountErr := run("mount", "-o", "remount,abort", d.path) // mount reports the injected error
	if err := os.WriteFile(d.fillerPath(), nil, 0o600); !errors.Is(err, unix.EROFS) {
		return fmt.Errorf("writing to the aborted disk %s returned %w, want EROFS; mount returned %w",
			d.path, err, mountErr)
	}
	return nil
}

// Replace mounts a copy of a failed disk in its place. The disk must not be in use. Remounting the
// original would not help, because the file system stays failed while it is mounted in another
// process's mount namespace.
func (d *Disk) Replace() error {
	oldImage := d.image
	d.image += "-copy"
	return errors.Join(unix.Unmount(d.path, 0), run("cp", "--sparse=always", oldImage, d.image), d.Mount())
}

func (d *Disk) fillerPath() string { return filepath.Join(d.path, "filler") }

// cleanUpStaleDisks unmounts the disks that killed test runs left mounted.
func cleanUpStaleDisks() error {
	stale, err := staleMounts("ext4")
	errs := []error{err}
	for _, path := range stale {
		d := &Disk{path: path}
		_ = d.Thaw() // fails harmlessly unless the disk is frozen
		errs = append(errs, d.unmount())
	}
	return errors.Join(errs...)
}

// staleMounts returns the mount points of a file system type that are named after a process that has exited.
func staleMounts(fsType string) (paths []string, err error) {
	table, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return nil, fmt.Errorf("list mounts: %w", err)
	}
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 3 || fields[2] != fsType {
			continue
		}
		if pid, ok := creatorPID(filepath.Base(fields[1])); ok && !isAlive(pid) {
			paths = append(paths, fields[1])
		}
	}
	return paths, nil
}
