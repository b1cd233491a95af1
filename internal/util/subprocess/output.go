package subprocess

import (
	"errors"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// An outputReader reads a program's output from a pipe while the program runs.
//
// It replaces the copying in os/exec, which closes the pipe when Cmd.WaitDelay expires. That
// discards unread output if this process was not scheduled in time.
type outputReader struct {
	pipe   *os.File
	tail   tailBuffer
	copied chan error
}

// readOutput starts reading from pipe. The caller must call finish, which disposes of the pipe.
func readOutput(pipe *os.File) *outputReader {
	r := &outputReader{pipe: pipe, copied: make(chan error, 1)}
	go func() {
		_, err := io.Copy(&r.tail, pipe)
		r.copied <- err
	}()
	return r
}

// finish waits up to timeout for the end of the output, and returns its last MaxOutput bytes. The
// result covers everything that was written before the call, even if the timeout expires.
func (r *outputReader) finish(timeout time.Duration) string {
	_ = r.pipe.SetReadDeadline(time.Now().Add(timeout)) // a pipe always supports deadlines
	if err := <-r.copied; !errors.Is(err, os.ErrDeadlineExceeded) {
		r.pipe.Close()
		return r.tail.String()
	}
	_ = r.pipe.SetReadDeadline(time.Time{})
	_, _ = io.CopyN(&r.tail, r.pipe, r.unreadBytes()) // does not block: there is no other reader
	go discardUntilClosed(r.pipe)
	return r.tail.String()
}

// maxDiscardedPipes limits the file descriptors that background processes can tie up in the daemon.
const maxDiscardedPipes = 256

// discardedPipes is the number of running calls of discardUntilClosed.
var discardedPipes atomic.Int32

// discardUntilClosed discards the output of the background processes that a program left behind,
// and closes pipe after the last of them. Beyond maxDiscardedPipes it closes pipe at once, so that
// these processes get SIGPIPE at their next write.
func discardUntilClosed(pipe *os.File) {
	defer pipe.Close()
	count := discardedPipes.Add(1)
	defer discardedPipes.Add(-1)
	if count <= maxDiscardedPipes {
		_, _ = io.Copy(io.Discard, pipe)
	}
}

// unreadBytes returns the number of bytes in the pipe, or 0 if the kernel does not report it.
func (r *outputReader) unreadBytes() int64 {
	var n uint32
	if raw, err := r.pipe.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetUint32(int(fd), unix.TIOCINQ) })
	}
	return int64(n)
}
