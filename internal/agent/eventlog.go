package agent

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/redact"
)

// DefaultEventLogSize is the number of events that the daemon keeps. With avgEntryBytes this takes
// at most 5 MB, and typically 2 MB.
const DefaultEventLogSize = 10_000

// avgEntryBytes is the average space budgeted for the text of an event. If entries are longer,
// fewer are kept.
const avgEntryBytes = 500

// idleAfter is the time without notable events after which the node counts as idle.
const idleAfter = 2 * time.Second

const timeFormat = "2006-01-02 15:04:05.000000 "

// An eventLog keeps the core's most recent events and the effects that each produced. Entries are
// formatted immediately rather than on demand, because the core may later modify the data that an
// event or effect refers to, and retaining old cluster states would take too much memory.
//
// Lease datagrams arrive many times a second. Routine events are therefore confined to half of the
// capacity, so that they cannot evict notable ones.
type eventLog struct {
	maxEntries int
	wallTime   func() time.Time
	// lifetimeFence is true if address lifetimes enforce the lease ("fence: lifetime"). Every
	// renewal then updates the host's addresses.
	lifetimeFence bool
	lastNotable   election.Instant // time of the last event that was not routine
	idle          bool             // lastNotable is more than idleAfter ago
	buf           []byte           // reused to format the next entry
	mu            sync.Mutex       // guards the fields below, which only the loop writes
	state         *fsm.State       // most recently applied state
	count         int
	rings         [2]logRing
}

type logRing struct {
	entries []logEntry
	bytes   int
}

// A logEntry is the formatted text of one event and its effects.
type logEntry struct {
	seq       int
	unixMicro int64
	text      string
}

// add records an event and the effects that it caused. ev is nil if they came from Abandon, the
// emergency release of all groups. Only the event loop calls add.
func (l *eventLog) add(now election.Instant, ev core.Event, effects []core.Effect) {
	if l.maxEntries == 0 {
		return
	}
	ring := &l.rings[1]
	if !l.isRoutine(ev, effects) {
		ring = &l.rings[0]
		l.lastNotable = now
	}
	l.idle = now.Sub(l.lastNotable) > idleAfter
	w := eventWriter{text: l.buf[:0], now: now, state: l.state, brief: l.idle}
	w.writeStep(ev, effects)
	l.buf = w.text
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = w.state
	l.count++
	ring.entries = append(ring.entries, logEntry{l.count, l.wallTime().UnixMicro(), string(w.text)})
	ring.bytes += len(timeFormat) + len(w.text)
	for len(ring.entries) > (l.maxEntries+1)/2 || ring.bytes > l.maxEntries*avgEntryBytes/2 {
		ring.bytes -= len(timeFormat) + len(ring.entries[0].text)
		ring.entries[0] = logEntry{}
		ring.entries = ring.entries[1:]
	}
}

// isRoutine reports whether an event is periodic and changed nothing: a lease renewal, a
// reconciliation of the host, or an advert sent or received.
func (l *eventLog) isRoutine(ev core.Event, effects []core.Effect) bool {
	switch ev := ev.(type) {
	case core.EventBatch:
		if slices.ContainsFunc(ev.Events, func(one core.Event) bool { return !l.isRoutine(one, nil) }) {
			return false
		}
	case core.TimerFired, core.Datagram, core.ReconcileResult, core.EnsureResult, core.AdvertReceived,
		core.UnicastAnnounced, core.ProblemChanged:
	default:
		return false
	}
	return !slices.ContainsFunc(effects, func(e core.Effect) bool {
		switch e := e.(type) {
		case core.SetFence:
			return e.Until == 0
		case core.Ensure:
			return !l.lifetimeFence
		case core.Send, core.RaftContact, core.Reconcile, core.Announce, core.AnnounceUnicast, core.Advertise:
			return false
		}
		return true
	})
}

const legend = `Recent events of this node, oldest first. The node's decisions follow each "->". Times are UTC; a signed time is relative
to the event. Zero values and empty lists are omitted. Lease renewals and adverts are retained for a shorter time
than other events, and are listed by name only while the node is otherwise idle.

`

// dump returns all entries as text, oldest first, with secrets redacted.
func (l *eventLog) dump() []byte {
	l.mu.Lock()
	entries := slices.Concat(l.rings[0].entries, l.rings[1].entries)
	state := l.state
	l.mu.Unlock()
	slices.SortFunc(entries, func(a, b logEntry) int { return a.seq - b.seq })
	var b bytes.Buffer
	b.WriteString(legend)
	for _, e := range entries {
		b.WriteString(time.UnixMicro(e.unixMicro).UTC().Format(timeFormat) + e.text)
	}
	var redactor redact.Redactor
	// Collect the configuration's secrets to redact them, because a logged error might contain the
	// URL of a health check.
	if state != nil {
		redact.Copy(&redactor, state.Revisions)
		redact.Copy(&redactor, state.Document)
	}
	return redactor.Scrub(b.Bytes())
}
