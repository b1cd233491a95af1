package subprocess

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
)

// shell runs the scripts that name no interpreter.
const shell = "/bin/sh"

// start starts the job's program with the given output. Like execvp(3), it passes a script that
// has no #! line to the shell.
func start(j Job, output *os.File) (*exec.Cmd, error) {
	cmd, err := buildCommand(j)
	if err != nil {
		return nil, err
	}
	cmd.Stdout = output
	cmd.Stderr = output
	err = children.start(cmd)
	if err == nil {
		return cmd, nil
	}
	path := filepath.Join(cmd.Dir, cmd.Path)
	if j.Argv[0] == shell || !errors.Is(err, syscall.ENOEXEC) || !isText(path) {
		return nil, startError(j, err)
	}
	j.Argv = slices.Concat([]string{shell, path}, j.Argv[1:])
	return start(j, output)
}

// isText reports whether the file starts with text. An empty file does not count: the shell would
// report success for a health check or hook that has been truncated by accident.
func isText(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 256)
	n, _ := f.Read(head) // n is 0 after an error
	return n > 0 && !bytes.Contains(head[:n], []byte{0})
}
