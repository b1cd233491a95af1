package fileperm

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// mountViews holds the mounts of this process and those of process 1, which no service's sandbox affects.
type mountViews struct{ own, init mountTable }

func loadMountViews(root fs.FS) mountViews {
	return mountViews{own: readMounts(root, "proc/self/mountinfo"), init: readMounts(root, "proc/1/mountinfo")}
}

// isWritableOutsideSandbox reports whether process 1 has the same file at the same path on a writable
// mount. It must also have the same root directory, which excludes a container that shares the host's
// processes.
func (v mountViews) isWritableOutsideSandbox(name string) bool {
	ownRoot, _ := v.own.locate("/")
	initRoot, _ := v.init.locate("/")
	own, _ := v.own.locate(name)
	outside, writable := v.init.locate(name)
	return writable && own == outside && ownRoot == initRoot
}

// A location identifies a file independently of where its file system is mounted.
type location struct{ device, path string }

type mount struct {
	source   location
	point    string
	writable bool
}

type mountTable []mount

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// readMounts parses a file in the format of proc_pid_mountinfo(5). The result is empty if the file
// cannot be read.
func readMounts(root fs.FS, name string) (table mountTable) {
	text, _ := fs.ReadFile(root, name)
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 9 {
			continue
		}
		mountOptions, superblockOptions := fields[5], fields[len(fields)-1]
		table = append(table, mount{
			source:   location{device: fields[2], path: mountEscapes.Replace(fields[3])},
			point:    mountEscapes.Replace(fields[4]),
			writable: !slices.Contains(strings.Split(mountOptions+","+superblockOptions, ","), "ro"),
		})
	}
	return table
}

// locate returns the location of an absolute path without symbolic links, and whether its mount is
// writable. Of several mounts at one point, the last one hides the others.
func (t mountTable) locate(name string) (_ location, writable bool) {
	var best mount
	for _, m := range t {
		contains := m.point == "/" || m.point == name || strings.HasPrefix(name, m.point+"/")
		if contains && len(m.point) >= len(best.point) {
			best = m
		}
	}
	inMount := strings.TrimPrefix(name, best.point)
	return location{best.source.device, path.Join(best.source.path, inMount)}, best.writable
}
