package installed

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/config"
)

// This file finds the text of the command and scripts that a health check or hook runs. It matches
// common shell idioms with regular expressions, and is not a shell parser.

const (
	maxScriptSize = 256 << 10 // bytes; larger files are not examined
	maxScripts    = 8         // script files per command
)

// A source is a command line, or a script that it names.
type source struct {
	file    string // path of the script; empty for the command line
	shebang string // the script's #! line, if any
	lines   []sourceLine
}

// A sourceLine is a non-empty line without its comment.
type sourceLine struct {
	number int
	text   string
}

// location names a line in messages. Messages never quote a line, which may contain a password.
func (s source) location(l sourceLine) string {
	if s.file == "" {
		return "the command"
	}
	return fmt.Sprintf("%s (line %d)", s.file, l.number)
}

// isShell reports whether a shell runs s, which is the case unless it names another interpreter.
func (s source) isShell() bool { return s.shebang == "" || shellName.MatchString(s.shebang) }

// isSystemScript reports whether the script probably comes from a package. Such scripts handle many
// situations, most of which do not occur in a health check or hook.
func (s source) isSystemScript() bool {
	return s.file != "" && isUnder(s.file, "/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/lib", "/etc/init.d")
}

var (
	comment = regexp.MustCompile(`(?:^|\s)#.*`)
	// absolutePath matches a path at the start of a word, which excludes the path of a URL.
	absolutePath = regexp.MustCompile(`(?:^|[\s"'=<>(;|&` + "`" + `])(/[\w.+@/-]+)`)
	shellName    = regexp.MustCompile(`\b(?:ba|da|k|z)?sh\b`)
)

func newSource(file, text string) source {
	s := source{file: file}
	if strings.HasPrefix(text, "#!") {
		s.shebang, _, _ = strings.Cut(text, "\n")
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(comment.ReplaceAllString(line, "")); line != "" {
			s.lines = append(s.lines, sourceLine{i + 1, line})
		}
	}
	return s
}

// shellText returns the script of a command of the form sh -c SCRIPT, or of the form that the
// keepalived importer writes.
func shellText(argv []string) (text string, ok bool) {
	if len(argv) >= 3 && argv[1] == "-c" && shellName.MatchString(path.Base(argv[0])) {
		return argv[2], true
	}
	return config.ShellText(argv)
}

// isShellCommand reports whether argv passes a script to a shell.
func isShellCommand(argv []string) bool {
	_, ok := shellText(argv)
	return ok
}

// loadSources returns the command line, followed by the scripts in root that it names. It skips the
// files in seen, and adds the others to it.
func loadSources(root fs.FS, argv []string, seen map[string]bool) []source {
	text, isShell := shellText(argv)
	if !isShell {
		text = strings.Join(argv, " ")
	}
	out := []source{newSource("", text)}
	for _, name := range findPaths(text) {
		if len(out) > maxScripts {
			break
		}
		if seen[name] {
			continue
		}
		seen[name] = true
		body := readText(root, name)
		runsInShell := name == argv[0] || path.Ext(name) == ".sh"
		if strings.HasPrefix(body, "#!") || body != "" && runsInShell {
			out = append(out, newSource(name, body))
		}
	}
	return out
}

func findPaths(text string) (out []string) {
	for _, m := range absolutePath.FindAllStringSubmatch(text, -1) {
		out = append(out, m[1])
	}
	return out
}

// readText returns the contents of the file with the absolute path name. It returns "" unless that
// is a readable, regular text file of at most maxScriptSize bytes. Opening a FIFO would block, and
// so can reading a file in /proc or /sys.
func readText(root fs.FS, name string) string { return readStart(root, name, maxScriptSize) }

// readStart is like readText, but reads at most limit bytes.
func readStart(root fs.FS, name string, limit int64) string {
	if isUnder(name, "/proc", "/sys", "/dev") {
		return ""
	}
	name = strings.TrimPrefix(path.Clean(name), "/")
	if info, err := fs.Stat(root, name); err != nil || !info.Mode().IsRegular() || info.Size() > maxScriptSize {
		return ""
	}
	f, err := root.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit))
	if err != nil || slices.Contains(b, 0) {
		return ""
	}
	return string(b)
}
