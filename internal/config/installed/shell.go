package installed

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file reduces the syntax tree of a shell script to the commands that the script runs.

// A command holds the words of a simple command, without quotes and redirections. Its assignments
// come first. An expansion whose value is unknown appears as $NAME or as unknownValue.
type command []string

const unknownValue = "$?"

// messagePrinters are the commands whose arguments are prose, even without quotes.
var messagePrinters = []string{"echo", "printf", "logger", "wall"}

// argsOf returns the words after the first one that names one of the programs. It accepts a program
// at any position, because sudo, xargs or a function of the script may run it.
func (c command) argsOf(programs ...string) (args []string, ok bool) {
	for i, word := range c {
		switch name := path.Base(word); {
		case isAssignment(word):
		case slices.Contains(programs, name):
			return c[i+1:], true
		case slices.Contains(messagePrinters, name):
			return nil, false
		}
	}
	return nil, false
}

// has reports whether c contains one of the programs or keywords, other than in a message.
func (c command) has(names ...string) bool {
	_, ok := c.argsOf(names...)
	return ok
}

// serviceVerbs is a regular expression for the usual actions of an init script.
const serviceVerbs = `start|stop|status|reload|restart|try-restart|--full-restart`

var serviceVerb = regexp.MustCompile(`^(?:` + serviceVerbs + `)$`)

// serviceCalls returns the arguments of each service command in c. An init script counts as a
// service command with that name. A line of another language can have several.
func (c command) serviceCalls() (calls [][]string) {
	const maxArgs = 32 // keeps the work on a long line linear
	for i, word := range c {
		args := c[i+1 : min(len(c), i+1+maxArgs)]
		switch name := path.Base(word); {
		case isAssignment(word):
		case name == "service" || name == "init.d": // as in "/etc/init.d/" + name
			calls = append(calls, args)
		case strings.Contains(word, "/init.d/"),
			strings.HasPrefix(word, "./") && len(args) > 0 && serviceVerb.MatchString(args[0]):
			calls = append(calls, append([]string{name}, args...))
		case slices.Contains(messagePrinters, name):
			return calls
		}
	}
	return calls
}

// hasOptionLetter reports whether word is a group of short options, such as -eu, with one of letters.
func hasOptionLetter(word, letters string) bool {
	return strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && strings.ContainsAny(word, letters)
}

// isAssignment reports whether word has the form NAME=VALUE.
func isAssignment(word string) bool {
	name, _, ok := strings.Cut(word, "=")
	return ok && syntax.ValidName(name)
}

// A pipeline holds simple commands that are connected by pipes or by command substitution, such as
// the two in kill $(pidof app). A substituted command precedes the one that uses its output.
type pipeline struct {
	line       int
	commands   []command
	background bool
	inputs     []string // the files that it reads with <
	documents  []string // its here-documents
	// receivers are the commands that may get the text of a here-document. An unknown one is nil: a
	// compound command, or whatever later reads a file that the text is written to.
	receivers []command
}

// has reports whether one of the commands of p has one of the programs or keywords.
func (p *pipeline) has(names ...string) bool {
	return slices.ContainsFunc(p.commands, func(c command) bool { return c.has(names...) })
}

// parseShell returns the syntax tree of a script, or nil if the script does not parse.
func parseShell(text string) *syntax.File {
	// A shell accepts comments and messages in any encoding, but the parser requires UTF-8.
	tree, err := syntax.NewParser().Parse(strings.NewReader(strings.ToValidUTF8(text, "?")), "")
	if err != nil {
		return nil
	}
	return tree
}

// maxValueSize is the longest value of a variable that is expanded, in bytes.
const maxValueSize = 256

// variablesOf returns the different values that the pipelines assign to each variable, except "".
func variablesOf(pipelines []*pipeline) map[string][]string {
	const maxValues = 8
	all := map[string][]string{}
	for _, p := range pipelines {
		for _, word := range slices.Concat(p.commands...) {
			name, value, _ := strings.Cut(word, "=")
			if isAssignment(word) && value != "" && len(all[name]) < maxValues && !slices.Contains(all[name], value) {
				all[name] = append(all[name], value)
			}
		}
	}
	return all
}

// A shellReader lists the pipelines of a script.
type shellReader struct {
	variables map[string][]string // see variablesOf; may be nil
	pipelines []*pipeline
}

// read returns the pipelines of tree, which may be nil, in the order of the text.
func (r shellReader) read(tree *syntax.File) []*pipeline {
	if tree != nil {
		for _, stmt := range tree.Stmts {
			r.readStatement(stmt, nil)
		}
	}
	return r.pipelines
}

