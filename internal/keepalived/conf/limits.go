package conf

import (
	"errors"
	"fmt"
	"io/fs"
)

// These limits bound the time and memory that reading one node's files takes. A small file can
// describe a huge one, and the daemon reads the file of any process that is called keepalived.
// docs/migrate.md lists them.
const (
	maxFile            = 4 << 20      // bytes of one file
	maxInput           = 16 << 20     // bytes of all files; a file counts each time it is included
	maxLookups         = 100_000      // paths and directory entries that include lines examine
	maxAlternatives    = 1000         // patterns that the braces of one include line stand for
	maxDepth           = 32           // depth of includes, and of definitions and repetitions
	maxExpandedLineLen = 64 << 10     // bytes of one line after expansion
	maxLines           = 200_000      // lines after expansion
	maxSteps           = 4 * maxLines // lines and names processed, also those that yield nothing
	maxExpanded        = 32 << 20     // bytes processed, including intermediate results
)

// A limit has the error message for one of the limits above.
type limit struct{ text, hint string }

const (
	hintExpansion = "check $NAME, ~SEQ and ~LST here, or import some of the instances at a time"
	hintIncludes  = "include fewer files, or use a narrower pattern"
)

var (
	inputLimit        = limit{fmt.Sprintf("the included files exceed the limit of %d MiB in total", maxInput>>20), hintIncludes}
	lookupLimit       = limit{fmt.Sprintf("the include lines exceed the limit of %d file name lookups", maxLookups), hintIncludes}
	alternativesLimit = limit{fmt.Sprintf("the braces of this include exceed the limit of %d alternatives", maxAlternatives), hintIncludes}
	includeDepthLimit = limit{fmt.Sprintf("includes are nested deeper than the limit of %d levels", maxDepth), "include the files from the main file"}
	depthLimit        = limit{fmt.Sprintf("$NAME, ~SEQ and ~LST are nested deeper than the limit of %d levels", maxDepth), "check that no definition refers to itself"}
	textLimit         = limit{fmt.Sprintf("this line expands beyond the limit of %d KiB", maxExpandedLineLen>>10), hintExpansion}
	linesLimit        = limit{fmt.Sprintf("the configuration expands beyond the limit of %d lines", maxLines), hintExpansion}
	stepsLimit        = limit{fmt.Sprintf("expansion exceeds the limit of %d lines and substitutions", maxSteps), hintExpansion}
	expandedLimit     = limit{fmt.Sprintf("expansion exceeds the limit of %d MiB of text", maxExpanded>>20), hintExpansion}
)

// stop ends the reading because a limit was exceeded. Only the first one is reported.
func (r *reader) stop(pos Pos, l limit) {
	if !r.stopped {
		r.stopped = true
		r.addError(pos, l.text, l.hint)
	}
}

// charge accounts for one step that processes size bytes, and stops the reading if that exceeds a
// limit.
func (r *reader) charge(pos Pos, size int) {
	r.steps++
	r.expanded += size
	switch {
	case r.steps > maxSteps:
		r.stop(pos, stepsLimit)
	case r.expanded > maxExpanded:
		r.stop(pos, expandedLimit)
	}
}

var errTooManyLookups = errors.New("too many file name lookups")

// A lookupFS counts the names that fs.Glob examines, and fails after maxLookups. It deliberately
// lacks a Glob method, which would bypass the count.
type lookupFS struct {
	fs.FS
	lookups int
}

func (f *lookupFS) exhausted() bool { return f.lookups > maxLookups }

// Stat implements fs.StatFS.
func (f *lookupFS) Stat(name string) (fs.FileInfo, error) {
	f.lookups++
	if f.exhausted() {
		return nil, errTooManyLookups
	}
	return fs.Stat(f.FS, name)
}

// ReadDir implements fs.ReadDirFS.
func (f *lookupFS) ReadDir(name string) ([]fs.DirEntry, error) {
	f.lookups++
	if f.exhausted() {
		return nil, errTooManyLookups
	}
	entries, err := fs.ReadDir(f.FS, name)
	f.lookups += len(entries)
	return entries, err
}
