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

// enough is for how long the tests of further packages are begun.
const enough = 20 * time.Second

// A pkg is a package of this module.
type pkg struct {
	Dir, ImportPath                    string
	Imports, TestImports, XTestImports []string
	// Files and folders elsewhere in the tree that its sources name.
	names      []string
	concurrent bool // several goroutines can meet in it
}

// changed tests the packages that files belong to which changed since a commit, and then those that
// import them, as far as that goes within seconds.
func (r *runner) changed(since string, all []pkg) error {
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
	for len(importers) > 0 && time.Since(begun) < enough && !r.stop.Load() {
		next := importers[:min(4, len(importers))]
		importers = importers[len(next):]
		r.runLane(changedSteps(next))
	}
	left := slices.DeleteFunc(own, func(p string) bool { return !isSlow(p) })
	if left = append(left, importers...); len(left) > 0 {
		fmt.Println("\nnot tested, since it takes longer:", strings.Join(left, " "))
	}
	return nil
}

// changedFiles are the files that are not as in a commit, and those that git does not know yet.
func changedFiles(since string) (files []string, err error) {
	for _, args := range [][]string{
		{"diff", "-z", "--name-only", "--no-renames", since, "--"},
		{"ls-files", "-z", "--others", "--exclude-standard"},
	} {
		out, err := exec.Command("git", args...).Output()
		if err != nil {
			return nil, fmt.Errorf("git %s: %w", args[0], explained(err))
		}
		files = append(files, strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })...)
	}
	return files, nil
}

var (
	// elsewhere is a path in a source, to what is not below its own folder.
	elsewhere = regexp.MustCompile(`"(\.\./[^"*]+)`)
	// meeting is in a source that starts goroutines, or that has them wait for each other.
	meeting = regexp.MustCompile(`(?m)^\s*go |\.Go\(|\bAfterFunc\(|\bsync\.(RW)?Mutex\b|\batomic\.`)
)

// list returns all packages, with their folders as seen from here.
func list() (all []pkg, err error) {
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	out, err := exec.Command("go", "list", "-json=Dir,ImportPath,Imports,TestImports,XTestImports", "./...").Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", explained(err))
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
			for _, name := range elsewhere.FindAllStringSubmatch(string(text), -1) {
				p.names = append(p.names, path.Join(p.Dir, name[1]))
			}
			p.concurrent = p.concurrent || !strings.HasSuffix(source, "_test.go") && meeting.Match(text)
		}
		all = append(all, p)
	}
}

// affected returns the packages that files belong to, and those that import them. A file belongs to
// the package in whose folder it lies, or in the next one above, as test data and embedded files
// do; and to every package that names it. What has few imports comes first: it is near to what
// changed, and quick.
func affected(files []string, all []pkg) (own, importers []string) {
	byDir := map[string]pkg{}
	compiled := map[string]bool{}
	for _, p := range all {
		byDir[p.Dir] = p
	}
	mine := map[string]bool{"tests/arch": true} // it looks at all sources
	for _, file := range files {
		for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
			if p, ok := byDir[dir]; ok {
				mine[dir] = true
				compiled[p.ImportPath] = compiled[p.ImportPath] ||
					!strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/")
				break
			}
		}
		for _, p := range all {
			if slices.ContainsFunc(p.names,
				func(name string) bool { return name == file || strings.HasPrefix(file, name+"/") }) {
				mine[p.Dir] = true
			}
		}
	}
	everything := slices.Contains(files, "go.mod")
	slices.SortStableFunc(all, func(a, b pkg) int { return cmp.Compare(len(a.Imports), len(b.Imports)) })
	for _, p := range all {
		imports := slices.Concat(p.Imports, p.TestImports, p.XTestImports)
		switch {
		case mine[p.Dir]:
			own = append(own, "./"+p.Dir)
		case everything || slices.ContainsFunc(imports, func(i string) bool { return compiled[i] }):
			importers = append(importers, "./"+p.Dir)
		}
	}
	return own, importers
}
