package subprocess

import (
	"errors"
	"io"
	"os"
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

// readOutput starts reading from pipe. The caller must call finish, which closes the pipe.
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
	defer r.pipe.Close()
	_ = r.pipe.SetReadDeadline(time.Now().Add(timeout)) // a pipe always supports deadlines
	if err := <-r.copied; errors.Is(err, os.ErrDeadlineExceeded) {
		_ = r.pipe.SetReadDeadline(time.Time{})
		_, _ = io.CopyN(&r.tail, r.pipe, r.unreadBytes()) // does not block: there is no other reader
	}
	return r.tail.String()
}

// unreadBytes returns the number of bytes in the pipe, or 0 if the kernel does not report it.
func (r *outputReader) unreadBytes() int64 {
	var n uint32
	if raw, err := r.pipe.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetUint32(int(fd), unix.TIOCINQ) })
	}
	return int64(n)
}
