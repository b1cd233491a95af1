package conf

import (
	"errors"
	"fmt"
	"io/fs"
)

// These limits bound the time and memory spent on one node's files. A small file can expand into a
// huge one, and the daemon reads the configuration of any process named keepalived. All limits are
// listed in docs/maintainers/import.md.
const (
	maxFile            = 4 << 20  // bytes per file
	maxInput           = 16 << 20 // bytes in all files, counting each inclusion
	maxLookups         = 100_000  // paths and directory entries examined for includes
	maxAlternatives    = 1000     // patterns from the brace expansion of one include
	maxDepth           = 32       // nesting of includes, and of definitions and loops
	maxExpandedLineLen = 64 << 10 // bytes per line after expansion
	maxLines           = 200_000  // lines after expansion
	// Lines and variables processed, including those that produce no output.
	maxSteps    = 4 * maxLines
	maxExpanded = 32 << 20 // bytes processed, including intermediate results
)

// A limit holds the error text and hint for exceeding one of the limits above.
type limit struct{ text, hint string }

const (
	hintExpansion = "check $NAME, ~SEQ and ~LST here, or import fewer instances at a time"
	hintIncludes  = "include fewer files, or use a narrower pattern"
)

var (
	inputLimit = limit{fmt.Sprintf("the included files exceed the limit of %d MiB in total", maxInput>>20),
		hintIncludes}
	lookupLimit = limit{fmt.Sprintf("the include lines exceed the limit of %d file name lookups", maxLookups),
		hintIncludes}
	alternativesLimit = limit{fmt.Sprintf("the braces of this include exceed the limit of %d alternatives",
		maxAlternatives), hintIncludes}
	includeDepthLimit = limit{fmt.Sprintf("includes are nested deeper than the limit of %d levels", maxDepth),
		"include the files from the main file"}
	depthLimit = limit{fmt.Sprintf("$NAME, ~SEQ and ~LST are nested deeper than the limit of %d levels",
		maxDepth), "check that no definition refers to itself"}
	textLimit = limit{fmt.Sprintf("this line expands beyond the limit of %d KiB", maxExpandedLineLen>>10),
		hintExpansion}
	linesLimit = limit{fmt.Sprintf("the configuration expands beyond the limit of %d lines", maxLines),
		hintExpansion}
	stepsLimit = limit{fmt.Sprintf("expansion exceeds the limit of %d lines and substitutions", maxSteps),
		hintExpansion}
	expandedLimit = limit{fmt.Sprintf("expansion exceeds the limit of %d MiB of text", maxExpanded>>20),
		hintExpansion}
)

// stop aborts reading because a limit was exceeded. Only the first such limit is reported.
func (r *reader) stop(pos Pos, l limit) {
	if !r.stopped {
		r.stopped = true
		r.addError(pos, l.text, l.hint)
	}
}

// charge accounts for one step that processes size bytes, and aborts reading if that exceeds a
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
