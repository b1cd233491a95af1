package conf

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// An absolute include names a file of the node, but the importer may run on another host, with a copy
// of the node's configuration directory.

// A File identifies the keepalived.conf of one node.
type File struct {
	Path     string // path in the fs.FS
	Name     string // name in positions
	ConfigID string // keepalived's --config-id
	// IsCopy is true if the file may come from another host. The files of an absolute include are
	// then looked up beside it first.
	IsCopy bool
}

// An Inclusion records that an include line has read a file.
type Inclusion struct {
	Pos
	Pattern string // the argument of the line
	Path    string // path of the file in the fs.FS
	// IsFromHost is true if a copy includes the file by its absolute path, and has none beside it.
	IsFromHost bool
}

// resolveAbsolute returns the pattern in the fs.FS for an absolute pattern, and whether a copy falls
// back to this host's files. For /etc/keepalived/conf.d/*.conf it tries etc/keepalived/conf.d,
// keepalived/conf.d and conf.d in the directory of the copy. An empty directory counts, because the
// node may have no such files.
func (r *reader) resolveAbsolute(pattern string) (name string, isFromHost bool) {
	name = path.Clean(pattern)[1:]
	root := r.includeStack[0]
	copyDir := path.Dir(root)
	if !r.isCopy || strings.HasPrefix(name, copyDir+"/") {
		return name, false
	}
	for rest := name; strings.Contains(rest, "/"); _, rest, _ = strings.Cut(rest, "/") {
		beside := path.Join(escapeGlob(copyDir), rest)
		if dirs, _ := fs.Glob(r.fsys, path.Dir(beside)); slices.ContainsFunc(dirs, r.isDir) {
			return beside, false
		}
	}
	// A wildcard for another directory would match unrelated files beside the copy.
	base := path.Base(name)
	if path.Base(path.Dir(name)) == "keepalived" || !strings.ContainsAny(base, "*?[") {
		beside := path.Join(escapeGlob(copyDir), base)
		if files, _ := fs.Glob(r.fsys, beside); len(files) > 0 && !slices.Contains(files, root) {
			return beside, false
		}
	}
	return name, true
}

func (r *reader) isDir(name string) bool {
	info, err := fs.Stat(r.fsys, name)
	return err == nil && info.IsDir()
}

// escapeGlob makes a path match only itself.
var escapeGlob = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace
