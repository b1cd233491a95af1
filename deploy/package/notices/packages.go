package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ownModule is also the prefix of the nested modules. The LICENSE of the source tree covers them all.
const ownModule = "github.com/quorate/quorate"

// A goPackage is an entry in the output of go list -json.
type goPackage struct {
	ImportPath string
	Dir        string
	Module     *goModule // nil in the standard library
}

type goModule struct {
	Path    string
	Version string
	Replace *goModule
}

// name returns MODULE@VERSION. It never names a local directory that replaces the module.
func (m *goModule) name() string {
	if m.Replace != nil && m.Replace.Version != "" {
		return m.Replace.name()
	}
	return m.Path + "@" + m.Version
}

// listPackages returns the packages that are linked into the program in dir.
func listPackages(dir, arch string) ([]goPackage, error) {
	env := []string{"GOOS=linux", "GOARCH=" + arch, "CGO_ENABLED=0"}
	out, err := runGo(dir, env, "list", "-deps", "-buildvcs=false", "-json=ImportPath,Dir,Module", ".")
	if err != nil {
		return nil, err
	}
	var packages []goPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("decode the packages of %s: %w", dir, err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// standardLibrary returns the component of the Go toolchain that builds the module in dir.
func standardLibrary(dir string) (*component, error) {
	out, err := runGo(dir, nil, "env", "GOVERSION", "GOROOT")
	if err != nil {
		return nil, err
	}
	version, root, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	return newComponent("The Go standard library, "+version, root), nil
}

// addPackages adds the directory of each package to std or to its module, which it creates if necessary.
func addPackages(std *component, modules map[string]*component, packages []goPackage) {
	for _, p := range packages {
		switch {
		case p.Module == nil:
			// The licence in this directory is that of BoringSSL, which is never linked without cgo.
			if !strings.HasPrefix(p.ImportPath, "crypto/internal/boring") {
				std.addDir(filepath.Join("src", p.ImportPath))
			}
		case !strings.HasPrefix(p.Module.Path+"/", ownModule+"/"):
			// go list omits the directory of a vendored module, so derive it from that of the package.
			subdir := filepath.FromSlash(strings.TrimPrefix(p.ImportPath, p.Module.Path))
			name := p.Module.name()
			if modules[name] == nil {
				modules[name] = newComponent(name, strings.TrimSuffix(p.Dir, subdir))
			}
			modules[name].addDir("." + subdir)
		}
	}
}

func runGo(dir string, env []string, args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), env...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s in %s: %w", args[0], dir, err)
	}
	return out, nil
}
