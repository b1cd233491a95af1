// Package filedamage changes a file or a directory as a cleanup job, a restore or a mistake would.
package filedamage

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
)

// All has each kind of damage by its name.
var All = map[string]func(path string) error{
	"deleted": os.RemoveAll,
	"emptied": empty,
	"copied": func(path string) error {
		return replace(path, func(name string) error { return exec.Command("cp", "-a", path, name).Run() })
	},
	"garbage": func(path string) error {
		return replace(path, func(name string) error { return os.WriteFile(name, []byte("garbage\n"), 0o600) })
	},
}

// empty truncates a file, or deletes the entries of a directory.
func empty(path string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return os.Truncate(path, 0)
	}
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(path, e.Name())))
	}
	return err
}

// replace puts what create writes in the place of path.
func replace(path string, create func(name string) error) error {
	if err := create(path + ".new"); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(path), os.Rename(path+".new", path))
}
