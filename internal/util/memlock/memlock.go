// Package memlock keeps the process and its memory-mapped database files resident.
//
// Under memory pressure the kernel evicts pages of the executable and swaps out the heap. Reading
// them back from a busy disk takes longer than a lease. The same applies to bbolt, which reads its
// file through a mapping. A goroutine that waits in a page fault cannot be preempted, so the next
// garbage collection stops every goroutine, including the lease loop, which needs no disk.
//
// bbolt's own Mlock option is not used: it fails the write that grows the file past RLIMIT_MEMLOCK,
// and it locks a file of any size. A node that cannot lock its file must still vote.
package memlock

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// MaxSize is the maximum number of bytes locked per file.
const MaxSize = 64 << 20

// A File locks the first MaxSize bytes of a file into the page cache, through a mapping of its own
// that is never read. Its methods may be called concurrently, and do nothing on a nil File.
type File struct {
	log *slog.Logger

	mu            sync.Mutex
	file          *os.File
	mapping       []byte // MaxSize bytes of address space; nil after Close
	attemptedSize int64  // the file size at the last attempt to lock
	warned        bool
}

// Lock locks the file at path. A failure is logged and not returned, because the caller continues
// either way. The result is nil if the file cannot be mapped.
func Lock(path string, log *slog.Logger) *File {
	file, err := os.Open(path)
	if err != nil {
		warn(log, path, err)
		return nil
	}
	mapping, err := unix.Mmap(int(file.Fd()), 0, MaxSize, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		warn(log, path, errors.Join(os.NewSyscallError("mmap", err), file.Close()))
		return nil
	}
	f := &File{log: log, file: file, mapping: mapping}
	f.Extend()
	return f
}

// Extend locks the pages by which the file has grown. Call it after each write.
func (f *File) Extend() {
	if f == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mapping == nil {
		return
	}
	if err := f.extend(); err != nil && !f.warned {
		f.warned = true
		warn(f.log, f.file.Name(), err)
	}
}

func (f *File) extend() error {
	info, err := f.file.Stat()
	if err != nil || info.Size() <= f.attemptedSize {
		return err
	}
	f.attemptedSize = info.Size()
	if err := unix.Mlock(f.mapping[:min(f.attemptedSize, MaxSize)]); err != nil {
		return fmt.Errorf("lock %d bytes: %w; raise the limit for locked memory (ulimit -l) or grant CAP_IPC_LOCK",
			f.attemptedSize, err)
	}
	if f.attemptedSize > MaxSize {
		err := fmt.Errorf("the file has %d bytes, and only the first %d are locked", f.attemptedSize, MaxSize)
		return errors.Join(err, f.unlockExcess())
	}
	return nil
}

// unlockExcess unlocks everything beyond MaxSize in the other mappings of the file. After
// LockProcess, the kernel would otherwise lock each page that bbolt reads. bbolt remaps the file
// only when it grows.
func (f *File) unlockExcess() error {
	mappings, err := mappingsOfFileAt(uintptr(unsafe.Pointer(&f.mapping[0])))
	for _, m := range mappings {
		if m.offset < MaxSize {
			m.start += uintptr(MaxSize - m.offset)
		}
		if m.start < m.end {
			err = errors.Join(err, m.unlock())
		}
	}
	return err
}

// Close unlocks the file.
func (f *File) Close() error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mapping == nil {
		return nil
	}
	mapping := f.mapping
	f.mapping = nil
	return errors.Join(os.NewSyscallError("munmap", unix.Munmap(mapping)), f.file.Close())
}

func warn(log *slog.Logger, path string, err error) {
	log.Warn("cannot lock the database in memory; a stalled disk can pause this process", "file", path, "error", err)
}
