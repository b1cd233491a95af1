package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// importerBudget is the time after which make changed starts no more tests of importing packages.
const importerBudget = 20 * time.Second

// A pkg is a package of this module.
type pkg struct {
	Dir, ImportPath                    string
	Imports, TestImports, XTestImports []string
	references                         []string // files and directories outside Dir that its sources refer to
	concurrent                         bool     // its non-test code starts or synchronises goroutines
}

// testChanged tests the packages that have changed since a commit. It then tests the packages that
// import them, until importerBudget is used up.
func (r *runner) testChanged(since string, all []pkg) error {
	files, err := changedFiles(since)
	if err != nil {
		return err
	}
	own, importers := affected(files, all)
	fmt.Printf("%d files changed since %s; they belong to %d packages, which %d others import\n",
		len(files), since, len(own), len(importers))
	if out, err := exec.Command("go", "vet", "./...").CombinedOutput(); err != nil {
		r.print(string(out))
		r.fail(failure{"go vet", err.Error(), "go vet ./..."})
		return nil
	}
	begun := time.Now()
	r.runLane(changedSteps(own))
	// The controller is a module of its own, so listPackages does not see its packages.
	inController := func(file string) bool { return strings.HasPrefix(file, controllerStep.dir+"/") }
	if slices.ContainsFunc(files, inController) {
		r.runLane([]step{controllerStep})
	}
	for len(importers) > 0 && time.Since(begun) < importerBudget && !r.stop.Load() {
		next := importers[:min(4, len(importers))]
		importers = importers[len(next):]
		r.runLane(changedSteps(next))
	}
	untested := slices.DeleteFunc(own, func(p string) bool { return !isSlow(p) })
	untested = append(untested, importers...)
	if len(untested) > 0 {
		fmt.Println("\nnot tested, to save time:", strings.Join(untested, " "))
	}
	return nil
}

// changedFiles returns the files that differ from a commit, and the untracked files.
func changedFiles(since string) (files []string, err error) {
	for _, args := range [][]string{
		{"diff", "-z", "--name-only", "--no-renames", since, "--"},
		{"ls-files", "-z", "--others", "--exclude-standard"},
	} {
		out, err := exec.Command("git", args...).Output()
		if err != nil {
			return nil, fmt.Errorf("git %s: %w", args[0], withStderr(err))
		}
		files = append(files, strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })...)
	}
	return files, nil
}

var (
	// outsidePath matches a string literal with a path outside the source file's directory.
	outsidePath = regexp.MustCompile(`"(\.\./[^"*]+)`)
	// concurrency matches source code that starts or synchronises goroutines.
	concurrency = regexp.MustCompile(`(?m)^\s*go |\.Go\(|\bAfterFunc\(|\bsync\.(RW)?Mutex\b|\batomic\.`)
)

// listPackages returns all packages of the module, with Dir relative to the working directory.
func listPackages() (all []pkg, err error) {
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	out, err := exec.Command("go", "list", "-json=Dir,ImportPath,Imports,TestImports,XTestImports", "./...").Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", withStderr(err))
	}
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		if p.Dir, err = filepath.Rel(here, p.Dir); err != nil {
			return nil, err
		}
		sources, _ := filepath.Glob(filepath.Join(p.Dir, "*.go"))
		for _, source := range sources {
			text, err := os.ReadFile(source)
			if err != nil {
				return nil, err
			}
			for _, name := range outsidePath.FindAllStringSubmatch(string(text), -1) {
				p.references = append(p.references, path.Join(p.Dir, name[1]))
			}
			p.concurrent = p.concurrent || !strings.HasSuffix(source, "_test.go") && concurrency.Match(text)
		}
		all = append(all, p)
	}
}

// affected returns the packages that the files belong to, and the packages that import those. A
// file belongs to the closest package at or above its directory, which covers test data and
// embedded files, and to every package that refers to it. Packages with few imports come first,
// because they are closest to the change and quickest to test.
func affected(files []string, all []pkg) (own, importers []string) {
	byDir := map[string]pkg{}
	compiled := map[string]bool{}
	for _, p := range all {
		byDir[p.Dir] = p
	}
	changedDirs := map[string]bool{"tests/arch": true} // its tests read all sources
	for _, file := range files {
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if p, ok := byDir[dir]; ok {
				changedDirs[dir] = true
				compiled[p.ImportPath] = compiled[p.ImportPath] ||
					!strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/")
				break
			}
		}
		contains := func(name string) bool { return name == file || strings.HasPrefix(file, name+"/") }
		for _, p := range all {
			if slices.ContainsFunc(p.references, contains) {
				changedDirs[p.Dir] = true
			}
		}
	}
	everything := slices.Contains(files, "go.mod")
	slices.SortStableFunc(all, func(a, b pkg) int { return cmp.Compare(len(a.Imports), len(b.Imports)) })
	for _, p := range all {
		imports := slices.Concat(p.Imports, p.TestImports, p.XTestImports)
		switch {
		case changedDirs[p.Dir]:
			own = append(own, "./"+p.Dir)
		case everything || slices.ContainsFunc(imports, func(i string) bool { return compiled[i] }):
			importers = append(importers, "./"+p.Dir)
		}
	}
	return own, importers
}
