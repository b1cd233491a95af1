// Package samples reads test data of which there are hundreds of small files: they lie in a few archives, one for each subject.
//
// An archive NAME.txtar is text: a comment, and then each file behind a line "-- NAME --". What such a file cannot hold, or
// a reader would not see (line ends of Windows, a byte-order mark, bytes that are no UTF-8, no line end at the end), is written
// behind "-- NAME (quoted) --", as one Go string for each line.
package samples

import (
	"bytes"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"
	"golang.org/x/tools/txtar"

	"github.com/quorate/quorate/tests/testutil/must"
)

const quotedSuffix = " (quoted)"

// A Set is the files of all archives in one folder, as a file system.
type Set struct {
	fstest.MapFS
	archives map[string]string // by the name of a file
}

// Read reads the archives in a folder.
func Read(t testing.TB, dir string) *Set {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.txtar"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s has no *.txtar, error %v", dir, err)
	}
	s := &Set{MapFS: fstest.MapFS{}, archives: map[string]string{}}
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		must.Do(t, err)
		for _, f := range archive.Files {
			name, isQuoted := strings.CutSuffix(f.Name, quotedSuffix)
			if isQuoted {
				if f.Data, err = unquote(f.Data); err != nil {
					t.Fatalf("%s: %s: %v", path, f.Name, err)
				}
			}
			if other, twice := s.archives[name]; twice {
				t.Fatalf("%s is in %s and in %s: give one another name", name, other, path)
			}
			s.MapFS[name], s.archives[name] = &fstest.MapFile{Data: f.Data, Mode: 0o644}, path
		}
	}
	return s
}

// Files yields the name and text of the files that match a pattern, by name.
func (s *Set) Files(t testing.TB, pattern string) iter.Seq2[string, []byte] {
	t.Helper()
	names, err := s.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no file in the archives is like %s, error %v", pattern, err)
	}
	return func(yield func(string, []byte) bool) {
		for _, name := range names {
			if !yield(name, s.MapFS[name].Data) {
				return
			}
		}
	}
}

// Archive is the archive that a file lies in.
func (s *Set) Archive(name string) string { return s.archives[name] }

// Compare compares what a test got with the file that has what is expected. Where nothing is expected there is no such file.
// With update it writes that file into the archive instead.
func (s *Set) Compare(t testing.TB, archive, name string, got []byte, update bool) {
	t.Helper()
	if update {
		must.Do(t, updateArchive(archive, name, got))
		return
	}
	var want []byte
	if f := s.MapFS[name]; f != nil {
		want = f.Data
	}
	if d := udiff.Unified(archive+": "+name, "got", string(want), string(got)); d != "" {
		t.Errorf("not as expected; if it is as good: go test -run '%s$' -update\n%s", t.Name(), d)
	}
}

// write puts a file into an archive, in the place that it has or behind those of its case, and takes it out if it is empty.
func updateArchive(path, name string, data []byte) error {
	archive, err := txtar.ParseFile(path)
	if err != nil {
		return err
	}
	idx := len(archive.Files)
	for i, f := range archive.Files {
		if strings.TrimSuffix(f.Name, quotedSuffix) == name {
			archive.Files = slices.Delete(archive.Files, i, i+1)
			idx = i
			break
		}
		if caseName(f.Name) == caseName(name) {
			idx = i + 1
		}
	}
	if len(data) > 0 {
		archive.Files = slices.Insert(archive.Files, idx, encodeFile(name, data))
	}
	return os.WriteFile(path, txtar.Format(archive), 0o644)
}

// caseOf is the name of the case that a file belongs to: NAME of NAME.yaml, NAME.txt and NAME.n1.conf.
func caseName(file string) string {
	name, _, _ := strings.Cut(file, ".")
	return name
}

// file is a file as its archive has it.
func encodeFile(name string, data []byte) txtar.File {
	f := txtar.File{Name: name, Data: data}
	if alone := txtar.Parse(txtar.Format(&txtar.Archive{Files: []txtar.File{f}})); len(alone.Files) == 1 && bytes.Equal(alone.Files[0].Data, data) && isPrintable(data) {
		return f
	}
	var b bytes.Buffer
	for line := range bytes.Lines(data) {
		fmt.Fprintf(&b, "%q\n", line)
	}
	return txtar.File{Name: name + quotedSuffix, Data: b.Bytes()}
}

// visible reports whether a reader sees all that is there.
func isPrintable(data []byte) bool {
	return utf8.Valid(data) && !bytes.ContainsFunc(data, func(r rune) bool { return r != '\n' && r != '\t' && !strconv.IsPrint(r) })
}

func unquote(lines []byte) ([]byte, error) {
	var out []byte
	for line := range strings.Lines(string(lines)) {
		text, err := strconv.Unquote(strings.TrimSuffix(line, "\n"))
		if err != nil {
			return nil, fmt.Errorf("%q is no Go string: %w", line, err)
		}
		out = append(out, text...)
	}
	return out, nil
}
