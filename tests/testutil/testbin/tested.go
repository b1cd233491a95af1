// Package testbin builds the program that tests start.
package testbin

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Variable names a program that is there already. make test builds one for all tests, and others can put one out of a package to the
// same tests.
const EnvVar = "QUORATE_BINARY"

const mainPackage = "github.com/quorate/quorate/cmd/quorate"

// Build builds quorate in dir, as it is released but for its version, and returns its path. If Variable names a program, it returns that
// one.
func Build(dir string) (string, error) {
	if path := os.Getenv(EnvVar); path != "" {
		return filepath.Abs(path)
	}
	path := filepath.Join(dir, "quorate")
	if _, err := runGo("build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", path, mainPackage); err != nil {
		return "", err
	}
	_, err := Sources("-deps", mainPackage)
	return path, err
}

const sourcesTemplate = `{{$dir := .Dir}}{{if .Module}}{{if .Module.Main}}{{range .GoFiles}}{{$dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$dir}}/{{.}}
{{end}}{{end}}{{end}}`

// Sources returns the files of this module that packages are made of, which are given as go list takes them. Go's cache answers for a test
// until a file changes that it looked at: so a test that has something built calls this.
func Sources(packages ...string) (files []string, err error) {
	out, err := runGo(append([]string{"list", "-f", sourcesTemplate}, packages...)...)
	for file := range strings.Lines(out) {
		file = strings.TrimSpace(file)
		if _, err := os.Stat(file); err == nil { // what go test itself adds is nowhere
			files = append(files, file)
		}
	}
	return files, err
}

func runGo(args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // the tests themselves may have it, for the race detector
	out, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}
