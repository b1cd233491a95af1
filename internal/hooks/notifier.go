package hooks

import (
	"context"
	"log/slog"
	"sync"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
)

// maxQueuedLines is the capacity of the queue of lines for the pipe.
const maxQueuedLines = 4096

// A Notifier writes the state changes of this node's groups to a named pipe. Its methods never
// block, and may be called from any goroutine.
type Notifier struct {
	priority func(fsm.Group) uint8
	log      *slog.Logger
	fifo     fifo        // used only by Run
	lines    chan string // lines waiting to be written

	mu   sync.Mutex
	path string
	doc  fsm.Document
	// The last known configuration of each group whose latest transition was not to Backup.
	nonBackup map[string]fsm.Group
}

// NewNotifier returns a Notifier for the pipe at path, which may be empty; see SetPath. priority
// returns the last field of a group's lines. Call Run to start the Notifier.
func NewNotifier(path string, priority func(fsm.Group) uint8, log *slog.Logger) *Notifier {
	n := &Notifier{
		priority:  priority,
		log:       log,
		lines:     make(chan string, maxQueuedLines),
		nonBackup: map[string]fsm.Group{},
	}
	n.SetPath(path)
	return n
}

// Update sets the cluster configuration for later transitions. A group that was deleted from the
// configuration keeps its priority until it has become Backup on this node.
func (n *Notifier) Update(doc fsm.Document) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, g := range doc.Groups {
		if _, ok := n.nonBackup[g.Name]; ok {
			n.nonBackup[g.Name] = g
		}
	}
	n.doc = doc
}

// SetPath sets the path of the pipe for later lines. An empty path disables the pipe.
func (n *Notifier) SetPath(path string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.path = path
	n.enqueue("") // creates the pipe
}

// Transition queues the line for t.
func (n *Notifier) Transition(t core.Transition) {
	n.mu.Lock()
	defer n.mu.Unlock()
	g, ok := n.doc.Group(t.Group)
	if !ok {
		g = n.nonBackup[t.Group]
	}
	if t.To == nodestatus.GroupBackup {
		delete(n.nonBackup, t.Group)
	} else {
		n.nonBackup[t.Group] = g
	}
	if n.path != "" {
		n.enqueue(formatFIFOLine(t, n.priority(g)))
	}
}

// enqueue queues a line. If the queue is full, it drops the line and logs a warning.
func (n *Notifier) enqueue(line string) {
	select {
	case n.lines <- line:
	default:
		n.log.Warn("the notification FIFO queue is full; dropped a line", "line", line)
	}
}

// Run writes lines until ctx is done, and then those that are still queued. It must be called only
// once.
func (n *Notifier) Run(ctx context.Context) {
	defer n.fifo.close()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case line := <-n.lines:
			n.write(line)
		}
	}
	for len(n.lines) > 0 {
		n.write(<-n.lines)
	}
}

// write writes a line to the currently configured pipe.
func (n *Notifier) write(line string) {
	n.mu.Lock()
	path := n.path
	n.mu.Unlock()
	if err := n.fifo.write(path, line); err != nil {
		n.log.Warn("failed to write to the notification FIFO; it may have no reader",
			"fifo", path, "line", line, "error", err)
	}
}
