package api

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestListenIgnoresLocksOfOtherUsers(t *testing.T) {
	hold := func(t *testing.T, name string) {
		f := must.Get(os.Open(name))(t)
		t.Cleanup(func() { f.Close() })
		must.Do(t, unix.Flock(int(f.Fd()), unix.LOCK_SH))
	}
	for name, prepare := range map[string]func(t *testing.T, lockFile string){
		"locked directory": func(t *testing.T, lockFile string) { hold(t, filepath.Dir(lockFile)) },
		"readable lock file": func(t *testing.T, lockFile string) {
			must.Do(t, os.WriteFile(lockFile, nil, 0o600))
			must.Do(t, os.Chmod(lockFile, 0o644))
			hold(t, lockFile)
		},
		"lock file of another user": func(t *testing.T, lockFile string) {
			must.Do(t, os.WriteFile(lockFile, nil, 0o600))
			if err := os.Chown(lockFile, os.Geteuid()+1, -1); err != nil {
				t.Skipf("needs root to change the owner of a file: %v", err)
			}
			hold(t, lockFile)
		},
		"pipe": func(t *testing.T, lockFile string) { must.Do(t, unix.Mkfifo(lockFile, 0o600)) },
		"link": func(t *testing.T, lockFile string) { must.Do(t, os.Symlink(".", lockFile)) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "s")
			prepare(t, path+bindLockSuffix)
			done := make(chan error, 1)
			go func() {
				l, err := ListenUnix(path)
				if err == nil {
					err = l.Close()
				}
				done <- err
			}()
			select {
			case err := <-done:
				must.Do(t, err)
			case <-time.After(10 * time.Second):
				t.Error("ListenUnix() still waits after 10 s, want it to return at once")
			}
		})
	}
}

func TestLockSocketPathIsExclusive(t *testing.T) {
	dir := t.TempDir()
	var holders atomic.Int32
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 25 {
				unlock := lockSocketPath(filepath.Join(dir, "s"))
				if n := holders.Add(1); n != 1 {
					t.Errorf("the lock has %d holders, want 1", n)
				}
				time.Sleep(100 * time.Microsecond)
				holders.Add(-1)
				unlock()
			}
		})
	}
	wg.Wait()
	if left := must.Get(os.ReadDir(dir))(t); len(left) > 0 {
		t.Errorf("files after the last unlock = %v, want none", left)
	}
}
