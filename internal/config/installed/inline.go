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

// dataReaders are the commands whose input is text to store, send or print.
var dataReaders = append([]string{":", "cat", "tee", "mail", "mailx", "sendmail", "curl"}, messagePrinters...)

// scriptsOf returns the texts that p runs as commands.
func (r *inlineReader) scriptsOf(p *pipeline) (scripts []string) {
	readsScript := p.has(scriptReaders...)
	// Many commands can start a shell, so a here-document is a script unless it is known to be data. The
	// last command gets the text in eval "$(cat <<EOF)".
	mayRunInput := func(c command) bool { return !c.has(dataReaders...) }
	for _, d := range p.documents {
		if readsScript || slices.ContainsFunc(p.consumers, mayRunInput) || mayRunInput(d.reader) ||
			mayRunInput(p.commands[len(p.commands)-1]) {
			scripts = append(scripts, d.text)
		}
	}
	for _, c := range p.commands {
		if readsScript && (c[0] == "echo" || c[0] == "printf") {
			scripts = append(scripts, c[len(c)-1])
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
			return []string{stringsIn(args[len(args)-1])}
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

var (
	// stringLiteral matches a string of Python, Perl, Ruby or PHP that is on one line, as its group. It
	// also matches a comment and the key of a dictionary, so that the text in those is skipped.
	stringLiteral = regexp.MustCompile(`\s#.*|["']\w+["']\s*(?::|=>)|("[^"]*"|'[^']*'|` + "`[^`]*`)")
	// commentOrMessage matches a line of those languages that is a comment or prints a message.
	commentOrMessage = regexp.MustCompile(`^\s*(?:#|//|(?:print|puts|echo|warn|die|raise|log|syslog)\w*\b)`)
)

// stringsIn returns the strings of a line of another language as one command line. That covers both
// system("service app stop") and run(["service", "app", "stop"]).
func stringsIn(line string) string {
	if commentOrMessage.MatchString(line) {
		return ""
	}
	var words []string
	for _, match := range stringLiteral.FindAllStringSubmatch(line, -1) {
		if literal := match[1]; literal != "" {
			words = append(words, literal[1:len(literal)-1])
		}
	}
	return strings.Join(words, " ")
}
