package installed

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// This file finds and parses the command and the scripts that a health check or hook runs.

const (
	maxScriptSize = 256 << 10 // bytes; larger files are not examined
	maxScripts    = 8         // script files per command
)

// A source is a command line, or a script that it names.
type source struct {
	file    string       // path of the script; empty for the command line
	shebang string       // the script's #! line, if any
	tree    *syntax.File // nil unless a shell runs the source, and it parses
	// pipelines lists what the source runs, also through another shell.
	pipelines []*pipeline
}

// location names a line in messages. Messages never quote a line, which may contain a password.
func (s source) location(line int) string {
	if s.file == "" {
		return "the command"
	}
	return fmt.Sprintf("%s (line %d)", s.file, line)
}

// isSystemScript reports whether the script probably comes from a package. Such scripts handle many
// situations, most of which do not occur in a health check or hook.
func (s source) isSystemScript() bool {
	return s.file != "" && isUnder(s.file, "/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/lib", "/etc/init.d")
}

// isShell reports whether program is a shell, also under a name such as ksh93 or bash-static.
func isShell(program string) bool {
	name, _, _ := strings.Cut(path.Base(program), "-")
	return slices.Contains([]string{"sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"}, strings.TrimRight(name, "0123456789"))
}

// selectsShell reports whether a #! line, which may be empty or mistyped, is that of a shell script.
func selectsShell(shebang string) bool {
	words := strings.FieldsFunc(shebang, func(r rune) bool { return strings.ContainsRune("#!;/ \t\r", r) })
	return len(words) == 0 || slices.ContainsFunc(words, isShell) && !slices.ContainsFunc(words, interpreterName.MatchString)
}

// newSource parses text. A shell script that does not parse has no pipelines, and so causes no warning.
func newSource(file, text string) source {
	s := source{file: file}
	if strings.HasPrefix(text, "#!") {
		s.shebang, _, _ = strings.Cut(text, "\n")
	}
	inline := inlineReader{budget: 4 * maxScriptSize}
	if selectsShell(s.shebang) {
		s.tree = parseShell(text)
		inline.variables = variablesOf(shellReader{}.read(s.tree))
		inline.runners = runnersIn(s.tree)
		s.pipelines = shellReader{variables: inline.variables}.read(s.tree)
	} else {
		for i, line := range strings.SplitAfter(text, "\n") {
			for _, commandLine := range commandLinesIn(line) {
				s.pipelines = append(s.pipelines, inline.read(i+1, commandLine)...)
			}
		}
	}
	for i := 0; i < len(s.pipelines); i++ { // the list grows
		for _, script := range inline.scriptsOf(s.pipelines[i]) {
			s.pipelines = append(s.pipelines, inline.read(s.pipelines[i].line, script)...)
		}
	}
	slices.SortStableFunc(s.pipelines, func(a, b *pipeline) int { return a.line - b.line })
	return s
}

// shellText returns the script of a command of the form sh -c SCRIPT, or of the form that the
// keepalived importer writes.
func shellText(argv []string) (text string, ok bool) {
	if len(argv) >= 3 && argv[1] == "-c" && isShell(argv[0]) {
		return argv[2], true
	}
	return config.ShellText(argv)
}

// loadSources returns the command line, followed by the scripts in root that it names. It skips the
// files in seen, and adds the others to it.
func loadSources(root fs.FS, argv []string, seen map[string]bool) []source {
	_, argv, _ = setpriv.Unwrap(argv)
	text, ok := shellText(argv)
	if !ok {
		text = config.ShellQuote(argv)
	}
	out := []source{newSource("", text)}
	for _, name := range out[0].paths() {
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

// paths returns the absolute paths among the words of s, and in the values of words such as --file=PATH.
func (s source) paths() (out []string) {
	for _, p := range s.pipelines {
		for _, word := range append(slices.Concat(p.commands...), p.inputs...) {
			if !path.IsAbs(word) {
				_, word, _ = strings.Cut(word, "=")
			}
			if path.IsAbs(word) {
				out = append(out, word)
			}
		}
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
