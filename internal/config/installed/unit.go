package installed

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// daemonUnit is the name of the daemon's systemd unit.
const daemonUnit = "quorate.service"

// unitDirs lists the directories of systemd units, highest precedence first.
var unitDirs = []string{"etc/systemd/system", "run/systemd/system", "usr/local/lib/systemd/system",
	"usr/lib/systemd/system", "lib/systemd/system"}

// A unit holds the assignments of a systemd unit and its drop-ins, in the order in which systemd
// applies them.
type unit []assignment

type assignment struct{ key, value string }

// loadDaemonUnit reads daemonUnit from root, a host's file system. The result is empty if the host
// does not run systemd or the unit is not installed.
func loadDaemonUnit(root fs.FS) unit {
	if _, err := fs.Stat(root, "run/systemd/system"); err != nil {
		return nil
	}
	text := ""
	dropIns := map[string]string{}
	for _, dir := range slices.Backward(unitDirs) {
		if found := readText(root, path.Join("/", dir, daemonUnit)); found != "" {
			text = found
		}
		files, _ := fs.Glob(root, path.Join(dir, daemonUnit+".d/*.conf")) // fails only for a malformed pattern
		for _, file := range files {
			dropIns[path.Base(file)] = readText(root, "/"+file)
		}
	}
	if text == "" {
		return nil
	}
	for _, file := range slices.Sorted(maps.Keys(dropIns)) {
		text += "\n" + dropIns[file]
	}
	return parseUnit(text)
}

// continuedLines joins a line that ends with a backslash to the next one.
var continuedLines = strings.NewReplacer("\\\n", " ", "\\\r\n", " ")

func parseUnit(text string) (u unit) {
	for line := range strings.Lines(continuedLines.Replace(text)) {
		if key, value, ok := strings.Cut(line, "="); ok {
			u = append(u, assignment{strings.TrimSpace(key), strings.TrimSpace(value)})
		}
	}
	return u
}

// values returns the values that are assigned to any of the keys, in order.
func (u unit) values(keys ...string) (values []string) {
	for _, a := range u {
		if slices.Contains(keys, a.key) {
			values = append(values, a.value)
		}
	}
	return values
}

// isEnabled reports whether the last value of a setting is true, or is the given mode.
func (u unit) isEnabled(key, mode string) bool {
	values := u.values(key)
	if len(values) == 0 {
		return false
	}
	last := strings.ToLower(values[len(values)-1])
	return slices.Contains([]string{"yes", "true", "on", "1", mode}, last)
}
