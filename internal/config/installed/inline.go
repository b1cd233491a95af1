package installed

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/setpriv"
)

// This file finds the commands that a script holds as text, and passes to a shell when it runs.

// An inlineReader finds and parses such text in one script.
type inlineReader struct {
	variables map[string][]string // see variablesOf
	runners   map[string]bool     // see runnersIn
	// budget is the number of bytes that it may still parse. It ends the recursion of x='eval $x'; $x.
	budget int
}

// trailingAmpersand matches an & at the end of one of several lines. Any other may be data, as in a URL.
var trailingAmpersand = regexp.MustCompile(`&[ \t)]*(?:#.*)?\n`)

// read returns the pipelines of text, as if they were all on the given line.
func (r *inlineReader) read(line int, text string) []*pipeline {
	if r.budget -= len(text); text == "" || r.budget < 0 {
		return nil
	}
	pipelines := shellReader{variables: r.variables}.read(parseShell(text))
	endsInAmpersand := trailingAmpersand.MatchString(text)
	for _, p := range pipelines {
		p.line = line
		p.background = p.background && endsInAmpersand
	}
	return pipelines
}

// scriptReaders are the usual commands whose input is a script.
var scriptReaders = []string{"at", "su", "runuser", "ssh", "sh", "bash", "ksh", "eval"}

// messageReaders are the commands that only print or send their input.
var messageReaders = append([]string{":", "cat", "mail", "mailx", "sendmail", "curl"}, messagePrinters...)

// mayRunInput reports whether c may run its input as a script. Many commands can start a shell, so
// that holds unless c is known to treat it as a message.
func mayRunInput(c command) bool {
	i := slices.IndexFunc(c, func(word string) bool { return !isAssignment(word) && word != "sudo" })
	return i < 0 || !slices.Contains(messageReaders, path.Base(c[i]))
}

// scriptsOf returns the texts that p runs as commands.
func (r *inlineReader) scriptsOf(p *pipeline) (scripts []string) {
	if slices.ContainsFunc(p.receivers, mayRunInput) {
		for _, text := range p.documents { // the language is unknown
			scripts = append(append(scripts, text), commandLinesIn(text)...)
		}
	}
	readsScript := p.has(scriptReaders...)
	for _, c := range p.commands {
		if readsScript && (c[0] == "echo" || c[0] == "printf") {
			// The script is the last argument, as in echo "a b", or all of them.
			scripts = append(scripts, c[len(c)-1], config.ShellQuote(c[1:]))
		}
		scripts = append(scripts, r.scriptsIn(c)...)
	}
	return scripts
}

// scriptsIn returns the texts in the arguments of c that c runs as commands. If c has a variable that
// holds several words or a path, it returns c itself with each such value.
func (r *inlineReader) scriptsIn(c command) (scripts []string) {
	_, c, _ = setpriv.Unwrap(c)
	for i, word := range c[:min(len(c), maxNesting)] {
		if text, ok := config.ShellText(c[i:]); ok {
			return []string{text}
		}
		if variable, ok := strings.CutPrefix(word, "$"); ok {
			for _, value := range r.variables[variable] {
				if strings.ContainsAny(value, " /") {
					scripts = append(scripts, config.ShellQuote(c[:i])+" "+value+" "+config.ShellQuote(c[i+1:]))
				}
			}
		}
		name, args := path.Base(word), c[i+1:]
		switch {
		case len(scripts) > 0 || len(args) == 0 || slices.Contains(messagePrinters, name):
			return scripts
		case name == "eval" || r.runners[word]:
			return []string{strings.Join(args, " ")}
		case name == "trap":
			return args[:1]
		case name == "ssh":
			return args[len(args)-1:]
		case interpreterName.MatchString(name) && inlineCode.MatchString(args[0]):
			return commandLinesIn(args[len(args)-1])
		case isShell(name) || name == "su" || name == "runuser" || name == "flock":
			option := slices.IndexFunc(args[:len(args)-1], func(arg string) bool { return hasOptionLetter(arg, "c") })
			if option >= 0 && !slices.Contains(args[:option], "--") {
				return []string{args[option+1]}
			}
		}
	}
	return nil
}

// runnersIn returns the functions of a script that run an argument as a command line. tree may be nil.
func runnersIn(tree *syntax.File) map[string]bool {
	runners := map[string]bool{}
	if tree == nil {
		return runners
	}
	runsText := func(c command) bool {
		return c.has("eval", "ssh", "su", "sh", "bash") || slices.Contains([]string{"$1", "$@", "$*"}, c[0])
	}
	for _, stmt := range tree.Stmts {
		if f, ok := stmt.Cmd.(*syntax.FuncDecl); ok && f.Name != nil {
			body := shellReader{}.read(&syntax.File{Stmts: []*syntax.Stmt{f.Body}})
			runners[f.Name.Value] = slices.ContainsFunc(body, func(p *pipeline) bool {
				return slices.ContainsFunc(p.commands, runsText)
			})
		}
	}
	return runners
}
