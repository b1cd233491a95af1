// Package testbin builds the quorate binary for tests that execute it.
package testbin

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// EnvVar is the environment variable that holds the path of a prebuilt binary. `make test` uses it
// to share one build between all tests. It also allows the tests to run against a packaged binary.
const EnvVar = "QUORATE_BINARY"

const mainPackage = "github.com/quorate/quorate/cmd/quorate"

// Build builds quorate in dir and returns the path of the binary. The build matches a release build
// except for the version. If EnvVar is set, Build returns that path instead.
func Build(dir string) (string, error) {
	if path := os.Getenv(EnvVar); path != "" {
		return filepath.Abs(path)
	}
	return build(filepath.Join(dir, "quorate"))
}

// BuildARM is like Build for 32-bit ARM, with the GOARM of deploy/package/build.sh. It ignores
// EnvVar.
func BuildARM(dir string) (string, error) {
	return build(filepath.Join(dir, "quorate-arm"), "GOARCH=arm", "GOARM=5")
}

func build(path string, env ...string) (string, error) {
	if _, err := runGo(env, "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", path,
		mainPackage); err != nil {
		return "", err
	}
	_, err := Sources("-deps", mainPackage)
	return path, err
}

const sourcesTemplate = `{{$dir := .Dir}}{{if .Module}}{{if .Module.Main}}{{range .GoFiles}}{{$dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$dir}}/{{.}}
{{end}}{{end}}{{end}}`

// Sources returns this module's source files for the given packages, which are passed as arguments
// to `go list`. A test that builds a program must call Sources: Go reuses a cached test result
// until a file that the test accessed changes, and Sources accesses each file.
func Sources(packages ...string) (files []string, err error) {
	out, err := runGo(nil, append([]string{"list", "-f", sourcesTemplate}, packages...)...)
	for file := range strings.Lines(out) {
		file = strings.TrimSpace(file)
		if _, err := os.Stat(file); err == nil { // skips the files that go test generates
			files = append(files, file)
		}
	}
	return files, err
}

func runGo(env []string, args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	// The tests themselves may have cgo enabled for the race detector. The compiler is a fifth
	// faster if it collects garbage less often.
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC=400")
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}
