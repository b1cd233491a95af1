package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// recorderPackage exists in every commit whose simulators can record their decisions.
const recorderPackage = "tests/sim/decisionlog"

// A checkout is one side of the comparison.
type checkout struct {
	name    string
	sources string
	tmp     string // for the test binaries and the logs
}

// newCheckout extracts a commit below tmp. The empty commit means the working tree.
func newCheckout(ctx context.Context, commit, tmp string) (checkout, error) {
	root, err := output(ctx, "", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return checkout{}, err
	}
	c := checkout{name: cmp.Or(commit, "the working tree"), sources: strings.TrimSpace(root), tmp: tmp}
	if commit != "" {
		if err := c.extract(ctx, commit); err != nil {
			return checkout{}, err
		}
	}
	if _, err := os.Stat(filepath.Join(c.sources, recorderPackage)); err != nil {
		return checkout{}, fmt.Errorf("%s cannot record its decisions: choose a commit that has %s",
			c.name, recorderPackage)
	}
	return c, nil
}

// extract replaces the checkout's sources with a copy of commit.
func (c *checkout) extract(ctx context.Context, commit string) error {
	dir := filepath.Join(c.tmp, "sources")
	archive := filepath.Join(c.tmp, "sources.tar")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if _, err := output(ctx, c.sources, "git", "archive", "-o", archive, commit); err != nil {
		return err
	}
	c.sources = dir
	_, err := output(ctx, dir, "tar", "-xf", archive)
	return err
}

func (c checkout) logDir(sim simulator) string {
	return filepath.Join(c.tmp, filepath.Base(sim.pkg))
}

var failedTest = regexp.MustCompile(`(?m)^--- FAIL: \S+`)

// record builds and runs a simulator, which writes its logs to logDir.
func (c checkout) record(ctx context.Context, sim simulator) error {
	logs := c.logDir(sim)
	if err := os.MkdirAll(logs, 0o755); err != nil {
		return err
	}
	binary := logs + ".test"
	// With -trimpath, the build cache does not depend on the directory of the sources.
	_, err := output(ctx, c.sources, "go", "test", "-c", "-trimpath", "-vet=off", "-o", binary, "./"+sim.pkg)
	if err != nil {
		return fmt.Errorf("build %s: %w", c.name, err)
	}
	out, err := output(ctx, filepath.Join(c.sources, sim.pkg), binary,
		"-test.run", sim.pattern, "-seeds", strconv.Itoa(sim.seeds), "-decisions", logs)
	// The runs of a failed test (exit code 1) can still be compared. A panic loses runs.
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		for _, line := range failedTest.FindAllString(out, -1) {
			fmt.Fprintf(os.Stderr, "warning: %s of %s: %s\n", sim.pkg, c.name, line)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("run %s: %w", c.name, err)
	}
	return nil
}

// output runs a program in dir and returns its output. An error includes the end of the output.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		const maxTail = 8 << 10
		err = fmt.Errorf("%v: %w\n%s", cmd, err, out[max(0, len(out)-maxTail):])
	}
	return string(out), err
}
