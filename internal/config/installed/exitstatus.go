package installed

import (
	"path"
	"slices"
	"strings"
	"unicode"

	"mvdan.cc/sh/v3/syntax"
)

// This file finds health checks that pass whatever the state of the service.

// checkCanFail warns about a health check whose last command cannot fail, and that cannot exit earlier.
func (r *reviewer) checkCanFail(argv []string, sources []source) {
	s := sources[0]
	if len(sources) > 1 && sources[1].file == argv[0] {
		s = sources[1]
	}
	if s.tree == nil || len(s.tree.Stmts) == 0 || strings.Contains(s.shebang, " -") { // options such as -e
		return
	}
	last := s.tree.Stmts[len(s.tree.Stmts)-1]
	reason := "always exits with status 0"
	if grepsItself(last) {
		reason = "always finds its own grep process"
	} else if !alwaysSucceeds(last) {
		return
	}
	if !s.canExitEarly() {
		r.warn(s.location(int(last.End().Line()))+" "+reason+", so the health check can never move a group",
			fixExitStatus)
	}
}

func alwaysSucceeds(stmt *syntax.Stmt) bool {
	if stmt.Negated || len(stmt.Redirs) > 0 {
		return false
	}
	if pipe := asPipe(stmt); pipe != nil {
		args, isCount := callOf(pipe.Y, "wc")
		_, files := splitOptions(args)
		return isCount && len(files) == 0 && len(pipe.Y.Redirs) == 0
	}
	if list, ok := stmt.Cmd.(*syntax.BinaryCmd); ok {
		return list.Op == syntax.OrStmt && alwaysSucceeds(list.Y)
	}
	c := commandOf(stmt)
	return slices.Equal(c, command{"exit", "0"}) || len(c) == 1 && (c[0] == ":" || path.Base(c[0]) == "true")
}

// callOf returns the arguments of stmt if it is a simple command that starts with the program.
func callOf(stmt *syntax.Stmt, program string) (args []string, ok bool) {
	c := commandOf(stmt)
	if len(c) == 0 || path.Base(c[0]) != program {
		return nil, false
	}
	return c[1:], true
}

// grepsItself reports whether stmt searches the full process list for a plain name, which the
// arguments of grep contain too.
func grepsItself(stmt *syntax.Stmt) bool {
	pipe := asPipe(stmt)
	if pipe == nil || stmt.Negated {
		return false
	}
	ps, _ := callOf(pipe.X, "ps")
	listsAll := len(ps) == 1 && slices.ContainsFunc([]string{"-ef", "-aux", "aux", "ax"}, func(option string) bool {
		return strings.HasPrefix(ps[0], option)
	})
	grep, _ := callOf(pipe.Y, "grep")
	return listsAll && searchesPlainText(grep, "qic", "_-")
}

// searchesPlainText reports whether the arguments of grep or pgrep are options from optionLetters,
// and a pattern that has only letters, digits and the given punctuation.
func searchesPlainText(args []string, optionLetters, punctuation string) bool {
	options, patterns := splitOptions(args)
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(punctuation, r)
	}
	return strings.Trim(strings.Join(options, ""), "-"+optionLetters) == "" &&
		len(patterns) > 0 && !strings.ContainsFunc(strings.Join(patterns, " "), isSpecial)
}

// canExitEarly reports whether s has anything with which it could fail before its last command.
func (s source) canExitEarly() bool {
	for node := range syntax.Preorder(s.tree) {
		e, ok := node.(*syntax.ParamExp)
		if ok && e.Exp != nil && (e.Exp.Op == syntax.ErrorUnset || e.Exp.Op == syntax.ErrorUnsetOrNull) {
			return true
		}
		// The status in exit $rc is unknown here, even if the only assignment is rc=0.
		if stmt, ok := node.(*syntax.Stmt); ok && canExit(commandOf(stmt)) {
			return true
		}
	}
	return slices.ContainsFunc(s.pipelines, func(p *pipeline) bool {
		return slices.ContainsFunc(p.commands, canExit)
	})
}

func canExit(c command) bool {
	if status, ok := c.argsOf("exit"); ok {
		return !slices.Equal(status, []string{"0"})
	}
	options, _ := c.argsOf("set")
	isStrict := slices.ContainsFunc(options, func(o string) bool { return hasOptionLetter(o, "eu") })
	return isStrict || slices.Index(c, ".") == 0 || c.has("exec", "kill", "source", "trap", "eval", "errexit", "nounset", "pipefail")
}

// checkFindsOwnShell warns about sh -c with a pgrep that matches the arguments of that shell. The
// shell replaces itself with its last command, so only an earlier one can find it.
func (r *reviewer) checkFindsOwnShell(argv []string, s source) {
	if len(argv) < 3 || argv[1] != "-c" || !isShell(argv[0]) || s.tree == nil {
		return
	}
	var counted *syntax.Stmt // the script may allow for the shell when it examines pgrep's output
	findsShell := false
	for node := range syntax.Preorder(s.tree) {
		if sub, ok := node.(*syntax.CmdSubst); ok && len(sub.Stmts) == 1 {
			counted = sub.Stmts[0]
		}
		stmt, ok := node.(*syntax.Stmt)
		if !ok || stmt == counted {
			continue
		}
		if findsShell {
			r.warn("pgrep -f finds the shell that runs the command, even if the service is down", fixNoShell)
			return
		}
		args, _ := commandOf(stmt).argsOf("pgrep")
		findsShell = len(args) > 0 && hasOptionLetter(args[0], "f") && searchesPlainText(args, "acilf", "_-./ ")
	}
}
