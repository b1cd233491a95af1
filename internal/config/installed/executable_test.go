package installed

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/subprocess"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestScriptDefects checks that there is a warning exactly if the kernel cannot execute a script,
// and that the script counts as unusable exactly if the daemon cannot run it either.
func TestScriptDefects(t *testing.T) {
	const noShebang = "does not start with a #! line"
	for body, want := range map[string]string{
		"#!/bin/sh\n":            "",
		"#! /bin/sh -e\n":        "",
		"#!bin/sh\n":             "",
		"":                       "is empty",
		"exit 0\n":               noShebang,
		"\n#!/bin/sh\n":          noShebang,
		"#!\nexit 0\n":           noShebang,
		"\ufeff#!/bin/sh\ntrue":  "byte order mark",
		"#!/bin/sh\r\n":          "carriage return",
		"#!/nowhere/python -u\n": "names an interpreter",
	} {
		program := filepath.Join(t.TempDir(), "check")
		must.Do(t, os.WriteFile(program, []byte(body), 0o700))
		review := Host{Root: os.DirFS("/")}.ReviewOnHost(commandCheck("", program))
		// The host may have a sandbox too, which causes other warnings.
		unusable := problemsWith(review.Unusable, "cannot be executed")
		wantProblem(t, body, append(problemsWith(review.Suspect, "/bin/sh runs it"), unusable...), want)

		_, err := subprocess.Run(t.Context(), subprocess.Job{Argv: []string{program}})
		if wantErr := len(unusable) > 0; (err != nil) != wantErr {
			t.Errorf("subprocess.Run(script %q) error = %v, want an error = %t", body, err, wantErr)
		}

		cmd := exec.Command(program)
		cmd.Dir = "/"
		if err := cmd.Run(); (err == nil) != (want == "") {
			t.Errorf("executing the script %q: error = %v, want an error = %t", body, err, want != "")
		}
	}
}

func problemsWith(all []config.Problem, text string) (out []config.Problem) {
	for _, p := range all {
		if strings.Contains(p.Text, text) {
			out = append(out, p)
		}
	}
	return out
}
