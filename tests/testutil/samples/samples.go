// Package samples reads test data that consists of hundreds of small files, stored in one txtar
// archive per subject.
//
// An archive NAME.txtar is a text file with a comment followed by the files, each introduced by a
// line "-- NAME --". Some content cannot be stored in that format or would be invisible: Windows
// line endings, a byte order mark, invalid UTF-8, or a missing final newline. Such a file is
// introduced by "-- NAME (quoted) --" and stored as one Go string literal per line.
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

// A Set presents the files of all archives in one directory as a file system.
type Set struct {
	fstest.MapFS
	archives map[string]string // archive path, by file name
}

// Read reads all archives in dir.
func Read(t testing.TB, dir string) *Set {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.txtar"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no *.txtar archive in %s (error: %v), want at least one", dir, err)
	}
	s := &Set{MapFS: fstest.MapFS{}, archives: map[string]string{}}
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		must.Do(t, err)
		for _, f := range archive.Files {
			name, isQuoted := strings.CutSuffix(f.Name, quotedSuffix)
			if isQuoted {
				if f.Data, err = unquote(f.Data); err != nil {
					t.Fatalf("%s: cannot unquote the file %s: %v", path, f.Name, err)
				}
			}
			if other, duplicate := s.archives[name]; duplicate {
				t.Fatalf("the file name %s appears in both %s and %s, want unique names: rename one", name, other, path)
			}
			s.MapFS[name] = &fstest.MapFile{Data: f.Data, Mode: 0o644}
			s.archives[name] = path
		}
	}
	return s
}

// Files yields the name and content of each file that matches pattern, in name order. It fails the
// test if no file matches.
func (s *Set) Files(t testing.TB, pattern string) iter.Seq2[string, []byte] {
	t.Helper()
	names, err := s.Glob(pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no file in the archives matches %s (error: %v), want at least one", pattern, err)
	}
	return func(yield func(string, []byte) bool) {
		for _, name := range names {
			if !yield(name, s.MapFS[name].Data) {
				return
			}
		}
	}
}

// Archive returns the path of the archive that contains the named file.
func (s *Set) Archive(name string) string { return s.archives[name] }

// Compare compares got with the named golden file. A missing file stands for empty output. If
// update is set, Compare writes got to the archive instead.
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
		t.Errorf("output differs from the golden file; if the change is intended, run: go test -run '%s$' -update\n%s",
			t.Name(), d)
	}
}

// updateArchive stores a file in the archive at path. An existing file keeps its position, and a
// new one goes after the other files of its test case. If data is empty, the file is removed.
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

// caseName returns the test case that a file belongs to, which is NAME for NAME.yaml, NAME.txt and
// NAME.n1.conf.
func caseName(file string) string {
	name, _, _ := strings.Cut(file, ".")
	return name
}

// encodeFile returns the archive entry for a file, quoted if necessary.
func encodeFile(name string, data []byte) txtar.File {
	f := txtar.File{Name: name, Data: data}
	parsed := txtar.Parse(txtar.Format(&txtar.Archive{Files: []txtar.File{f}}))
	roundTrips := len(parsed.Files) == 1 && bytes.Equal(parsed.Files[0].Data, data)
	if roundTrips && isPrintable(data) {
		return f
	}
	var b bytes.Buffer
	for line := range bytes.Lines(data) {
		fmt.Fprintf(&b, "%q\n", line)
	}
	return txtar.File{Name: name + quotedSuffix, Data: b.Bytes()}
}

// isPrintable reports whether data is valid UTF-8 and consists only of printable characters, tabs
// and newlines.
func isPrintable(data []byte) bool {
	return utf8.Valid(data) &&
		!bytes.ContainsFunc(data, func(r rune) bool { return r != '\n' && r != '\t' && !strconv.IsPrint(r) })
}

func unquote(lines []byte) ([]byte, error) {
	var out []byte
	for line := range strings.Lines(string(lines)) {
		text, err := strconv.Unquote(strings.TrimSuffix(line, "\n"))
		if err != nil {
			return nil, fmt.Errorf("%q is not a Go string literal: %w", line, err)
		}
		out = append(out, text...)
	}
	return out, nil
}
