package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
)

// hostKey returns a word that changes with the user ID and with the set of installed programs.
//
// Tests skip themselves without root or without a program that they need, and Go's test cache
// tracks neither. The cache would replay such a skip after sudo, or after make test-all has
// installed the program. The flag -skip is part of the cache key, so each step skips a test of this
// name.
func hostKey() string {
	hash := sha256.New()
	fmt.Fprintln(hash, os.Geteuid())
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		entries, _ := os.ReadDir(dir) // a directory that cannot be read provides no programs
		for _, entry := range entries {
			fmt.Fprintln(hash, entry.Name())
		}
	}
	return fmt.Sprintf("host-%.8x", hash.Sum(nil))
}
