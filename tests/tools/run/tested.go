package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quorate/quorate/tests/testutil/testbin"
)

// testedDir keeps the program that all tests start.
const testedDir = "out/tested"

// buildTested builds that program, and tells the tests where it is. Its folder is named by its
// content: so Go's cache answers for the tests that start it, as long as it is the same.
func buildTested() error {
	built, err := testbin.Build(testedDir)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(built)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(filepath.Join(testedDir, fmt.Sprintf("%.8x", sha256.Sum256(content))))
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

// replaceTested keeps a new program in the place of those before it.
func replaceTested(dir, program string, content []byte) error {
	old, _ := filepath.Glob(testedDir + "/*/quorate")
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
