// Package unitfile reads systemd's unit files. It needs neither privileges nor a reply from systemd.
package unitfile

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The units of the packages.
const (
	Daemon     = "quorate.service"
	Witness    = "quorate-witness.service"
	Keepalived = "keepalived.service"
)

const (
	runtimeDir  = "run/systemd/system" // exists only if the host runs systemd, and is emptied by a reboot
	maxFileSize = 1 << 20
)

// dirs lists the directories of systemd units, highest precedence first.
var dirs = []string{"etc/systemd/system", runtimeDir, "usr/local/lib/systemd/system", "usr/lib/systemd/system",
	"lib/systemd/system"}

// A Unit holds the assignments of a systemd unit and its drop-ins, in the order in which systemd
// applies them.
type Unit []assignment

type assignment struct{ key, value string }

// Load reads the named unit from root, a host's file system. The result is empty if the host does not run
// systemd or the unit is not installed.
func Load(root fs.FS, name string) Unit {
	if _, err := fs.Stat(root, runtimeDir); err != nil {
		return nil
	}
	text := ""
	dropIns := map[string]string{}
	for _, dir := range slices.Backward(dirs) {
		if found := readFile(root, path.Join(dir, name)); found != "" {
			text = found
		}
		files, _ := fs.Glob(root, path.Join(dir, name+".d/*.conf")) // fails only for a malformed pattern
		for _, file := range files {
			dropIns[path.Base(file)] = readFile(root, file)
		}
	}
	if text == "" {
		return nil
	}
	for _, file := range slices.Sorted(maps.Keys(dropIns)) {
		text += "\n" + dropIns[file]
	}
	return parse(text)
}

// readFile returns the content of a regular file, or "" if that is missing, unreadable or too large.
func readFile(root fs.FS, name string) string {
	if info, err := fs.Stat(root, name); err != nil || !info.Mode().IsRegular() || info.Size() > maxFileSize {
		return ""
	}
	content, _ := fs.ReadFile(root, name)
	return string(content)
}

// continuedLines joins a line that ends with a backslash to the next one.
var continuedLines = strings.NewReplacer("\\\n", " ", "\\\r\n", " ")

func parse(text string) (u Unit) {
	for line := range strings.Lines(continuedLines.Replace(text)) {
		if key, value, ok := strings.Cut(line, "="); ok {
			u = append(u, assignment{strings.TrimSpace(key), strings.TrimSpace(value)})
		}
	}
	return u
}

// Values returns the values that are assigned to any of the keys, in order.
func (u Unit) Values(keys ...string) (values []string) {
	for _, a := range u {
		if slices.Contains(keys, a.key) {
			values = append(values, a.value)
		}
	}
	return values
}

// Last returns the last value that is assigned to key, or "".
func (u Unit) Last(key string) string {
	values := u.Values(key)
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// Command returns the words of ExecStart. It expands the variables of Environment and EnvironmentFile, and
// splits at all white space, whatever the quotes.
func (u Unit) Command(root fs.FS) []string {
	var variables Unit
	for _, value := range u.Values("Environment") {
		for _, word := range quotedWord.FindAllString(value, -1) {
			variables = append(variables, parse(strings.Trim(word, `"'`))...)
		}
	}
	for _, file := range u.Values("EnvironmentFile") {
		variables = append(variables, parse(readFile(root, strings.TrimLeft(file, "-/")))...)
	}
	line := os.Expand(u.Last("ExecStart"), variables.Last)
	return strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\"'", r) })
}

// quotedWord matches a word, in which quotes may enclose spaces.
var quotedWord = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)
