package hooks

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/internal/agent/core"
)

// flushTimeout is how long a daemon that is exiting waits for a slow disk to store the record.
const flushTimeout = 2 * time.Second

// storedRecord is the format of the file. Unknown fields are ignored, so later versions can add some.
type storedRecord struct {
	Index       uint64   `json:"index"`
	Own         []string `json:"own,omitempty"`
	ClusterWide []string `json:"cluster_wide,omitempty"`
	Unstarted   []string `json:"unstarted,omitempty"`
	// The remaining fields are those of a core.AddressRecord.
	Boot          election.BootID         `json:"boot,omitzero"`
	LostAddresses map[string][]netip.Addr `json:"lost_addresses,omitempty"`
	HookAddresses map[string][]netip.Addr `json:"hook_addresses,omitempty"`
}

func newStoredRecord(r core.ServiceRecord) storedRecord {
	return storedRecord{
		Index:         r.Index,
		Own:           r.Own,
		ClusterWide:   r.ClusterWide,
		Unstarted:     r.Unstarted,
		Boot:          r.Addresses.Boot,
		LostAddresses: r.Addresses.Lost,
		HookAddresses: r.Addresses.FromHooks,
	}
}

func (s storedRecord) record() core.ServiceRecord {
	return core.ServiceRecord{
		Index:       s.Index,
		Own:         s.Own,
		ClusterWide: s.ClusterWide,
		Unstarted:   s.Unstarted,
		Addresses:   core.AddressRecord{Boot: s.Boot, Lost: s.LostAddresses, FromHooks: s.HookAddresses},
	}
}

// A RecordFile stores a core.ServiceRecord. It is safe for concurrent use.
type RecordFile struct {
	path    string
	log     *slog.Logger
	replace func(path string, content []byte, mode fs.FileMode) error // replaced in tests

	mu      sync.Mutex
	pending *core.ServiceRecord // the newest record that is not being written yet
	written chan struct{}       // closed when the writer has finished; nil if none is running
	failing bool                // the last write has failed; used only by the writer
}

// NewRecordFile returns the RecordFile at path, which need not exist.
func NewRecordFile(path string, log *slog.Logger) *RecordFile {
	return &RecordFile{path: path, log: log, replace: durable.Replace}
}

// Load returns the stored record. If there is none or it is unreadable, Load returns the zero record,
// with which the core relies on the history of the groups.
func (f *RecordFile) Load() core.ServiceRecord {
	var stored storedRecord
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	if err == nil {
		return stored.record()
	}
	if !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("cannot read which services may be running and which addresses are lost; ignoring the file",
			"file", f.path, "error", err)
	}
	return core.ServiceRecord{}
}

// Save stores a record in the background. If the disk is slow, only the newest record is written.
func (f *RecordFile) Save(record core.ServiceRecord) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = &record
	if f.written == nil {
		f.written = make(chan struct{})
		go f.writePending()
	}
}

// Flush waits until the last record has been written, for at most flushTimeout.
func (f *RecordFile) Flush() {
	f.mu.Lock()
	written := f.written
	f.mu.Unlock()
	if written == nil {
		return
	}
	select {
	case <-written:
	case <-time.After(flushTimeout):
	}
}

func (f *RecordFile) writePending() {
	for record := f.takePending(); record != nil; record = f.takePending() {
		f.write(*record)
	}
}

// takePending returns the next record to write. If there is none, the writer must exit.
func (f *RecordFile) takePending() *core.ServiceRecord {
	f.mu.Lock()
	defer f.mu.Unlock()
	record := f.pending
	f.pending = nil
	if record == nil {
		close(f.written)
		f.written = nil
	}
	return record
}

func (f *RecordFile) write(record core.ServiceRecord) {
	text, _ := json.Marshal(newStoredRecord(record)) // encoding a storedRecord cannot fail
	err := f.replace(f.path, append(text, '\n'), 0o600)
	if err != nil && !f.failing {
		f.log.Warn("cannot store which services may be running and which addresses are lost",
			"file", f.path, "error", err)
	}
	f.failing = err != nil
	if err != nil {
		// The old record may say that a running service is stopped. Removal works even on a full disk.
		_ = os.Remove(f.path)
	}
}
