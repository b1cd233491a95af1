package conf

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/lists"
)

// A definition has the text that $NAME stands for. It may have several lines.
type definition []string

// maxNested is how deep definitions may use other definitions.
const maxNested = 32

var (
	variable = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	// definitionOf matches $NAME=value. Only spaces and a condition may stand before the $, and nothing between the
	// name and the =.
	definitionOf = regexp.MustCompile(`^[ \t]*(?:@[^ \t]*[ \t]+)?\$([A-Za-z_]\w*)=(.*)$`)
	// nameIn matches a name that is used. ${NAME} may stand anywhere. After $NAME there must be a
	// space, a comma, a closing parenthesis or the end of the line.
	nameIn = regexp.MustCompile(`\$(?:\{([A-Za-z_][^}]*)\}|([A-Za-z_]\w*)(?:[ \t,)]|$))`)
	// alone matches a line that has nothing but a name.
	alone = regexp.MustCompile(`^\$(?:(\w+)|\{(\w+)\})$`)
)

// line handles the condition, the include, the repetition and the names of one line, and adds the
// result to r.out. vars has the variables of the repetitions that the line stands in.
func (r *reader) line(text string, at Pos, vars map[string]string, depth int) {
	r.steps++
	if depth > maxNested || r.steps > maxSteps || len(r.out) == maxLines {
		r.stop(at)
	}
	if r.full {
		return
	}
	text, keep := r.condition(text, at)
	text = strings.TrimSpace(text)
	if !keep || text == "" {
		return
	}
	if word, rest, _ := strings.Cut(strings.ReplaceAll(text, "\t", " "), " "); slices.Contains(includes, word) {
		name, _ := r.replace(strings.TrimSpace(rest), at, vars, depth)
		r.include(name, at)
		return
	}
	if strings.HasPrefix(text, "~SEQ") || strings.HasPrefix(text, "~LST") {
		r.repeat(text, at, vars, depth)
		return
	}
	if m := alone.FindStringSubmatch(text); m != nil {
		name := m[1] + m[2]
		if _, shadowed := vars[name]; !shadowed && len(r.defs[name]) > 1 {
			for _, l := range r.defs[name] {
				r.line(l, at, vars, depth+1)
			}
			return
		}
	}
	replaced, changed := r.replace(text, at, vars, depth)
	if changed && (strings.HasPrefix(replaced, "~") || strings.HasPrefix(replaced, "@")) {
		r.line(replaced, at, vars, depth+1)
		return
	}
	r.out = append(r.out, Line{replaced, at})
}

// stop ends the reading because a bound was reached. What comes after it could be larger still.
func (r *reader) stop(at Pos) {
	if !r.full {
		r.full = true
		r.wrong(at, fmt.Sprintf("more than %d lines come of the files, or names stand within names more than %d deep", maxLines, maxNested),
			"see that no $NAME contains itself, or import a part of the instances at a time")
	}
}

// replace replaces the names in a text by their values, and reports whether there were any.
func (r *reader) replace(text string, at Pos, vars map[string]string, depth int) (out string, changed bool) {
	var b strings.Builder
	quoted, done := false, 0
	for _, m := range nameIn.FindAllStringSubmatchIndex(text, -1) {
		start, end, name := m[0], m[1], ""
		if m[2] >= 0 {
			name = text[m[2]:m[3]]
		} else {
			name, end = text[m[4]:m[5]], m[5]
		}
		if before := text[done:start]; (strings.Count(before, `"`)-strings.Count(before, `\"`))%2 == 1 {
			quoted = !quoted
		}
		value, known := r.value(name, at, vars, depth)
		if !known {
			value = text[start:end]
			r.reportUndefined(at, value, quoted)
		}
		changed = changed || known
		b.WriteString(text[done:start])
		b.WriteString(value)
		done = end
	}
	b.WriteString(text[done:])
	if b.Len() > maxText {
		r.stop(at)
	}
	return b.String(), changed
}

