package conf

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// A definition is the value of a $NAME variable, with one element per line.
type definition []string

var (
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	// definitionLine matches $NAME=value. Only white space and a condition may precede the $, and
	// the = must follow the name directly.
	definitionLine = regexp.MustCompile(`^[ \t]*(?:@[^ \t]*[ \t]+)?\$([A-Za-z_]\w*)=(.*)$`)
	// variableRef matches a reference to a variable. ${NAME} is recognized anywhere, but $NAME only
	// before white space, a comma, a closing parenthesis or the end of the line.
	variableRef = regexp.MustCompile(`\$(?:\{([A-Za-z_][^}]*)\}|([A-Za-z_]\w*)(?:[ \t,)]|$))`)
	// loneVariable matches a line that consists only of a variable reference.
	loneVariable = regexp.MustCompile(`^\$(?:(\w+)|\{(\w+)\})$`)
)

// expandLine processes the condition, include, loop and variables of one line, and appends the
// resulting lines to r.out. The vars map holds the variables of the enclosing loops.
func (r *reader) expandLine(text string, pos Pos, vars map[string]string, depth int) {
	r.charge(pos, len(text))
	if depth > maxDepth {
		r.stop(pos, depthLimit)
	}
	if r.stopped {
		return
	}
	text, keep := r.applyCondition(text, pos)
	text = strings.TrimSpace(text)
	if !keep || text == "" {
		return
	}
	if word, rest, _ := strings.Cut(strings.ReplaceAll(text, "\t", " "), " "); slices.Contains(includeKeywords, word) {
		name, _ := r.substitute(strings.TrimSpace(rest), pos, vars, depth)
		if !r.stopped {
			r.include(name, pos)
		}
		return
	}
	if strings.HasPrefix(text, "~SEQ") || strings.HasPrefix(text, "~LST") {
		r.expandLoop(text, pos, vars, depth)
		return
	}
	if m := loneVariable.FindStringSubmatch(text); m != nil {
		name := m[1] + m[2]
		if _, shadowed := vars[name]; !shadowed && len(r.defs[name]) > 1 {
			for _, l := range r.defs[name] {
				r.expandLine(l, pos, vars, depth+1)
			}
			return
		}
	}
	replaced, changed := r.substitute(text, pos, vars, depth)
	if changed && (strings.HasPrefix(replaced, "~") || strings.HasPrefix(replaced, "@")) {
		r.expandLine(replaced, pos, vars, depth+1)
		return
	}
	if len(r.out) == maxLines {
		r.stop(pos, linesLimit)
	}
	r.out = append(r.out, Line{replaced, pos})
}

// substitute replaces the variable references in text with their values, and reports whether it
// replaced any.
func (r *reader) substitute(text string, pos Pos, vars map[string]string, depth int) (out string, changed bool) {
	var b strings.Builder
	quoted := false
	done := 0
	for _, m := range variableRef.FindAllStringSubmatchIndex(text, -1) {
		start := m[0]
		end := m[1]
		name := ""
		if m[2] >= 0 {
			name = text[m[2]:m[3]]
		} else {
			name = text[m[4]:m[5]]
			end = m[5]
		}
		if before := text[done:start]; (strings.Count(before, `"`)-strings.Count(before, `\"`))%2 == 1 {
			quoted = !quoted
		}
		value, known := r.lookup(name, pos, vars, depth)
		if !known {
			value = text[start:end]
			r.reportUndefined(pos, value, quoted)
		}
		changed = changed || known
		b.WriteString(text[done:start])
		b.WriteString(value)
		done = end
		r.charge(pos, len(value))
		if b.Len() > maxExpandedLineLen {
			r.stop(pos, textLimit)
		}
		if r.stopped {
			return "", false
		}
	}
	b.WriteString(text[done:])
	if b.Len() > maxExpandedLineLen {
		r.stop(pos, textLimit)
	}
	return b.String(), changed
}

// reportUndefined reports a $NAME or ${NAME} that has no definition.
func (r *reader) reportUndefined(pos Pos, use string, quoted bool) {
	switch {
	case quoted: // may be a shell variable
	case strings.HasPrefix(use, "${"):
		// Keepalived would parse the unexpanded "{" as the start of a block.
		r.reportPlaceholder(pos, use, ", or define it above: $NAME=VALUE")
	default:
		r.addWarning(pos, use, "not defined before this line, so it is not expanded")
	}
}

// lookup returns the recursively expanded value of a variable, and whether the variable is defined.
func (r *reader) lookup(name string, pos Pos, vars map[string]string, depth int) (string, bool) {
	if v, ok := vars[name]; ok {
		return v, true
	}
	if d, ok := r.defs[name]; ok {
		text := strings.Join(d, " ")
		r.charge(pos, len(text))
		if depth >= maxDepth {
			r.stop(pos, depthLimit)
		}
		if r.stopped {
			return "", true
		}
		v, _ := r.substitute(text, pos, vars, depth+1)
		return v, true
	}
	word, _, _ := strings.Cut(name, " ")
	switch word {
	case "_HASH":
		return `\#`, true
	case "_BANG":
		return `\!`, true
	case "_PWD":
		return path.Dir(r.displayStack[len(r.displayStack)-1]), true
	case "_RANDOM", "_ENV", "_INSTANCE":
		r.addError(pos, fmt.Sprintf("${%s} is set only when keepalived starts, so it cannot be imported", name),
			"replace the variable with its value")
		return "", true
	}
	return "", false
}

