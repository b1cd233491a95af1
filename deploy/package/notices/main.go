// Command notices prints the licence of quorate, and the licences and notices of all code that is
// linked into the given programs. These licences require that their text accompanies the binaries.
//
// Run it in the root of the source tree, with the directory of each program:
//
//	go run ./deploy/package/notices [-arch GOARCH] cmd/quorate [cmd/quorate-services]
//
// The output depends only on the sources, the Go version and the architecture.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

const preamble = `This file has the licence of quorate, followed by the licences and notices of the Go standard library
and of the Go modules that are compiled into it. To get the source code of a module, run:

	go mod download -json MODULE@VERSION
`

var (
	// licenceName matches the files of which each module must have one in its root directory.
	licenceName = regexp.MustCompile(`(?i)^(licen[cs]e|unlicense|copying)([-._].*)?$`)
	// noticeName matches the other files that accompany a licence.
	noticeName = regexp.MustCompile(`(?i)^(notices?|patents|copyright)([-._].*)?$`)
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("notices: ")
	arch := flag.String("arch", runtime.GOARCH, "the `GOARCH` for which the programs are built")
	flag.Parse()
	if flag.NArg() == 0 {
		log.Fatal("usage: notices [-arch GOARCH] DIRECTORY...")
	}
	text, err := generate(".", *arch, flag.Args())
	if err != nil {
		log.Fatal(err)
	}
	if _, err := os.Stdout.Write(text); err != nil {
		log.Fatal(err)
	}
}

// generate returns the notices for programs, which are directories in the source tree at root.
func generate(root, arch string, programs []string) ([]byte, error) {
	std, err := standardLibrary(root)
	if err != nil {
		return nil, err
	}
	modules := map[string]*component{}
	for _, program := range programs {
		packages, err := listPackages(filepath.Join(root, program), arch)
		if err != nil {
			return nil, err
		}
		addPackages(std, modules, packages)
	}
	replaceMissingGoLicence(std, modules)

	components := []*component{newComponent("quorate", root), std}
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		components = append(components, modules[name])
	}
	out := bytes.NewBufferString(preamble)
	for _, c := range components {
		if err := c.write(out); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}

// replaceMissingGoLicence handles the Go packages of Linux distributions, which move LICENSE and
// PATENTS out of GOROOT. golang.org/x/sys has the same two files.
func replaceMissingGoLicence(std *component, modules map[string]*component) {
	if _, err := os.Stat(filepath.Join(std.root, "LICENSE")); err == nil {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		if strings.HasPrefix(name, "golang.org/x/sys@") {
			std.dirs["."] = modules[name].root
		}
	}
}

// A component is a tree of source code with a licence in its root: a module or the standard library.
type component struct {
	name string
	root string
	// dirs has the directories whose licences apply to the linked code. It maps the path below the
	// root, which is printed, to the location on this machine, which is not.
	dirs map[string]string
}

func newComponent(name, root string) *component {
	return &component{name: name, root: root, dirs: map[string]string{".": root}}
}

// addDir adds the directory of a linked package, relative to the root, and its parents. Code that
// was copied from another project often has its own licence in one of them.
func (c *component) addDir(dir string) {
	for dir = filepath.Clean(dir); dir != "."; dir = filepath.Dir(dir) {
		c.dirs[dir] = filepath.Join(c.root, dir)
	}
}

// write appends the component's files to out, and omits those that repeat an earlier one of the
// component. It fails if the root has no licence.
func (c *component) write(out *bytes.Buffer) error {
	fmt.Fprintf(out, "\n\n==== %s ====\n", c.name)
	written := map[string]bool{}
	hasLicence := false
	for _, dir := range slices.Sorted(maps.Keys(c.dirs)) {
		names, err := noticeFiles(c.dirs[dir])
		if err != nil {
			return err
		}
		for _, name := range names {
			b, err := os.ReadFile(filepath.Join(c.dirs[dir], name))
			if err != nil {
				return err
			}
			text := strings.TrimRight(string(b), " \t\r\n")
			if text != "" && dir == "." && licenceName.MatchString(name) {
				hasLicence = true
			}
			if text != "" && !written[text] {
				written[text] = true
				fmt.Fprintf(out, "\n---- %s ----\n\n%s\n", filepath.ToSlash(filepath.Join(dir, name)), text)
			}
		}
	}
	if !hasLicence {
		return fmt.Errorf("%s has no LICENSE or COPYING file in %s, so it cannot be distributed", c.name, c.root)
	}
	return nil
}

// noticeFiles returns the sorted names of the licences and notices in dir.
func noticeFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		name := e.Name()
		matches := licenceName.MatchString(name) || noticeName.MatchString(name)
		if matches && !e.IsDir() && filepath.Ext(name) != ".go" {
			names = append(names, name)
		}
	}
	return names, err
}
