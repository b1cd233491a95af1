// Package syncbuf provides a buffer that a test can read while a process or logger writes to it.
package syncbuf

import (
	"strings"
	"sync"
)

// A Buffer accumulates text and is safe for concurrent use. The zero value is ready to use.
type Buffer struct {
	mu      sync.Mutex
	builder strings.Builder
}

func (buf *Buffer) Write(p []byte) (int, error) {
	buf.mu.Lock()
	defer buf.mu.Unlock()
	return buf.builder.Write(p)
}

func (buf *Buffer) String() string {
	buf.mu.Lock()
	defer buf.mu.Unlock()
	return buf.builder.String()
}
