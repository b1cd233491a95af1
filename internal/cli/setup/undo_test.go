package setup

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestRemoveNodeFilesKeepsForeignFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		file string
		cfg  config.Config
		want []string
	}{
		"usual files":    {"file", config.Config{DataDir: "dir", KeyFile: "link"}, []string{"dir", "link", "file"}},
		"pipes":          {"pipe", config.Config{DataDir: "pipe", KeyFile: "pipe"}, nil},
		"key directory":  {"pipe", config.Config{KeyFile: "dir"}, nil},
		"standard input": {"stdin", config.Config{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			f := must.Get(os.Create("file"))(t)
			defer f.Close()
			must.Do(t, os.Mkdir("dir", 0o700))
			must.Do(t, syscall.Mkfifo("pipe", 0o600))
			must.Do(t, os.Symlink("file", "link"))
			must.Do(t, os.Symlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), "stdin"))
			if got, err := RemoveNodeFiles(tc.file, &tc.cfg); err != nil || !slices.Equal(got, tc.want) {
				t.Errorf("RemoveNodeFiles() removed %q, %v; want %q", got, err, tc.want)
			}
		})
	}
}
