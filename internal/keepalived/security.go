package keepalived

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/quorate/quorate/internal/util/setpriv"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file finds the scripts that keepalived 2.2.7 refuses under enable_script_security. Importing one
// would run it for the first time, and as root.

// A localHost is the machine on which the import runs. Nothing is known about the zero value.
type localHost struct {
	root  fs.FS
	users map[string]bool // of /etc/passwd; empty if that cannot be read
	// hasSource is true if one of the imported files is that of this host.
	hasSource bool

	programs map[string]localProgram // caches inspect, because thousands of commands can share a script
}

// A localProgram is a script's file on the localHost.
type localProgram struct {
	path       string // empty if there is no such file
	unsafePart string // the file or directory on its path that a user other than root can modify, if any
}

func newLocalHost(root fs.FS) localHost {
	h := localHost{root: root, users: map[string]bool{}, programs: map[string]localProgram{}}
	passwd, _ := fs.ReadFile(root, "etc/passwd") // without the file, nothing is known about users
	for line := range strings.Lines(string(passwd)) {
		if name, _, ok := strings.Cut(line, ":"); ok {
			h.users[name] = true
		}
	}
	return h
}

func (h localHost) hasUser(name string) bool   { return h.users[name] }
func (h localHost) lacksUser(name string) bool { return len(h.users) > 0 && !h.users[name] }

// searchPath is the PATH that systemd gives keepalived.
var searchPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// inspect examines the program of a script. keepalived examines the path that remains after following
// all symbolic links, and a link itself only if it is in the same directory as its target.
func (h localHost) inspect(name string) localProgram {
	p, isCached := h.programs[name]
	if isCached || h.root == nil {
		return p
	}
	candidates := []string{name}
	if !strings.Contains(name, "/") {
		candidates = slicesx.Map(searchPath, func(dir string) string { return dir + "/" + name })
	}
	for _, file := range candidates {
		target := h.resolve(file)
		if target == "" {
			continue
		}
		p = localProgram{file, h.findUnsafePart(target)}
		if dir, base := path.Split(file); p.unsafePart == "" && h.resolve(dir) == path.Dir(target) {
			p.unsafePart = h.findUnsafePart(path.Join(path.Dir(target), base))
		}
		if _, err := fs.Lstat(h.root, path.Join(".", target)); err != nil {
			p.path = "" // only the directories are known to exist
		}
		break
	}
	h.programs[name] = p
	return p
}

// maxLinks is the number of symbolic links after which the kernel gives up on a path.
const maxLinks = 40

// resolve returns an absolute path without symbolic links, or "" if name is relative or does not exist.
// The path ends early in a directory that this process may not enter.
func (h localHost) resolve(name string) string {
	if !path.IsAbs(name) {
		return ""
	}
	resolved := "/"
	for links := 0; name != ""; {
		var element string
		element, name, _ = strings.Cut(name, "/")
		next := path.Join(resolved, element)
		info, err := fs.Lstat(h.root, path.Join(".", next))
		if errors.Is(err, fs.ErrPermission) {
			return next
		}
		if err != nil {
			return ""
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			resolved = next
			continue
		}
		links++
		target, err := fs.ReadLink(h.root, path.Join(".", next))
		if err != nil || links > maxLinks {
			return ""
		}
		if path.IsAbs(target) {
			resolved = "/"
		}
		name = target + "/" + name
	}
	return resolved
}

// findUnsafePart returns file, or else its closest directory, if a user other than root can modify it.
// The directories in file must not be symbolic links.
func (h localHost) findUnsafePart(file string) string {
	for name := file; ; name = path.Dir(name) {
		if info, err := fs.Lstat(h.root, path.Join(".", name)); err == nil && isUnsafe(info) {
			return name
		}
		if name == path.Dir(name) {
			return ""
		}
	}
}

// isUnsafe applies keepalived's rule to one file or directory. Unlike `quorate check`, keepalived
// considers neither the members of a group nor access control lists.
func isUnsafe(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return false
	}
	mode := info.Mode()
	modeApplies := mode.IsRegular() || mode.IsDir() && mode&fs.ModeSticky == 0
	isShared := mode&0o002 != 0 || mode&0o020 != 0 && stat.Gid != 0
	return stat.Uid != 0 || modeApplies && isShared
}

// isRefused reports whether the script s is known not to run under keepalived, and then reports it as
// omitted. A keepalived host stands for its peers, so that all nodes keep the same scripts and weights.
// Any other host says nothing certain about a script, which is then only pointed out.
func (n *node) isRefused(s *statement, program string, a setpriv.Account) bool {
	if n.global.scriptSecurity == nil {
		return false
	}
	p := n.host.inspect(program)
	isPrivileged := a.User == "" || a.User == "root" || a.Group == "root"
	var reason, remedy string
	switch {
	case isPrivileged && p.unsafePart != "":
		reason = "a user other than root can modify " + p.unsafePart
		remedy = "let only root write there, or give the script a user"
	case a.User == "" && n.global.needsScriptUser && n.host.lacksUser(defaultScriptUser):
		reason = "it has no user and " + defaultScriptUser + " does not exist"
		remedy = "set script_user"
	default:
		return false
	}
	// This is a keepalived host if it has the script, unless that is a program which any host has.
	hasScript := p.unsafePart != "" || p.path != "" && !isPackaged(p.path)
	if n.host.hasSource || hasScript {
		n.report(s, Lost, "omitted: under enable_script_security, keepalived refuses to run it on this host, "+
			"because %s. To use it, %s, and import again", reason, remedy)
		return true
	}
	n.report(s, Decision, "on this host, enable_script_security would refuse it, because %s. This file may be another "+
		"host's, so the script is imported, with root's privileges; remove it if keepalived refuses it there too", reason)
	return false
}

// isPackaged reports whether a program is in one of the directories that belong to the distribution.
func isPackaged(file string) bool {
	return slices.Contains([]string{"/usr/sbin", "/usr/bin", "/sbin", "/bin"}, path.Dir(file))
}

// readScriptSecurity reads enable_script_security, with which a script needs a user. keepalived settles
// on root, however, if an earlier line of global_defs has needed the default user.
func (g *globals) readScriptSecurity(defs *statement) {
	for _, s := range defs.block {
		switch keyword := s.keyword(); {
		case keyword == "enable_script_security" && g.scriptSecurity == nil:
			g.scriptSecurity = s
			g.needsScriptUser = !g.hasUsedDefaultUser
		case slices.Contains(separateScripts, keyword), strings.Contains(keyword, "notify_fifo"):
			g.hasUsedDefaultUser = g.hasUsedDefaultUser || len(s.words) == 2
		}
	}
}
