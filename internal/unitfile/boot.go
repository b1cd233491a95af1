package unitfile

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// StartsAtBoot reports whether the named unit is enabled beyond the next reboot, and is not masked.
func StartsAtBoot(root fs.FS, name string) bool {
	if target, _ := fs.ReadLink(root, path.Join(dirs[0], name)); target == os.DevNull {
		return false
	}
	return slices.ContainsFunc(dirs, func(dir string) bool { return dir != runtimeDir && isWantedIn(root, dir, name) })
}

// isWantedIn reports whether dir has a link that makes another unit start the named one.
func isWantedIn(root fs.FS, dir, name string) bool {
	entries, _ := fs.ReadDir(root, dir) // most hosts lack some of the directories
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		if !slices.Contains([]string{".wants", ".requires", ".upholds"}, path.Ext(e.Name())) {
			return false
		}
		_, err := fs.Lstat(root, path.Join(dir, e.Name(), name))
		return err == nil
	})
}

// IsDisabled reports whether the named unit is installed, but will not start at the next boot.
func IsDisabled(root fs.FS, name string) bool {
	file := name
	if template, _, isInstance := strings.Cut(name, "@"); isInstance {
		file = template + "@.service"
	}
	return Load(root, file) != nil && !StartsAtBoot(root, name)
}

// Own returns the name of the system service that runs this process, or "" if there is none.
func Own() string {
	if os.Getenv("INVOCATION_ID") == "" { // a login shell can be in the control group of sshd
		return ""
	}
	groups, _ := os.ReadFile("/proc/self/cgroup")
	return serviceOf(string(groups))
}

// serviceOf returns the service in the content of /proc/PID/cgroup, or "".
func serviceOf(groups string) string {
	for line := range strings.Lines(groups) {
		line = strings.TrimSpace(line)
		isSystemds := strings.HasPrefix(line, "0::") || strings.Contains(line, ":name=systemd:")
		if isSystemds && strings.HasSuffix(line, ".service") && !strings.Contains(line, "/user.slice/") {
			return path.Base(line)
		}
	}
	return ""
}
