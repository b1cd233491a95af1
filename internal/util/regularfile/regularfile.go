// Package regularfile reads files that must be regular files or symbolic links to one. It rejects
// anything else at once, whereas os.ReadFile waits forever on a named pipe without a writer, and
// never reaches the end of a device such as /dev/zero.
package regularfile

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// Open opens the regular file at path for reading. Errors are of type *fs.PathError.
func Open(path string) (*os.File, error) {
	// Opening a device can have side effects, so the type is checked first.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, TypeError("open", path, info.Mode())
	}
	// The file may have been replaced since, so the open must not block, and the check is repeated.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = TypeError("open", path, info.Mode())
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Read returns the contents of the regular file at path.
func Read(path string) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// TypeError returns the error for an operation that needs a regular file at path, and has found a
// file of the given mode.
func TypeError(op, path string, mode fs.FileMode) error {
	err := fmt.Errorf("is %s, not a regular file or a link to one", DescribeType(mode))
	return &fs.PathError{Op: op, Path: path, Err: err}
}

// DescribeType names the type of a file that is neither regular nor a link, such as "a pipe".
func DescribeType(mode fs.FileMode) string {
	switch mode.Type() {
	case fs.ModeDir:
		return "a directory"
	case fs.ModeNamedPipe:
		return "a pipe"
	case fs.ModeSocket:
		return "a socket"
	case fs.ModeDevice:
		return "a block device"
	case fs.ModeDevice | fs.ModeCharDevice:
		return "a character device"
	}
	return "a special file"
}
