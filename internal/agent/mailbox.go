package agent

import (
	"errors"
	"sync"

	"github.com/quorate/quorate/internal/util/syncx"
)

var errStopped = errors.New("the agent has stopped")

// A mailbox is an unbounded queue. Raft and gossip must never block on the event loop, and none of
// their events may be lost. The queue stays short because the loop performs no slow operations.
type mailbox struct {
	ready  syncx.Signal // wakes the consumer
	mu     sync.Mutex
	items  []any
	closed bool
}

func newMailbox() *mailbox { return &mailbox{ready: syncx.NewSignal()} }

// put appends an item and wakes the consumer. It returns false if the mailbox is closed.
func (m *mailbox) put(item any) bool {
	accepted := m.add(item)
	if accepted {
		m.ready.Notify()
	}
	return accepted
}

// add is like put but does not wake the consumer. The caller must run or wake the loop itself.
func (m *mailbox) add(item any) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.items = append(m.items, item)
	}
	return !m.closed
}

// drain removes and returns all items in arrival order.
func (m *mailbox) drain() []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	items := m.items
	m.items = nil
	return items
}

func (m *mailbox) hasItems() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.items) > 0
}

// close discards the remaining items and rejects new ones.
func (m *mailbox) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	m.items = nil
}
