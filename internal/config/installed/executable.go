package installed

import (
	"errors"
	"io/fs"
	"path"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// ScriptDefect explains why the kernel refuses to execute the script with the absolute path name in
// root, and how to fix it. A shell often runs such a script anyway, but the daemon uses none. Both
// results are empty if the #! line is usable, or if name is not a readable text file.
func ScriptDefect(root fs.FS, name string) (text, hint string) {
	script := readText(root, name)
	if script == "" && !isEmptyFile(root, name) {
		return "", ""
	}
	firstLine, _, _ := strings.Cut(script, "\n")
	command, hasShebang := strings.CutPrefix(firstLine, "#!")
	// The kernel splits the line at spaces and tabs, so a carriage return is part of the last word.
	words := strings.FieldsFunc(command, func(r rune) bool { return r == ' ' || r == '\t' })
	switch {
	case strings.HasPrefix(script, "\ufeff#!"):
		return name + " has a byte order mark before its #! line", "save it as UTF-8 without a byte order mark"
	case !hasShebang || len(words) == 0:
		return name + " does not start with a #! line", "make #!/bin/sh, or another interpreter, its very first line"
	case strings.HasSuffix(words[0], "\r"):
		return name + " has a carriage return in its #! line", "convert it to Unix line endings"
	case isMissing(root, words[0]):
		return name + " names an interpreter in its #! line that does not exist on this host",
			"install the interpreter, or correct that line"
	}
	return "", ""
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
func reviewExecutables(root fs.FS, doc fsm.Document) []config.Problem {
	var p problemList
	seen := map[string]bool{}
	for _, a := range doc.Actions() {
		c, ok := a.Does.(fsm.CommandCheck)
		if !ok || len(c.Argv) == 0 || seen[c.Argv[0]] {
			continue
		}
		seen[c.Argv[0]] = true
		if text, hint := ScriptDefect(root, c.Argv[0]); text != "" {
			p.add(a.Path, text+", so it cannot be executed", "", hint)
		}
	}
	return p
}
