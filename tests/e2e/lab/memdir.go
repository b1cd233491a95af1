package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// newMemoryDir returns a new temporary directory on which a tmpfs is mounted. Its name has the form
// that CleanUpStale recognises.
func newMemoryDir() (string, error) {
	dir, err := os.MkdirTemp("", fmt.Sprintf("%s-%d-", namePrefix, os.Getpid()))
	if err != nil {
		return "", fmt.Errorf("make the lab's directory: %w", err)
	}
	if err := unix.Mount(namePrefix, dir, "tmpfs", 0, "mode=0700"); err != nil {
		return "", errors.Join(fmt.Errorf("mount a tmpfs on %s: %w", dir, err), os.Remove(dir))
	}
	return dir, nil
}

// removeMemoryDir removes a directory from newMemoryDir, with its contents.
func removeMemoryDir(dir string) error {
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return os.Remove(dir)
}

// persistMemoryDir replaces a directory from newMemoryDir by a copy on the machine's disk.
func persistMemoryDir(dir string) error {
	copied := dir + ".copy"
	copyErr := run("cp", "--archive", "--one-file-system", dir, copied)
	return errors.Join(copyErr, removeMemoryDir(dir), os.Rename(copied, dir))
}

// cleanUpStaleMemoryDirs removes the directories that killed test runs left mounted.
func cleanUpStaleMemoryDirs() error {
	stale, err := staleMounts("tmpfs")
	for _, dir := range stale {
		if filepath.Dir(dir) == filepath.Clean(os.TempDir()) {
			_ = removeMemoryDir(dir) // fails if a concurrent cleanup was faster
		}
	}
	return err
}
