package hooks

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/agent/core"
)

// keepalivedWords are the names that keepalived uses for the states.
var keepalivedStates = map[core.GroupState]string{core.GroupActive: "MASTER", core.GroupBackup: "BACKUP", core.GroupFault: "FAULT"}

// line returns a transition in the format of keepalived's pipe (notify_fifo in keepalived.conf(5)). A group is written as an
// instance.
func formatFIFOLine(t core.Transition, priority uint8) string {
	return fmt.Sprintf("INSTANCE \"%s\" %s %d\n", t.Group, keepalivedStates[t.To], priority)
}

// A fifo is a named pipe that is written without blocking. Only one goroutine may use it.
type fifo struct {
	fd    int    // of the open pipe; valid if inode is set
	inode uint64 // zero: not open
}

// open makes sure that the pipe at the path is open. It creates a missing pipe, and notices if somebody has replaced the pipe by
// another.
func (f *fifo) open(path string) error {
	var stat unix.Stat_t
	if err := unix.Lstat(path, &stat); err == nil && stat.Ino == f.inode {
		return nil
	}
	f.close()
	if err := unix.Mkfifo(path, 0o600); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("make the pipe %s: %w; its directory must exist", path, err)
	}
	// With O_RDWR, the pipe opens even without a reader, and the lines stay in it until one comes. keepalived does the same.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err == nil {
		if err = unix.Fstat(fd, &stat); err == nil && stat.Mode&unix.S_IFMT == unix.S_IFIFO {
			f.fd, f.inode = fd, stat.Ino
			return nil
		}
		_ = unix.Close(fd)
	}
	return fmt.Errorf("%s is not a named pipe: remove it, or write another path for fifo (%v)", path, err)
}

func (f *fifo) close() {
	if f.inode != 0 {
		_ = unix.Close(f.fd)
		f.inode = 0
	}
}

// write writes a line completely or not at all, because a line is shorter than PIPE_BUF. An empty line only opens the pipe. An empty
// path closes it.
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
