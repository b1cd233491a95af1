package main

import (
	"strings"
	"testing"
)

func TestRootHelp(t *testing.T) {
	golden(t, "help", t.TempDir(), "--help")
	if _, stdout, _ := quorate(t, "move", "--help"); strings.Contains(stdout, rootEpilogue) {
		t.Errorf("move --help has the epilogue, want it only in quorate --help:\n%s", stdout)
	}
}
