// Package syncbuf keeps what a program or a log writes, for a test that reads it meanwhile.
package syncbuf

import (
	"strings"
	"sync"
)

// A Text is written by some goroutines and read by others. The zero value is ready to use.
type Text struct {
	mu sync.Mutex
	b  strings.Builder
}

func (t *Text) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.Write(p)
}

func (t *Text) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.b.String()
}