// loopLine matches a line that starts with ~SEQ(…) or ~LST(…).
var loopLine = regexp.MustCompile(`^~(SEQx?|LST)\(([^)]*)\)(.*)$`)

// A loop is a parsed ~SEQ or ~LST, keepalived's directives for repeating a line. The zero value
// represents an invalid loop.
type loop struct {
	names      []string
	iterations int64
	values     func(round int64) []string // returns one value per name
}

// expandLoop expands a line that starts with ~SEQ or ~LST. It sets the loop's variables in vars,
// and restores their previous values afterwards.
func (r *reader) expandLoop(text string, pos Pos, vars map[string]string, depth int) {
	var l loop
	m := loopLine.FindStringSubmatch(text)
	if m != nil {
		inner, _ := r.substitute(m[2], pos, vars, depth)
		if r.stopped {
			return
		}
		l = parseLoop(m[1], inner)
	}
	if l.iterations <= 0 {
		r.addError(pos, "invalid loop: "+text, "use ~SEQ(VARIABLE, 1, 10) or ~LST(VARIABLE, first, second)")
		return
	}
	if l.iterations > maxLines {
		r.addError(pos, fmt.Sprintf("%s repeats %d times, beyond the limit of %d lines", text, l.iterations, maxLines),
			hintExpansion)
		return
	}
	outer := map[string]string{}
	for _, name := range l.names {
		if v, ok := vars[name]; ok {
			outer[name] = v
		}
	}
	for round := int64(0); round < l.iterations && !r.stopped; round++ {
		for i, v := range l.values(round) {
			vars[l.names[i]] = v
			r.expanded += len(l.names[i]) // account for the cost of hashing a long name
		}
		r.expandLine(m[3], pos, vars, depth+1)
	}
	for _, name := range l.names {
		delete(vars, name)
	}
	maps.Copy(vars, outer)
}

// parseLoop parses the arguments between a loop's parentheses. The kind is SEQ, SEQx or LST.
func parseLoop(kind, args string) loop {
	if strings.Count(args, "{") != strings.Count(args, "}") {
		return loop{}
	}
	parts := splitArgs(args)
	names := splitTuple(parts[0])
	switch {
	case !slices.ContainsFunc(names, variableName.MatchString):
		return loop{}
	case kind == "LST":
		return parseList(names, parts[1:])
	case len(names) != 1:
		return loop{}
	case kind == "SEQx":
		return parseSequence(names[0], parts[1:], 16)
	}
	return parseSequence(names[0], parts[1:], 10)
}

// parseSequence parses "[start, [step,]] end". The loop's values are written in the given base.
func parseSequence(name string, args []string, base int) loop {
	var n []int64
	for _, p := range args {
		// As in C, the prefix 0x means hexadecimal and 0 means octal.
		v, err := strconv.ParseInt(p, 0, 32)
		if err != nil {
			return loop{}
		}
		n = append(n, v)
	}
	if len(n) == 0 || len(n) > 3 {
		return loop{}
	}
	start := int64(1)
	step := int64(1)
	end := n[len(n)-1]
	if len(n) > 1 {
		start = n[0]
	} else if end < 0 {
		start = -1
	}
	if len(n) == 3 {
		step = n[1]
	} else if start > end {
		step = -1
	}
	wrongDirection := end > start && step < 0 || end < start && step > 0
	if step == 0 || wrongDirection {
		return loop{}
	}
	return loop{[]string{name}, (end-start)/step + 1, func(round int64) []string {
		return []string{strconv.FormatInt(start+round*step, base)}
	}}
}

// parseList parses "a, b" for one name, or "{1, 2}, {3, 4}" for several.
func parseList(names, args []string) loop {
	rows := slicesx.Map(args, splitTuple)
	if slices.ContainsFunc(rows, func(row []string) bool { return len(row) != len(names) }) {
		return loop{}
	}
	return loop{names, int64(len(rows)), func(round int64) []string { return rows[round] }}
}

func splitTuple(s string) []string {
	if inner, ok := strings.CutPrefix(s, "{"); ok {
		return splitArgs(strings.TrimSuffix(inner, "}"))
	}
	return []string{s}
}

// listItem matches text up to the next comma outside braces.
var listItem = regexp.MustCompile(`(?:\{[^}]*\}|[^,])*`)

// splitArgs splits s at commas outside braces, and trims white space from each part.
func splitArgs(s string) []string {
	return slicesx.Map(listItem.FindAllString(s, -1), strings.TrimSpace)
}
