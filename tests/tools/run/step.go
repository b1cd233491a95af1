package main

import (
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/tests/testutil/tier"
)

// A step is one invocation of go test, or of another tool.
type step struct {
	name     string
	suite    string   // the part of make test-all that the step belongs to
	tool     []string // a command that replaces go test, and reports its result by its exit code
	dir      string   // the directory of a nested module; empty for the main module
	long     bool     // selects the long tier
	race     bool     // enables the race detector
	niced    bool     // runs at a low priority, because it does not depend on real time
	daemons  bool     // starts real daemons, which inherit the environment
	args     []string // flags of go test
	only     []string // if not empty, the tests to run in the step's single package; each must pass
	skip     []string // tests to leave out
	packages []string // relative import paths, such as ./fsm
	flags    []string // flags of the test binaries
}

// testTimeout only detects a package that hangs. With a load average of 40 on two CPUs, the
// searches take longer than 40 minutes.
const testTimeout = "3h"

// command returns the command that runs the step.
func (s step) command() *exec.Cmd {
	tool := s.tool
	if tool == nil {
		tool = s.goTest()
	}
	args := slices.Concat(tool, s.args, s.packages, s.flags)
	if s.niced {
		args = append([]string{"nice", "-n", "5"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.Env = slices.Concat(os.Environ(), []string{"CGO_ENABLED=0", tier.EnvVar + "="}, s.environment())
	// Collecting garbage less often saves a fifth of the time of the compiler and the tests. The
	// daemons of an end-to-end test must not inherit the setting.
	if !s.daemons {
		cmd.Env = append(cmd.Env, "GOGC=400", "GOMEMLIMIT=2GiB")
	}
	return cmd
}

// goTest returns the go test command without the step's own arguments. It disables vet, which make
// lint runs on all sources.
func (s step) goTest() []string {
	args := []string{"go", "test", "-json", "-vet=off", "-timeout", testTimeout}
	if s.race {
		// No two goroutines share the numbers of a TLS handshake. Instrumenting that arithmetic
		// would take a third of the time of the tests with complete nodes.
		args = append(args, "-race",
			"-gcflags=crypto/internal/fips140/edwards25519/...=-race=false",
			"-gcflags=crypto/internal/fips140/mlkem=-race=false")
	}
	if len(s.only) > 0 {
		args = append(args, "-run", exactly(s.only...))
	}
	return append(args, "-skip", exactly(slices.Concat(s.skip, []string{hostKey()})...))
}

// environment returns the variables that are needed to reproduce a result of the step.
func (s step) environment() (env []string) {
	if s.long {
		env = append(env, tier.EnvVar+"=1")
	}
	if s.race {
		env = append(env, "CGO_ENABLED=1")
	}
	return env
}

// rerunCommand returns the shell command that repeats one test of the step, or the whole package if
// test is empty.
func (s step) rerunCommand(pkg, test string) string {
	var words []string
	if s.dir != "" {
		words = append(words, "cd", s.dir, "&&")
	}
	words = append(words, s.environment()...)
	words = append(words, "go", "test")
	if s.race {
		words = append(words, "-race")
	}
	if slices.Contains(s.args, "-count") {
		words = append(words, "-count", "1")
	}
	if slices.Contains(s.args, "-cpu") {
		words = append(words, "-cpu", "1")
	}
	words = append(words, pkg)
	if test != "" {
		words = append(words, "-run", "'"+strings.ReplaceAll(exactly(test), "'", `'\''`)+"'")
	}
	return strings.Join(append(words, s.flags...), " ")
}

// exactly returns the pattern for -run or -skip that matches only the given tests or subtests.
func exactly(tests ...string) string {
	var patterns []string
	for _, test := range tests {
		patterns = append(patterns, "^"+strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^")+"$")
	}
	return strings.Join(patterns, "|")
}

const module = "github.com/quorate/quorate"

// relative converts an import path to the form that go test takes in the module at dir.
func relative(importPath, dir string) string {
	below, ok := strings.CutPrefix(importPath, path.Join(module, dir)+"/")
	if !ok {
		return "."
	}
	return "./" + below
}
