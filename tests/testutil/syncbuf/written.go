// Package syncbuf keeps what a program or a log writes, for a test that reads it meanwhile.
package syncbuf

import (
	"strings"
	"sync"
)

// A Text is written by some goroutines and read by others. The zero value is ready to use.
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
