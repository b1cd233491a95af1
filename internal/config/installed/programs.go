package installed

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/setpriv"
)

// This file finds the files that a command executes. Unlike loadSources, it ignores a path that is
// merely an argument: that may be data, a secret, or a script that runuser starts as another user.

// maxNesting limits how many wrappers, shells and interpreters of one command are followed.
const maxNesting = 16

var (
	// interpreterName matches the programs, other than shells, whose first operand is a script.
	interpreterName = regexp.MustCompile(`^(?:python|perl|ruby|php|lua|node)[\d.]*$`)
	// inlineCode matches the options with which an interpreter takes no script file.
	inlineCode = regexp.MustCompile(`^-[a-zA-Z]*[cemr]$`)
)

// A wrapper is a program that runs its arguments as a command, without changing the user.
type wrapper struct {
	valueOptions []string // options whose value is the next word
	operands     int      // words between the options and the command
}

var wrappers = map[string]wrapper{
	"env":     {valueOptions: []string{"-u", "-C"}},
	"flock":   {valueOptions: []string{"-w", "-E"}, operands: 1},
	"ionice":  {valueOptions: []string{"-c", "-n"}},
	"nice":    {valueOptions: []string{"-n"}},
	"nohup":   {},
	"setsid":  {},
	"timeout": {valueOptions: []string{"-k", "-s", "--kill-after", "--signal"}, operands: 1},
}

// command returns the part of the wrapper's arguments that it runs.
func (w wrapper) command(args []string) []string {
	_, operands := splitOptions(args, w.valueOptions...)
	return operands[min(w.operands, len(operands)):]
}

// splitOptions splits args at the first operand. Each of valueOptions takes the next word as its value.
func splitOptions(args []string, valueOptions ...string) (options, operands []string) {
	n := 0
	for n < len(args) && strings.HasPrefix(args[n], "-") {
		if slices.Contains(valueOptions, args[n]) {
			n++
		}
		n++
	}
	n = min(n, len(args))
	return args[:n], args[n:]
}

// A programFinder follows one command. Its methods have value receivers, so that a change of PATH
// applies only to the command that it precedes.
type programFinder struct {
	root       fs.FS
	searchPath string
	depth      int
	// isInterpreter is true within a #! line. Following further ones could take exponential time.
	isInterpreter bool
}

// inCommand returns the absolute paths of the programs, scripts and interpreters that argv executes.
// It does not look for the commands inside a script file.
func (f programFinder) inCommand(argv []string) []string {
	for len(argv) > 0 && (isAssignment(argv[0]) || argv[0] == "exec") {
		if value, ok := strings.CutPrefix(argv[0], "PATH="); ok {
			f.searchPath = strings.ReplaceAll(value, "$PATH", f.searchPath)
		}
		argv = argv[1:]
	}
	f.depth++
	if len(argv) == 0 || f.depth > maxNesting {
		return nil
	}
	program := f.lookPath(argv[0])
	if program == "" {
		return f.inArguments(argv) // a builtin, or a missing program
	}
	return slices.Concat([]string{program}, f.inShebang(program), f.inArguments(argv))
}

// inArguments returns the files that argv[0] executes because its arguments name them.
func (f programFinder) inArguments(argv []string) []string {
	if account, inner, ok := setpriv.Unwrap(argv); ok {
		if !runsAsRoot(account.User) {
			return nil
		}
		return f.inCommand(inner)
	}
	if text, ok := shellText(argv); ok {
		return f.inShellText(text)
	}
	name, args := path.Base(argv[0]), argv[1:]
	if w, ok := wrappers[name]; ok {
		return f.inCommand(w.command(args))
	}
	switch {
	case name == "eval":
		return f.inShellText(strings.Join(args, " "))
	case name == "sudo":
		// Any option but -n may select another user.
		if options, command := splitOptions(args); len(options) == 0 || slices.Equal(options, []string{"-n"}) {
			return f.inCommand(command)
		}
	case name == "." || name == "source" || isShell(name):
		options, operands := splitOptions(args, "-o", "-eo", "-euo")
		isInline := slices.ContainsFunc(options, func(option string) bool { return hasOptionLetter(option, "c") })
		if len(operands) > 0 && isInline {
			return f.inShellText(operands[0])
		}
		return scriptOperand(operands)
	case interpreterName.MatchString(name):
		if options, operands := splitOptions(args, "-W"); !slices.ContainsFunc(options, inlineCode.MatchString) {
			return scriptOperand(operands)
		}
	}
	return nil
}

func (f programFinder) inShellText(text string) (files []string) {
	for _, p := range (shellReader{}).read(parseShell(text)) {
		for _, argv := range p.commands {
			files = append(files, f.inCommand(argv)...)
		}
	}
	return files
}

// inShebang returns the interpreter in the #! line of a program, if it has one.
func (f programFinder) inShebang(program string) []string {
	firstLine, _, _ := strings.Cut(readStart(f.root, program, maxShebangSize), "\n")
	command, ok := strings.CutPrefix(firstLine, "#!")
	if !ok || f.isInterpreter {
		return nil
	}
	f.isInterpreter = true
	return f.inCommand(strings.Fields(command))
}

// lookPath returns the absolute path of a command name, or "" if it is not in the search path.
func (f programFinder) lookPath(name string) string {
	if strings.Contains(name, "/") {
		return fromRoot(name)
	}
	for dir := range strings.SplitSeq(f.searchPath, ":") {
		file := path.Join("/", dir, name)
		if info, err := fs.Stat(f.root, fsPath(file)); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file
		}
	}
	return ""
}

func scriptOperand(operands []string) []string {
	if len(operands) == 0 {
		return nil
	}
	return []string{fromRoot(operands[0])}
}

// fromRoot makes a path absolute, for a program that runs in /. It keeps "..", whose meaning depends
// on symbolic links.
func fromRoot(name string) string { return "/" + strings.TrimPrefix(name, "/") }