// reportUndefined reports a $NAME or ${NAME} that has no definition.
func (r *reader) reportUndefined(at Pos, use string, quoted bool) {
	switch {
	case quoted: // it may be a shell variable
	case strings.HasPrefix(use, "${"): // its brace would begin a block
		r.placeholder(at, use, ", or define it above: $NAME=VALUE")
	default:
		r.trap(at, use, "not defined before this line, so it stays as it is written")
	}
}

// value returns the text that a name stands for. Names in that text are replaced too.
func (r *reader) value(name string, at Pos, vars map[string]string, depth int) (string, bool) {
	if v, ok := vars[name]; ok {
		return v, true
	}
	if d, ok := r.defs[name]; ok {
		r.steps++
		if depth >= maxNested || r.steps > maxSteps {
			r.stop(at)
		}
		if r.full {
			return "", true
		}
		v, _ := r.replace(strings.Join(d, " "), at, vars, depth+1)
		return v, true
	}
	word, _, _ := strings.Cut(name, " ")
	switch word {
	case "_HASH":
		return `\#`, true
	case "_BANG":
		return `\!`, true
	case "_PWD":
		return path.Dir(r.shown[len(r.shown)-1]), true
	case "_RANDOM", "_ENV", "_INSTANCE":
		r.wrong(at, fmt.Sprintf("${%s} has its value when keepalived starts, and none here", name), "write the value in the place of the name")
		return "", true
	}
	return "", false
}

// repeated matches a line that begins with ~SEQ(…) or ~LST(…).
var repeated = regexp.MustCompile(`^~(SEQx?|LST)\(([^)]*)\)(.*)$`)

// repeat expands such a line.
func (r *reader) repeat(text string, at Pos, vars map[string]string, depth int) {
	var rounds []map[string]string
	m := repeated.FindStringSubmatch(text)
	if m != nil {
		inner, _ := r.replace(m[2], at, vars, depth)
		parts := split(inner)
		if m[1] != "LST" {
			parts = sequence(parts, map[string]int{"SEQ": 10, "SEQx": 16}[m[1]])
		}
		rounds = listed(parts)
	}
	if len(rounds) == 0 {
		r.wrong(at, "cannot be repeated: "+text, "write ~SEQ(VARIABLE, 1, 10) or ~LST(VARIABLE, first, second)")
	}
	for _, round := range rounds {
		all := maps.Clone(vars)
		if all == nil {
			all = round
		}
		maps.Copy(all, round)
		r.line(m[3], at, all, depth+1)
	}
}

// sequence makes "var, first, second, …" from "var[, start[, step]], end". It writes the numbers in
// the given base. It returns nothing if that is not possible.
func sequence(parts []string, base int) []string {
	var n []int64
	for _, p := range parts[1:] {
		v, err := strconv.ParseInt(p, 0, 32) // as in C, 0x begins a hexadecimal number and 0 an octal one
		if err != nil {
			return nil
		}
		n = append(n, v)
	}
	if len(n) == 0 || len(n) > 3 {
		return nil
	}
	start, step, end := int64(1), int64(1), n[len(n)-1]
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
	if step == 0 || (end-start)/step >= maxLines {
		return nil
	}
	out := parts[:1]
	for v := start; (end-v)*step >= 0; v += step {
		out = append(out, strconv.FormatInt(v, base))
	}
	return out
}

// listed reads the parts of "var, a, b" or "{x, y}, {1, 2}, {3, 4}". It returns the variables for each
// repetition, or nothing if that is not possible.
func listed(parts []string) (out []map[string]string) {
	for i, p := range parts {
		names, values := members(parts[0]), members(p)
		if len(values) != len(names) || i == 0 && !slices.ContainsFunc(names, variable.MatchString) {
			return nil
		}
		round := map[string]string{}
		for i, n := range names {
			round[n] = values[i]
		}
		out = append(out, round)
	}
	return out[min(len(out), 1):]
}

func members(s string) []string {
	if inner, ok := strings.CutPrefix(s, "{"); ok {
		return split(strings.TrimSuffix(inner, "}"))
	}
	return []string{s}
}

// item matches a text up to the next comma that is not in braces.
var item = regexp.MustCompile(`(?:\{[^}]*\}|[^,])*`)

// split splits a text at such commas.
func split(s string) []string { return lists.Map(item.FindAllString(s, -1), strings.TrimSpace) }
