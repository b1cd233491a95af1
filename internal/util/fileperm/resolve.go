package fileperm

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
)

// maxLinks is the number of symbolic links after which the kernel gives up with ELOOP.
const maxLinks = 40

// A node is a file, directory or symbolic link.
type node struct {
	path     string // absolute, and without symbolic links among its directories
	mode     fs.FileMode
	uid, gid uint32
}

func (n node) isLink() bool { return n.mode&fs.ModeSymlink != 0 }

func lstat(name string) (node, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return node{}, err
	}
	stat := info.Sys().(*syscall.Stat_t)
	return node{path: name, mode: info.Mode(), uid: stat.Uid, gid: stat.Gid}, nil
}

// A step is the lookup of one entry in a directory.
type step struct{ dir, entry node }

// resolve returns every lookup that the kernel makes to open name, including those for the targets of
// symbolic links. It returns false unless they end at a regular file.
func resolve(name string) (steps []step, ok bool) {
	if !path.IsAbs(name) {
		cwd, err := syscall.Getwd() // unlike os.Getwd, without the links in $PWD
		if err != nil {
			return nil, false
		}
		name = cwd + "/" + name // path.Join would apply ".." before the links
	}
	root, err := lstat("/")
	if err != nil {
		return nil, false
	}
	current := root
	for links := 0; name != ""; {
		var element string
		element, name, _ = strings.Cut(name, "/")
		if element == "" || element == "." {
			continue
		}
		entry, err := lstat(path.Join(current.path, element))
		if err != nil || !current.mode.IsDir() {
			return nil, false
		}
		if element != ".." {
			steps = append(steps, step{current, entry})
		}
		if !entry.isLink() {
			current = entry
			continue
		}
		links++
		target, err := os.Readlink(entry.path)
		if err != nil || links > maxLinks {
			return nil, false
		}
		if path.IsAbs(target) {
			current = root
		}
		name = target + "/" + name
	}
	return steps, current.mode.IsRegular()
}
