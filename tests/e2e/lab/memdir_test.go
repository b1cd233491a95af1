package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

func isMountPoint(t *testing.T, dir string) bool {
	t.Helper()
	var self, parent unix.Stat_t
	must.Do(t, errors.Join(unix.Stat(dir, &self), unix.Stat(filepath.Dir(dir), &parent)))
	return self.Dev != parent.Dev
}

func TestPersistMemoryDir(t *testing.T) {
	prepareMachine(t)
	dir := must.Get(newMemoryDir())(t)
	defer os.RemoveAll(dir)
	if !isMountPoint(t, dir) {
		t.Errorf("nothing is mounted on %s, want a tmpfs", dir)
	}
	log := filepath.Join(dir, "n1.log")
	must.Do(t, os.WriteFile(log, []byte("vip acquired"), 0o600))

	must.Do(t, persistMemoryDir(dir))
	if got, err := os.ReadFile(log); string(got) != "vip acquired" || isMountPoint(t, dir) {
		t.Errorf("after persistMemoryDir, the log has %q, %v; want the same text, outside a tmpfs", got, err)
	}
}

func TestCleanUpStaleMemoryDirs(t *testing.T) {
	inUse := NewForTest(t).Dir()
	exited := exec.Command("true")
	must.Do(t, exited.Run())
	stale := must.Get(os.MkdirTemp("", fmt.Sprintf("%s-%d-", namePrefix, exited.Process.Pid)))(t)
	must.Do(t, unix.Mount(namePrefix, stale, "tmpfs", 0, ""))

	must.Do(t, cleanUpStaleMemoryDirs())
	if _, err := os.Stat(stale); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat of the directory of an exited process = %v, want it removed", err)
	}
	if !isMountPoint(t, inUse) {
		t.Errorf("the directory of a running test, %s, was unmounted", inUse)
	}
}
