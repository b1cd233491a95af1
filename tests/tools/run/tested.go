package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/testbin"
)

// testedDir returns the directory for the binary that all tests run. It is out/tested, unless an
// earlier run under sudo has left that unwritable.
func testedDir() (string, error) {
	const dir = "out/tested"
	if os.MkdirAll(dir, 0o755) == nil && unix.Access(dir, unix.W_OK) == nil {
		return dir, nil
	}
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "quorate", "tested"), err
}

// buildTested builds the binary, and tells the tests where it is. Its directory is named after its
// contents, so the cached results of the tests that run it stay valid until it changes.
func buildTested() error {
	parent, err := testedDir()
	if err != nil {
		return err
	}
	built, err := testbin.Build(parent)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(built)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(filepath.Join(parent, fmt.Sprintf("%.8x", sha256.Sum256(content))))
	if err != nil {
		return err
	}
	program := filepath.Join(dir, "quorate")
	if _, err := os.Stat(program); errors.Is(err, fs.ErrNotExist) {
		if err := replaceTested(dir, program, content); err != nil {
			return err
		}
	}
	return os.Setenv(testbin.EnvVar, program)
}

// replaceTested installs a new binary and removes the earlier ones.
func replaceTested(dir, program string, content []byte) error {
	old, _ := filepath.Glob(filepath.Dir(dir) + "/*/quorate")
	for _, file := range old {
		if err := os.RemoveAll(filepath.Dir(file)); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(program+".new", content, 0o755); err != nil {
		return err
	}
	return os.Rename(program+".new", program)
}
