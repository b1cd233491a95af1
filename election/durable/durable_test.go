package durable

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestReplace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "key")
	link := filepath.Join(dir, "link")
	must.Do(t, os.Symlink("key", link))
	for _, path := range []string{file, link} {
		text := "by " + path
		must.Do(t, Replace(path, []byte(text), 0o640))
		got, err := os.ReadFile(file)
		if err != nil || string(got) != text {
			t.Errorf("after Replace(%s), the file contains %q, %v; want %q", path, got, err, text)
		}
	}
	info, err := os.Lstat(link)
	if err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Errorf("Lstat(link) after Replace = %v, %v; want it to remain a symbolic link", info, err)
	}
	if mode := must.Get(os.Stat(file))(t).Mode(); mode.Perm() != 0o640 {
		t.Errorf("file mode after Replace = %v, want 0640", mode)
	}
	if err := Replace(filepath.Join(dir, "missing", "key"), nil, 0o600); err == nil {
		t.Error("Replace() in a missing directory = nil, want an error")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 2 {
		t.Errorf("directory entries after Replace = %v, %v; want only the file and the link", left, err)
	}
}