// readStatement adds stmt to the pipeline p, or to a new one if p is nil.
func (r *shellReader) readStatement(stmt *syntax.Stmt, p *pipeline) {
	if p == nil {
		p = &pipeline{line: int(stmt.Pos().Line())}
		r.pipelines = append(r.pipelines, p)
	}
	p.background = p.background || stmt.Background
	c := r.command(stmt)
	earlierDocuments := len(p.documents)
	for _, redirect := range stmt.Redirs {
		switch {
		case redirect.Op == syntax.RdrIn:
			p.inputs = append(p.inputs, r.text(redirect.Word))
		case redirect.Op == syntax.WordHdoc:
			p.documents = append(p.documents, r.text(redirect.Word))
		case redirect.Hdoc != nil:
			p.documents = append(p.documents, r.join(redirect.Hdoc.Parts, unescapeInQuotes))
		case redirect.Op == syntax.RdrOut && !isUnder(r.text(redirect.Word), "/dev"):
			p.receivers = append(p.receivers, nil)
		}
	}
	var shared *pipeline // the statements of a list, a loop or a function each get their own
	if len(c) > 0 || asPipe(stmt) != nil {
		shared = p
	}
	syntax.Walk(stmt, func(node syntax.Node) bool {
		inner, ok := node.(*syntax.Stmt)
		if ok && inner != stmt {
			r.readStatement(inner, shared)
			return false
		}
		return true
	})
	if pipe := asPipe(stmt); pipe != nil {
		p.receivers = append(p.receivers, r.command(pipe.Y))
	} else if len(p.documents) > earlierDocuments { // its own, or that of eval "$(cat <<EOF)"
		p.receivers = append(p.receivers, c)
	}
	if loop, ok := stmt.Cmd.(*syntax.ForClause); ok {
		c = r.loopHeader(loop)
	}
	if len(c) > 0 {
		p.commands = append(p.commands, c)
	}
}

// asPipe returns the last pipe of stmt, or nil if stmt has none.
func asPipe(stmt *syntax.Stmt) *syntax.BinaryCmd {
	if b, ok := stmt.Cmd.(*syntax.BinaryCmd); ok && (b.Op == syntax.Pipe || b.Op == syntax.PipeAll) {
		return b
	}
	return nil
}

// command returns the words of stmt, or nil for a compound command.
func (r *shellReader) command(stmt *syntax.Stmt) (c command) {
	switch cmd := stmt.Cmd.(type) {
	case *syntax.CallExpr:
		c = append(r.assignments(cmd.Assigns), slicesx.Map(cmd.Args, r.text)...)
	case *syntax.DeclClause: // export, local and the like
		c = r.assignments(cmd.Args)
	case *syntax.TestClause:
		c = command{"[["}
		syntax.Walk(cmd, func(node syntax.Node) bool {
			word, ok := node.(*syntax.Word)
			if ok {
				c = append(c, r.text(word))
			}
			return !ok
		})
	}
	return c
}

// loopHeader returns the start of a for loop as a command, followed by the assignments that it makes.
// Its list may name services or scripts, or hold whole commands.
func (r *shellReader) loopHeader(loop *syntax.ForClause) command {
	list, ok := loop.Loop.(*syntax.WordIter)
	if !ok {
		return nil
	}
	name, items := list.Name.Value, slicesx.Map(list.Items, r.text)
	assignments := slicesx.Map(items, func(item string) string { return name + "=" + item })
	return slices.Concat(command{"for", name, "in"}, items, assignments)
}

// assignments returns each assignment as one word, with spaces between the elements of an array.
func (r *shellReader) assignments(all []*syntax.Assign) (words []string) {
	for _, a := range all {
		switch {
		case a.Name == nil:
		case a.Array != nil:
			elements := slicesx.Map(a.Array.Elems, func(e *syntax.ArrayElem) string { return r.text(e.Value) })
			words = append(words, a.Name.Value+"="+strings.Join(elements, " "))
		case a.Value != nil:
			words = append(words, a.Name.Value+"="+r.text(a.Value))
		}
	}
	return words
}

var (
	unescapeInQuotes = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, "\\`", "`")
	unescape         = strings.NewReplacer(`\\`, `\`, `\`, ``)
)

// text returns word, which may be nil, without its quotes and with the values of the known variables.
func (r *shellReader) text(word *syntax.Word) string {
	if word == nil {
		return ""
	}
	return r.join(word.Parts, unescape)
}

func (r *shellReader) join(parts []syntax.WordPart, escapes *strings.Replacer) string {
	var b strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			b.WriteString(escapes.Replace(part.Value))
		case *syntax.SglQuoted:
			b.WriteString(part.Value)
		case *syntax.DblQuoted:
			b.WriteString(r.join(part.Parts, unescapeInQuotes))
		case *syntax.ParamExp:
			b.WriteString(r.expand(part))
		default:
			b.WriteString(unknownValue)
		}
	}
	return b.String()
}

// expand returns the value of a variable that has only one, if that is a single word. It also knows
// the path in ${NAME:-/PATH}. Any other operator, as in ${NAME%.*}, makes the value unknown.
func (r *shellReader) expand(e *syntax.ParamExp) string {
	if e.Exp != nil && slices.Contains(defaultOperators, e.Exp.Op) {
		if value := r.text(e.Exp.Word); path.IsAbs(value) {
			return value
		}
	}
	if e.Param == nil || e.Excl || e.Length || e.Slice != nil || e.Repl != nil || e.Exp != nil {
		return unknownValue
	}
	values := r.variables[e.Param.Value]
	if len(values) == 1 && len(values[0]) <= maxValueSize && !strings.Contains(values[0], " ") {
		return values[0]
	}
	return "$" + e.Param.Value
}

var defaultOperators = []syntax.ParExpOperator{
	syntax.DefaultUnset, syntax.DefaultUnsetOrNull, syntax.AssignUnset, syntax.AssignUnsetOrNull,
}

// commandOf returns the words of stmt if it is a simple command. It expands nothing.
func commandOf(stmt *syntax.Stmt) command { return new(shellReader).command(stmt) }
