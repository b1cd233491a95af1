package stale

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestRecordExitError(t *testing.T) {
	runDir := t.TempDir()
	cfg := &config.Config{Socket: filepath.Join(runDir, "s"), DataDir: t.TempDir()}
	expect := func(when, want string) {
		t.Helper()
		if got, err := readExitError(cfg); got != want || err != nil {
			t.Errorf("readExitError() %s = %q, %v; want %q", when, got, err, want)
		}
	}

	RecordExitError(cfg, errors.New("first"))
	expect("after a failed first start", "first")
	if entries := must.Get(os.ReadDir(cfg.DataDir))(t); len(entries) > 0 {
		t.Errorf("data_dir contains %v after a failed first start, want it to stay empty", entries)
	}

	must.Do(t, os.WriteFile(filepath.Join(cfg.DataDir, "instance"), nil, 0o600))
	RecordExitError(cfg, errors.New("second"))
	must.Do(t, os.RemoveAll(runDir))
	must.Do(t, os.Mkdir(runDir, 0o755))
	expect("after a reboot", "second")

	RecordExitError(cfg, errors.New("third"))
	RecordExitError(cfg, nil)
	expect("after a successful start", "")

	listener := must.Get(net.Listen("unix", cfg.Socket))(t)
	defer listener.Close()
	RecordExitError(cfg, errors.New("fourth"))
	expect("after a second daemon failed beside a running one", "")
}

// Beside a socket in /tmp, any user can create a pipe with the name of the file.
func TestReadExitErrorRejectsPipe(t *testing.T) {
	cfg := &config.Config{Socket: filepath.Join(t.TempDir(), "s")}
	must.Do(t, syscall.Mkfifo(exitErrorPaths(cfg)[0], 0o600))
	if got, err := readExitError(cfg); err == nil {
		t.Errorf("readExitError() with a pipe = %q, nil; want an error", got)
	}
}
