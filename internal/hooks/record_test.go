package hooks

import (
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
)

func newRecordFile(t *testing.T) *RecordFile {
	return NewRecordFile(filepath.Join(t.TempDir(), "services"), slog.New(slog.DiscardHandler))
}

func wantRecord(t *testing.T, f *RecordFile, when string, want core.ServiceRecord) {
	t.Helper()
	if diff := cmp.Diff(want, f.Load()); diff != "" {
		t.Errorf("Load() %s differs (-want +got):\n%s", when, diff)
	}
}

func TestRecordFormat(t *testing.T) {
	f := newRecordFile(t)
	wantRecord(t, f, "without a file", core.ServiceRecord{})
	text := `{"index":7,"own":["a"],"cluster_wide":["b"],"unstarted":["c"],"of_a_later_version":1}`
	must.Do(t, os.WriteFile(f.path, []byte(text), 0o600))
	wantRecord(t, f, "of a later version's file",
		core.ServiceRecord{Index: 7, Own: []string{"a"}, ClusterWide: []string{"b"}, Unstarted: []string{"c"}})
	must.Do(t, os.WriteFile(f.path, []byte(`{"index":7,"own":3}`), 0o600))
	wantRecord(t, f, "of a damaged file", core.ServiceRecord{})
}

func TestRecordKeepsAddresses(t *testing.T) {
	f := newRecordFile(t)
	want := core.ServiceRecord{Index: 7, Addresses: core.AddressRecord{
		Boot:      election.BootID{1, 2},
		Lost:      map[string][]netip.Addr{"eth0": {netip.MustParseAddr("192.0.2.1")}},
		FromHooks: map[string][]netip.Addr{"eth1": {netip.MustParseAddr("198.51.100.1")}},
	}}
	f.Save(want)
	f.Flush()
	wantRecord(t, f, "after Save", want)
	must.Do(t, os.WriteFile(f.path, []byte(`{"index":7,"lost_addresses":{"eth0":["192.0"]}}`), 0o600))
	wantRecord(t, f, "of a file with a damaged address", core.ServiceRecord{})
}

func TestSaveDoesNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRecordFile(t)
		replace := f.replace
		diskReturns := make(chan struct{})
		writes := 0
		f.replace = func(path string, content []byte, mode fs.FileMode) error {
			<-diskReturns
			writes++
			return replace(path, content, mode)
		}
		for i := range uint64(100) {
			f.Save(core.ServiceRecord{Index: i + 1, Own: []string{"web"}})
			synctest.Wait()
		}
		f.Flush() // gives up
		close(diskReturns)
		f.Flush()
		wantRecord(t, f, "after the disk has returned", core.ServiceRecord{Index: 100, Own: []string{"web"}})
		if writes != 2 {
			t.Errorf("writes of 100 records = %d, want 2: the first and the last", writes)
		}
	})
}

func TestFailedWriteRemovesOutdatedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRecordFile(t)
		f.Save(core.ServiceRecord{Index: 7})
		f.Flush()
		f.replace = func(string, []byte, fs.FileMode) error { return syscall.ENOSPC }
		f.Save(core.ServiceRecord{Index: 7, Own: []string{"web"}})
		f.Flush()
		wantRecord(t, f, "after a write to a full disk", core.ServiceRecord{})
	})
}
