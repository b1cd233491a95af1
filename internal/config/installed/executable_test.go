package installed

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestScriptDefects checks that there is a warning exactly if the kernel cannot execute a script.
func TestScriptDefects(t *testing.T) {
	const noShebang = "does not start with a #! line"
	for body, want := range map[string]string{
		"#!/bin/sh\n":            "",
		"#! /bin/sh -e\n":        "",
		"#!bin/sh\n":             "",
		"":                       noShebang,
		"exit 0\n":               noShebang,
		"\n#!/bin/sh\n":          noShebang,
		"#!\nexit 0\n":           noShebang,
		"\ufeff#!/bin/sh\n":      "byte order mark",
		"#!/bin/sh\r\n":          "carriage return",
		"#!/nowhere/python -u\n": "names an interpreter",
	} {
		program := filepath.Join(t.TempDir(), "check")
		must.Do(t, os.WriteFile(program, []byte(body), 0o700))
		var got []config.Problem
		for _, p := range ReviewOnHost(commandCheck("", program)).Unusable {
			if strings.Contains(p.Text, "cannot be executed") { // the host may have a sandbox too
				got = append(got, p)
			}
		}
		wantProblem(t, body, got, want)

		cmd := exec.Command(program)
		cmd.Dir = "/"
		if err := cmd.Run(); (err == nil) != (want == "") {
			t.Errorf("executing the script %q: error = %v, want an error = %t", body, err, want != "")
		}
	}
}
