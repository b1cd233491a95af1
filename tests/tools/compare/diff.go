package main

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
)

// A result is the comparison of all runs of one simulator.
type result struct {
	identical                int // number of runs
	assignments, fenceWrites int // in the identical runs
	added                    int // number of runs that the base lacks, such as those of a new test
	differences              []difference
}

// A difference is the first decision in which the two logs of a run differ.
type difference struct {
	run, replay string
	base, other string
}

// Shown in a difference in place of a decision.
const (
	endOfRun   = "(no further decision)"
	missingRun = "(the run is missing)"
)

// compareLogs compares two directories that package decisionlog has written. Every run of base must
// also be in other.
func compareLogs(base, other fs.FS) (result, error) {
	baseFiles, baseErr := fs.Glob(base, "*.gz")
	otherFiles, otherErr := fs.Glob(other, "*.gz")
	if err := errors.Join(baseErr, otherErr); err != nil {
		return result{}, err
	}
	res := result{added: len(otherFiles)}
	for _, file := range baseFiles {
		if err := res.compareRun(base, other, file); err != nil {
			return result{}, fmt.Errorf("read %s: %w", file, err)
		}
	}
	if len(res.differences) == 0 && (res.assignments == 0 || res.fenceWrites == 0) {
		return result{}, fmt.Errorf("nothing to compare: the base recorded %d runs, %d assignments and %d fence writes",
			res.identical, res.assignments, res.fenceWrites)
	}
	return res, nil
}

func (r *result) compareRun(base, other fs.FS, file string) error {
	replay, want, err := readLog(base, file)
	if err != nil {
		return err
	}
	diff := difference{run: strings.TrimSuffix(file, ".gz"), replay: replay}
	_, got, err := readLog(other, file)
	if errors.Is(err, fs.ErrNotExist) {
		diff.base, _ = nextDecision(want)
		diff.other = missingRun
		r.differences = append(r.differences, diff)
		return nil
	}
	if err != nil {
		return err
	}
	r.added--
	if got == want {
		r.identical++
		r.assignments += strings.Count(want, " assign ")
		r.fenceWrites += strings.Count(want, " fence ")
		return nil
	}
	for diff.base == diff.other && (want != "" || got != "") {
		diff.base, want = nextDecision(want)
		diff.other, got = nextDecision(got)
	}
	r.differences = append(r.differences, diff)
	return nil
}

func nextDecision(decisions string) (first, rest string) {
	if decisions == "" {
		return endOfRun, ""
	}
	first, rest, _ = strings.Cut(decisions, "\n")
	return first, rest
}

// readLog returns the command that replays a run, and the run's decisions, one per line.
func readLog(dir fs.FS, file string) (replay, decisions string, err error) {
	f, err := dir.Open(file)
	if err != nil {
		return "", "", err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return "", "", err
	}
	text, err := io.ReadAll(z)
	replay, decisions, _ = strings.Cut(string(text), "\n")
	return replay, decisions, err
}

func (r result) print(w io.Writer, pkg string) {
	for _, d := range r.differences {
		fmt.Fprintf(w, "%s differs\n  base:   %s\n  other:  %s\n  replay: %s\n", d.run, d.base, d.other, d.replay)
	}
	fmt.Fprintf(w, "%s: %d runs differ; %d are identical, with %d assignments and %d fence writes\n",
		pkg, len(r.differences), r.identical, r.assignments, r.fenceWrites)
	if r.added > 0 {
		fmt.Fprintf(w, "%s: %d runs were not compared, because the base lacks them\n", pkg, r.added)
	}
}
