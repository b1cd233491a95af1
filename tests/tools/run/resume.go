package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// passedFile lists the tests that have passed in the last make test-all, for make resume.
const passedFile = "out/passed"

// passed is the set of the lines in passedFile. A line has the form "STEP PACKAGE" if the whole
// package has passed, or "STEP PACKAGE TEST".
type passed map[string]bool

// allTests takes the place of a test if a package has failed although none of its tests has. All of
// them then have to run again.
const allTests = "*"

// openPassed opens passedFile for writing. With resume, it keeps the file's contents and returns
// them.
func openPassed(resume bool) (f *os.File, before passed, err error) {
	mode := os.O_TRUNC
	if resume {
		mode = os.O_APPEND
		text, err := os.ReadFile(passedFile)
		if err != nil {
			return nil, nil, fmt.Errorf("there is no run to resume; start one with make test-all: %w", err)
		}
		before = parsePassed(string(text))
	}
	if err := os.MkdirAll(filepath.Dir(passedFile), 0o755); err != nil {
		return nil, nil, err
	}
	f, err = os.OpenFile(passedFile, mode|os.O_CREATE|os.O_WRONLY, 0o644)
	return f, before, err
}

func parsePassed(text string) passed {
	all := passed{}
	for line := range strings.Lines(text) {
		all[strings.TrimSpace(line)] = true
	}
	return all
}

// remaining returns the invocations that are left of a step: one for each package that has passed
// in part, and one for all packages of which nothing has passed.
func (p passed) remaining(s step) (calls []step) {
	rest := s
	rest.packages = nil
	for _, pkg := range s.packages {
		var tests []string
		for line := range p {
			if test, ok := strings.CutPrefix(line, s.name+" "+pkg+" "); ok {
				tests = append(tests, test)
			}
		}
		switch {
		case p[s.name+" "+pkg]:
		case len(tests) == 0 || slices.Contains(tests, allTests):
			rest.packages = append(rest.packages, pkg)
		default:
			slices.Sort(tests)
			alone := s
			alone.packages = []string{pkg}
			alone.skip = slices.Concat(s.skip, tests)
			calls = append(calls, alone)
		}
	}
	if len(rest.packages) > 0 {
		calls = append(calls, rest)
	}
	return calls
}
