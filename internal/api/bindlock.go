package api

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// bindLockSuffix turns the path of a socket into that of its lock file.
const bindLockSuffix = ".bind-lock"

// lockSocketPath waits for the exclusive right to create the socket at path. The lock is on a file
// that only this user can open, because anyone who can open a file or directory can hold a lock on
// it. The file exists only until unlock is called.
//
// If there can be no such file, as when the file system is full or another user has taken the name
// in /tmp, nothing is locked. The lock only decides between two simultaneous starts, and is not worth
// a failed one.
func lockSocketPath(path string) (unlock func()) {
	name := path + bindLockSuffix
	for {
		f, err := lockPrivateFile(name)
		if err != nil {
			return func() {}
		}
		if hasName(f, name) {
			return func() {
				_ = os.Remove(name) // a leftover file is used again
				f.Close()
			}
		}
		f.Close() // the previous holder has removed the file
	}
}

// lockPrivateFile opens or creates a file, and waits for the lock on it. It fails if another user
// could hold that lock.
func lockPrivateFile(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !isPrivateFile(info) {
		err = errors.New("the lock file is not private")
	}
	if err == nil {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func isPrivateFile(info fs.FileInfo) bool {
	isOwn := info.Sys().(*syscall.Stat_t).Uid == uint32(os.Geteuid())
	return isOwn && info.Mode().IsRegular() && info.Mode().Perm()&0o077 == 0
}

// hasName reports whether name still refers to the open file f.
func hasName(f *os.File, name string) bool {
	opened, _ := f.Stat() // after an error, SameFile returns false
	named, _ := os.Lstat(name)
	return os.SameFile(opened, named)
}
