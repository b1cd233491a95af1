package samples

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestWrite checks that a written file is read back byte for byte, is stored next to the other
// files of its test case, and is quoted if it has invisible content.
func TestWrite(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a.txtar")
	must.Do(t, os.WriteFile(path, []byte("The subject.\n\n-- web.yaml --\na: 1\n-- zoo.yaml --\nz: 1\n"), 0o644))
	texts := map[string]string{
		"web.txt":  "plain\n",
		"web.more": "\tand more ✓\n",
		"crlf":     "a\r\nb\r\n",
		"mark":     "\ufeffa\n",
		"cut":      "no line end",
		"latin1":   "caf\xe9\n",
		"space":    "a\u00a0b\n",
		"inner":    "-- x --\n",
		"zero":     "\x00",
	}
	for name, text := range texts {
		for range 2 {
			Read(t, dir).Compare(t, path, name, []byte(text), true)
		}
	}
	set := Read(t, dir)
	for name, text := range texts {
		set.Compare(t, path, name, []byte(text), false)
	}
	b := must.Get(os.ReadFile(path))(t)
	got := string(b)
	if !strings.HasPrefix(got, "The subject.\n\n-- web.yaml --\na: 1\n-- web.") ||
		strings.Count(got, quotedSuffix+" --\n") != 7 ||
		!strings.Contains(got, "-- crlf (quoted) --\n\"a\\r\\n\"\n\"b\\r\\n\"\n") {
		t.Errorf("want an archive with the web.* files right after web.yaml, 7 quoted files, and crlf quoted line "+
			"by line; got:\n%s", got)
	}
	set.Compare(t, path, "web.txt", nil, true)
	if set := Read(t, dir); set.Archive("web.txt") != "" || set.Archive("web.more") != path ||
		len(set.MapFS) != len(texts)+1 {
		t.Errorf("after an update of web.txt with empty output: Archive(web.txt) = %q, Archive(web.more) = %q, %d "+
			"files; want \"\", %q, %d files",
			set.Archive("web.txt"), set.Archive("web.more"), len(set.MapFS), path, len(texts)+1)
	}
}
