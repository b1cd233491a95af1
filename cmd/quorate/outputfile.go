package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/regularfile"
)

// writeOutputFile writes data to a path that the user has named. It atomically replaces a regular
// file with one of mode 0600, and writes into a pipe or a character device. If path leads to one of
// the command's own streams, as /dev/stdout does, it acts like writeToStream.
func writeOutputFile(cmd *cobra.Command, path string, data []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		if link, err := os.Lstat(path); err == nil && belongsToOtherUser(link) {
			return errors.New("it is another user's symbolic link to a missing file; remove it, or name another path")
		}
		return durable.Replace(path, data, 0o600) // creates the file, or reports the error
	}
	stream := ownStreamAt(cmd, path, info)
	switch {
	case stream != nil && info.Mode().Type() != fs.ModeDevice:
		restrictNewFile(stream, info)
		return writeToStream(cmd, stream, data)
	case info.Mode().IsRegular():
		return durable.Replace(path, data, 0o600)
	case info.Mode().Type() == fs.ModeNamedPipe && belongsToOtherUser(info):
		return errors.New("it is another user's pipe; if you trust its reader, redirect /dev/stdout to it")
	case isPipeOrCharDevice(info):
		return writeInto(path, data)
	}
	return fmt.Errorf("it is %s; name a regular file, a pipe or a character device",
		regularfile.DescribeType(info.Mode()))
}

// belongsToOtherUser reports whether a file's owner is neither root nor this process's user. In a
// directory such as /tmp, that owner may have placed a pipe to read the data, or a symbolic link to
// make root create a file elsewhere.
func belongsToOtherUser(info fs.FileInfo) bool {
	owner := info.Sys().(*syscall.Stat_t).Uid
	return owner != 0 && owner != uint32(os.Geteuid())
}

// restrictNewFile sets mode 0600 if the stream is a file that the shell has just created or truncated.
func restrictNewFile(stream io.Writer, info fs.FileInfo) {
	if info.Mode().IsRegular() && info.Size() == 0 {
		_ = termui.Raw(stream).(*os.File).Chmod(0o600) // fails if the file is another user's
	}
}

// ownStreamAt returns the command's stdout or stderr if path, whose target is info, leads to it, and
// otherwise nil. Opening such a path again would fail for a socket, and ignore the shell's ">>".
func ownStreamAt(cmd *cobra.Command, path string, info fs.FileInfo) io.Writer {
	if direct, err := os.Lstat(path); err == nil && direct.Mode().IsRegular() {
		return nil // a file that is named directly gets mode 0600, whatever is redirected to it
	}
	for _, w := range []io.Writer{cmd.OutOrStdout(), cmd.ErrOrStderr()} {
		if os.SameFile(statStream(w), info) {
			return w
		}
	}
	return nil
}

// writeToStream writes data to the command's stdout or stderr. What the command prints afterwards
// goes to the other one, so that it does not corrupt the data. If both lead to the same place, as
// after 2>&1, it is discarded, except on a terminal.
func writeToStream(cmd *cobra.Command, stream io.Writer, data []byte) error {
	stdout, stderr := statStream(cmd.OutOrStdout()), statStream(cmd.ErrOrStderr())
	if os.SameFile(stdout, stderr) && stdout.Mode()&fs.ModeCharDevice == 0 {
		cmd.SetOut(io.Discard)
	} else if stream == cmd.OutOrStdout() {
		cmd.SetOut(cmd.ErrOrStderr())
	}
	_, err := termui.Raw(stream).Write(data)
	return err
}

// statStream describes the file behind w. It returns nil if there is none.
func statStream(w io.Writer) fs.FileInfo {
	f, ok := termui.Raw(w).(*os.File)
	if !ok {
		return nil
	}
	info, _ := f.Stat()
	return info
}

// writeInto writes data into the pipe or character device at path. Like a shell, it waits until a
// pipe has a reader.
func writeInto(path string, data []byte) error {
	// Only with O_CREATE does fs.protected_fifos reject a pipe that another user has put into /tmp.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|syscall.O_NOCTTY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && !isPipeOrCharDevice(info) {
		err = errors.New("another process has just replaced it; try again")
	}
	if err == nil {
		_, err = f.Write(data)
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err // the caller names the path
	}
	return errors.Join(err, f.Close())
}

func isPipeOrCharDevice(info fs.FileInfo) bool {
	return info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0
}
