package durable

import (
	"os"
	"path/filepath"
	"syscall"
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

func TestReplaceCreatesTargetOfDanglingLink(t *testing.T) {
	t.Chdir(t.TempDir())
	must.Do(t, os.MkdirAll("a/b", 0o700))
	must.Do(t, os.Symlink("a/b", "dir"))
	must.Do(t, os.Symlink("../file", "a/b/second"))
	must.Do(t, os.Symlink("dir/second", "first"))
	must.Do(t, Replace("first", []byte("text"), 0o600))
	if got, err := os.ReadFile("a/file"); err != nil || string(got) != "text" {
		t.Errorf(`after Replace(dangling link), its target contains %q, %v; want "text"`, got, err)
	}
}

func TestReplaceKeepsOtherTypes(t *testing.T) {
	t.Chdir(t.TempDir())
	must.Do(t, syscall.Mkfifo("pipe", 0o600))
	must.Do(t, syscall.Mknod("socket", syscall.S_IFSOCK|0o600, 0))
	must.Do(t, os.Mkdir("directory", 0o700))
	must.Do(t, os.Symlink("pipe", "link-to-pipe"))
	must.Do(t, os.Symlink("loop", "loop"))
	must.Do(t, os.Symlink("missing/file", "link-into-missing-directory"))
	for _, e := range must.Get(os.ReadDir("."))(t) {
		if err := Replace(e.Name(), nil, 0o600); err == nil {
			t.Errorf("Replace(%s) = nil, want an error", e.Name())
		}
		if got := must.Get(os.Lstat(e.Name()))(t).Mode().Type(); got != e.Type() {
			t.Errorf("type of %s after Replace = %v, want %v", e.Name(), got, e.Type())
		}
	}
}
