package agent

import (
	"errors"
	"sync"

	"github.com/quorate/quorate/internal/util/syncx"
)

var errStopped = errors.New("the agent has stopped")

// A mailbox is a queue without a limit. Raft and gossip must never wait for the loop, and none of their events may be
// lost. The queue stays short, because the loop does nothing that takes time.
type mailbox struct {
	ready  syncx.Signal // wakes the loop
	mu     sync.Mutex
	items  []any
	closed bool
}

func newMailbox() *mailbox { return &mailbox{ready: syncx.NewSignal()} }

// put adds an item and wakes the loop. It returns false after close.
func (m *mailbox) put(item any) bool {
	accepted := m.add(item)
	if accepted {
		m.ready.Notify()
	}
	return accepted
}

// add adds an item without waking the loop. It is for callers that run the loop afterwards, or wake it themselves.
func (m *mailbox) add(item any) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.closed {
		m.items = append(m.items, item)
	}
	return !m.closed
}

// take returns all items in the order in which they came.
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

// close drops the items that are left, and refuses new ones.
func (m *mailbox) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed, m.items = true, nil
}
