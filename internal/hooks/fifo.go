package hooks

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// keepalivedStates maps group states to keepalived's names for them.
var keepalivedStates = map[nodestatus.GroupState]string{
	nodestatus.GroupActive: "MASTER",
	nodestatus.GroupBackup: "BACKUP",
	nodestatus.GroupFault:  "FAULT",
}

// formatFIFOLine formats a transition like keepalived's notify_fifo (keepalived.conf(5)). The group
// appears as a VRRP instance.
func formatFIFOLine(t core.Transition, priority uint8) string {
	return fmt.Sprintf("INSTANCE \"%s\" %s %d\n", t.Group, keepalivedStates[t.To], priority)
}

// A fifo writes to a named pipe without blocking. It is not safe for concurrent use.
type fifo struct {
	fd    int    // valid only if inode is not zero
	inode uint64 // inode of the open pipe; zero if none is open
}

// open ensures that the pipe at path is open. It creates the pipe if it is missing, and reopens it
// if it has been replaced.
func (f *fifo) open(path string) error {
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err == nil && stat.Ino == f.inode {
		return nil
	}
	f.close()
	if err := unix.Mkfifo(path, 0o600); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("create the FIFO %s: %w; its directory must exist", path, err)
	}
	// With O_RDWR, the open succeeds without a reader, and lines stay buffered in the pipe until a
	// reader arrives. keepalived does the same.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err == nil {
		if err = unix.Fstat(fd, &stat); err == nil && stat.Mode&unix.S_IFMT == unix.S_IFIFO {
			f.fd = fd
			f.inode = stat.Ino
			return nil
		}
		_ = unix.Close(fd)
	}
	return fmt.Errorf("%s is not a named pipe: delete it, or set fifo to another path (%v)", path, err)
}

func (f *fifo) close() {
	if f.inode != 0 {
		_ = unix.Close(f.fd)
		f.inode = 0
	}
}

// write writes a line to the pipe at path. The write is atomic, because a line is shorter than
// PIPE_BUF. An empty line only opens the pipe, and an empty path closes it.
func (f *fifo) write(path, line string) error {
	if path == "" {
		f.close()
		return nil
	}
	if err := f.open(path); err != nil || line == "" {
		return err
	}
	_, err := unix.Write(f.fd, []byte(line))
	return err
}
