package installed

import (
	"errors"
	"io/fs"
	"path"
	"strings"

	"github.com/quorate/quorate/fsm"
)

// A ScriptDefect is the reason why the kernel refuses to execute a script.
type ScriptDefect struct {
	Text, Hint string
	// RunsInShell is true if the daemon runs the script anyway, by passing it to /bin/sh.
	RunsInShell bool
}

// maxShebangSize is how much of a file the kernel reads to find its interpreter (BINPRM_BUF_SIZE).
const maxShebangSize = 256

// FindScriptDefect examines the script with the absolute path name in root. The result is zero if
// the #! line is usable, or if name is not a readable text file.
func FindScriptDefect(root fs.FS, name string) ScriptDefect {
	if isEmptyFile(root, name) {
		return ScriptDefect{Text: name + " is empty", Hint: "restore its contents"}
	}
	script := readStart(root, name, maxShebangSize)
	firstLine, _, _ := strings.Cut(script, "\n")
	command, hasShebang := strings.CutPrefix(firstLine, "#!")
	// The kernel splits the line at spaces and tabs, so a carriage return is part of the last word.
	words := strings.FieldsFunc(command, func(r rune) bool { return r == ' ' || r == '\t' })
	var d ScriptDefect
	switch {
	case script == "":
	case strings.HasPrefix(script, "\ufeff#!"):
		d.Text = name + " has a byte order mark before its #! line"
		d.Hint = "save it as UTF-8 without a byte order mark"
		d.RunsInShell = true
	case !hasShebang || len(words) == 0:
		d.Text = name + " does not start with a #! line"
		d.Hint = "make #!/bin/sh, or the interpreter that it needs, its very first line"
		d.RunsInShell = true
	case strings.HasSuffix(words[0], "\r"):
		d.Text = name + " has a carriage return in its #! line"
		d.Hint = "convert it to Unix line endings"
	case isMissing(root, words[0]):
		d.Text = name + " names an interpreter in its #! line that does not exist on this host"
		d.Hint = "install the interpreter, or correct that line"
	}
	return d
}

// fsPath converts a path to a name in an fs.FS. Programs run in /, so a relative path starts there.
func fsPath(name string) string { return path.Join(".", path.Join("/", name)) }

func isEmptyFile(root fs.FS, name string) bool {
	info, err := fs.Stat(root, fsPath(name))
	return err == nil && info.Mode().IsRegular() && info.Size() == 0
}

func isMissing(root fs.FS, name string) bool {
	_, err := fs.Stat(root, fsPath(name))
	return errors.Is(err, fs.ErrNotExist)
}

// reviewExecutables warns about each health check and hook whose script the kernel cannot execute.
// It returns the scripts that the daemon passes to the shell separately.
func reviewExecutables(root fs.FS, doc fsm.Document) (unusable, inShell problemList) {
	seen := map[string]bool{}
	for _, c := range invocationsOf(doc) {
		if seen[c.argv[0]] {
			continue
		}
		seen[c.argv[0]] = true
		switch d := FindScriptDefect(root, c.argv[0]); {
		case d.RunsInShell:
			inShell.add(c.key, d.Text+", so /bin/sh runs it", "", d.Hint)
		case d.Text != "":
			unusable.add(c.key, d.Text+", so it cannot be executed", "", d.Hint)
		}
	}
	return unusable, inShell
}
