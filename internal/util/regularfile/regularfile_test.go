package regularfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// Kubernetes mounts each file of a Secret as a link that leads through a link to a directory.
func TestReadFollowsLinks(t *testing.T) {
	t.Chdir(t.TempDir())
	must.Do(t, os.Mkdir("..2026", 0o700))
	must.Do(t, os.WriteFile("..2026/ca.crt", []byte("text"), 0o600))
	must.Do(t, os.Symlink("..2026", "..data"))
	must.Do(t, os.Symlink("..data/ca.crt", "ca.crt"))
	if got, err := Read("ca.crt"); err != nil || string(got) != "text" {
		t.Errorf(`Read(link) = %q, %v; want "text"`, got, err)
	}
	if _, err := Read("missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Read(missing file) = %v, want ErrNotExist", err)
	}
}

func TestReadRejectsOtherTypes(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	must.Do(t, syscall.Mknod(filepath.Join(dir, "socket"), syscall.S_IFSOCK|0o600, 0))
	must.Do(t, os.Symlink("pipe", filepath.Join(dir, "link")))
	for name, kind := range map[string]string{"pipe": "a pipe", "link": "a pipe", "socket": "a socket", ".": "a directory"} {
		path := filepath.Join(dir, name)
		want := path + ": is " + kind + ", not a regular file"
		if _, err := Read(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%s) = %v, want an error that contains %q", name, err, want)
		}
	}
}
