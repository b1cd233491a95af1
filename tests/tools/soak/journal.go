package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// An entry is one line of the journal.
type entry struct {
	Second float64 `json:"s"` // since the start
	Phase  int     `json:"phase"`
	What   string  `json:"what"` // do, done, undone, refused, skipped, phase, judged, …
	Fault  string  `json:"fault,omitempty"`
	Node   string  `json:"node,omitempty"`
	Peer   string  `json:"peer,omitempty"`
	HoldMS int64   `json:"hold_ms,omitempty"`
	Detail any     `json:"detail,omitempty"`
}

// A journal is a JSON Lines log. It is unbuffered, so that it is complete even if the soak is
// killed.
type journal struct {
	dir   string
	start lab.Instant

	mu   sync.Mutex
	file *os.File
	err  error // first write error
}

// newJournal creates the run's output directory in out, and the journal in it.
func newJournal(out string) (*journal, error) {
	dir := filepath.Join(out, "soak-"+time.Now().Format("20060102-150405"))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create the output directory: %w", err)
	}
	f, err := os.Create(filepath.Join(dir, "journal.jsonl"))
	if err != nil {
		return nil, fmt.Errorf("create the journal: %w", err)
	}
	return &journal{dir: dir, start: lab.Now(), file: f}, nil
}

// seconds converts an instant to seconds since the start of the run.
func (j *journal) seconds(at lab.Instant) float64 {
	return at.Sub(j.start).Round(100 * time.Microsecond).Seconds()
}

// add appends an entry. It is safe for concurrent use.
func (j *journal) add(e entry) {
	e.Second = j.seconds(lab.Now())
	line, err := json.Marshal(e)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err == nil {
		_, err = j.file.Write(append(line, '\n'))
	}
	if j.err == nil {
		j.err = err
	}
}

// close closes the journal, and returns the first write error if there was one.
func (j *journal) close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	err := j.file.Close()
	if j.err != nil {
		err = j.err
	}
	if err != nil {
		return fmt.Errorf("write the journal in %s: %w", j.dir, err)
	}
	return nil
}

// write writes v as JSON to the named file in the output directory.
func (j *journal) write(name string, v any) error {
	data, err := json.MarshalIndent(v, "", " ")
	if err == nil {
		err = os.WriteFile(filepath.Join(j.dir, name), append(data, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
