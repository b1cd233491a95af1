// Package recorded reads and writes the file of recorded seeds. Each line has the form
// "RULE SEED TEST", and names a run of a test in tests/sim that detects a mutant, or that once
// found a defect.
package recorded

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// File is the path of the file, relative to tests/sim.
const File = "mutants/testdata/seeds.txt"

// A Run is one line of the file.
type Run struct {
	Rule string // the safety rule whose mutant the run detects, or "failed"
	Seed uint64
	Test string
}

// IsRegression reports whether the run was recorded because it once failed.
func (r Run) IsRegression() bool { return r.Rule == "failed" }

// Read returns the runs in the file at path.
func Read(path string) ([]Run, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var runs []Run
	for line := range strings.Lines(string(text)) {
		var r Run
		if _, err := fmt.Sscan(line, &r.Rule, &r.Seed, &r.Test); err != nil {
			return nil, fmt.Errorf("%s:%d: cannot parse %q, want \"RULE SEED TEST\": %w", path, len(runs)+1, line, err)
		}
		runs = append(runs, r)
	}
	return runs, nil
}

// Write replaces the file at path with the sorted lines of the given runs.
func Write(path string, runs []Run) error {
	var lines []string
	for _, r := range runs {
		lines = append(lines, fmt.Sprintf("%s %d %s\n", r.Rule, r.Seed, r.Test))
	}
	slices.Sort(lines)
	return os.WriteFile(path, []byte(strings.Join(lines, "")), 0o644)
}
