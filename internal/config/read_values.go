package config

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/config/yamlfile"
)

// This file decodes the value of one key: a scalar, a list, a mapping of names or a command.
// Sections and their keys are decoded in read.go.

// readValue decodes the entire value of a key according to the key's form.
func (r *reader) readValue(n *yaml.Node, v *value, to reflect.Value) {
	k := v.key
	switch {
	case isScalar(n, "!!null"):
		r.reject(v, "is empty", r.emptyValueHint(k))
	case n.Kind == yaml.MappingNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode:
		// YAML parses a template placeholder such as {{ name }} as a mapping whose key is a
		// mapping.
		r.reject(v, "is an unfilled template placeholder", yamlfile.HintFillIn)
	case to.Kind() == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		r.readElement(n, v, to.Elem())
	case k.form == formList && n.Kind != yaml.SequenceNode:
		items := k.splitList(n)
		if items == nil {
			v.state = stateInvalid
			r.AddWrongType(n, v.path, "a list", cmp.Or(k.hint, "use a list, such as [first, second]"))
			return
		}
		r.recordNormalized(n, &yaml.Node{Kind: yaml.SequenceNode, Content: items}, v)
		r.readList(items, v, to)
	case k.form == formList:
		r.readList(n.Content, v, to)
	case k.form == formMap && k.nested == nil && n.Kind != yaml.MappingNode:
		v.state = stateInvalid
		r.AddWrongType(n, v.path, "a mapping from node names to priorities, because all nodes share this section",
			"use "+k.exampleValue())
	case k.form == formMap && k.nested == nil, k.kind == kindVRRPPriority && n.Kind == yaml.MappingNode:
		r.readNodePriorities(n, v, to)
	case k.form == formMap:
		r.readNamedSections(n, v, to)
	default:
		r.readElement(n, v, to)
	}
}

// readElement decodes a single value, or one element of a list or mapping.
func (r *reader) readElement(n *yaml.Node, v *value, to reflect.Value) {
	k := v.key
	n = yamlfile.FixUnquotedIPv6(n)
	if k.nested != nil {
		if m := k.nested.parseIPSyntax(n); m != nil {
			r.recordNormalized(n, m, v)
			n = m
		}
	}
	switch {
	case k.nested != nil && (k.kind == nil || n.Kind == yaml.MappingNode):
		r.readSection(k.nested, n, v, to)
	case k.nested != nil: // a plain value as shorthand for the section
		first := k.nested.keys[0].name
		r.fillStruct(mapping{section: k.nested, vals: map[string]*yaml.Node{first: n}, shorthand: true}, v, to)
		v.state = v.child(first).state
	case k.form == formCommand:
		r.readCommand(n, v, to)
	default:
		r.readScalar(n, v, to)
	}
}

// readScalar decodes and validates a scalar. If the value is not valid as written, readScalar first
// tries to normalize it, and otherwise reports the first diagnosis that applies.
func (r *reader) readScalar(n *yaml.Node, v *value, to reflect.Value) {
	k := v.key
	v.text = n.Value
	parsed, want, hint := k.kind.read(n)
	if want == "" && r.typeCheckOnly {
		return
	}
	problem := ""
	if want == "" {
		parsed, problem, hint = k.validate(parsed)
	}
	if s, ok := parsed.(statusRange); ok && n.Kind == yaml.SequenceNode {
		v.text = fmt.Sprintf("%d to %d", s[0], s[1])
	}
	if want == "" && problem == "" {
		v.set(parsed, to)
	} else if canonical, interpreted := k.interpret(n); canonical != nil {
		r.recordNormalized(n, canonical, v)
		v.set(interpreted, to)
	} else if text, fix := k.explainPasteError(n); text != "" {
		r.rejectScalar(v, text, fix, to)
	} else if text, fix := k.validateAsString(n); text != "" {
		r.rejectScalar(v, text, k.invalidValueHint(n, fix), to)
	} else if want != "" {
		r.rejectType(n, v, want, k.invalidValueHint(n, hint))
	} else {
		r.rejectScalar(v, problem, k.invalidValueHint(n, hint), to)
	}
}

// set records the parsed value in v and stores it in the destination field.
func (v *value) set(parsed any, to reflect.Value) {
	v.parsed = parsed
	to.Set(reflect.ValueOf(parsed).Convert(to.Type()))
}

// rejectScalar reports an invalid scalar.
func (r *reader) rejectScalar(v *value, text, hint string, to reflect.Value) {
	r.reject(v, text, hint)
	// Store the invalid text, so that checks across keys see that the key is set.
	if to.Kind() == reflect.String {
		to.SetString(v.text)
	}
}

// invalidValueHint returns the hint for an invalid value. If the given hint is empty, it suggests
// the value with a time unit, or else an example.
func (k *key) invalidValueHint(n *yaml.Node, hint string) string {
	units := strings.Join(values.SuggestDurations(n.Value, k.minDuration, k.maxDuration), " or ")
	return cmp.Or(hint, "use "+cmp.Or(units, "a value such as "+k.exampleValue()))
}

// rejectType reports a value of the wrong type.
func (r *reader) rejectType(n *yaml.Node, v *value, want, hint string) {
	if v.shorthandFor != nil {
		want = cmp.Or(v.key.kind.messageName, v.key.kind.name) + " or a mapping"
	}
	if v.shorthandFor != nil && !isNonNullScalar(n) {
		hint = "use " + v.shorthandFor.example
	}
	v.state = stateInvalid
	r.AddWrongType(n, v.path, want, hint)
}

// addItem appends a new element to the list or mapping parent, and indexes it under path.
func (r *reader) addItem(n *yaml.Node, parent *value, path string) *value {
	item := &value{key: parent.key, state: stateValid, pos: yamlfile.NodePos(n), path: path}
	r.byPath[path] = item
	parent.items = append(parent.items, item)
	return item
}

func (r *reader) readList(items []*yaml.Node, v *value, to reflect.Value) {
	to.SetZero()
	for i, n := range items {
		if !r.admit(n) {
			return
		}
		to.Grow(1)
		to.SetLen(i + 1)
		r.readElement(n, r.addItem(n, v, fmt.Sprintf("%s[%d]", v.path, i)), to.Index(i))
	}
}

// maxEntryName is the length of a section's name beyond which a file is not examined further, because
// the path of every value in the section repeats the name. Much shorter names are invalid too.
const maxEntryName = 256

// readNamedSections decodes a mapping from names to sections into a slice of structs, storing each
// name in the struct's Name field.
func (r *reader) readNamedSections(n *yaml.Node, v *value, to reflect.Value) {
	entries, ok := r.Entries(n, v.path)
	entries, empty := r.reportUnindented(entries, v.path, func(_, e yamlfile.Entry) bool {
		return v.key.nested.find(e.Name) != nil
	})
	if !ok || len(empty) > 0 {
		v.state = stateInvalid
	}
	for _, e := range entries {
		if !r.admit(e.Key) {
			return
		}
		if len(e.Name) > maxEntryName {
			r.Abandon(yamlfile.NodePos(e.Key), fmt.Sprintf("the name of a %s must be at most %d bytes long",
				v.key.entryNoun, fsm.MaxGroupName), "use a shorter name")
			return
		}
		item := r.addEntry(e, v, values.CheckName)
		elem := reflect.New(to.Type().Elem()).Elem()
		elem.FieldByName("Name").SetString(e.Name)
		r.readElement(e.Value, item, elem)
		to.Set(reflect.Append(to, elem))
	}
}

// readNodePriorities decodes a mapping from node names to priorities into the map to. VRRP
// priorities are not stored in a map; they are only recorded in v, to be validated later.
func (r *reader) readNodePriorities(n *yaml.Node, v *value, to reflect.Value) {
	entries, _ := r.Entries(n, v.path)
	if to.Kind() == reflect.Map {
		to.Set(reflect.MakeMap(to.Type()))
	}
	for _, e := range entries {
		if !r.admit(e.Key) {
			return
		}
		item := r.addEntry(e, v, values.CheckNodeName)
		item.pos = yamlfile.NodePos(e.Value)
		if v.key.kind == kindVRRPPriority {
			r.readScalar(e.Value, item, reflect.New(to.Type()).Elem())
			continue
		}
		number := reflect.New(to.Type().Elem()).Elem()
		r.readScalar(e.Value, item, number)
		to.SetMapIndex(reflect.ValueOf(e.Name), number)
	}
}

// addEntry appends one entry of a formMap mapping to v, and validates the entry's name with check.
func (r *reader) addEntry(e yamlfile.Entry, v *value, check func(string) (text, hint string)) *value {
	item := r.addItem(e.Key, v, yamlfile.JoinPath(v.path, e.Name))
	item.name = e.Name
	if text, hint := check(e.Name); text != "" && !r.typeCheckOnly {
		if problem, cleaned := yamlfile.FindPasteArtifact(e.Name); cleaned != "" {
			text = problem
			hint = "use " + cleaned
		}
		r.Add(item.pos, item.path, "the name of a "+v.key.entryNoun+" "+text, "", hint)
	}
	return item
}

// readCommand decodes a program and its arguments.
func (r *reader) readCommand(n *yaml.Node, v *value, to reflect.Value) {
	if line := yamlfile.SplitCommandLine(n); line != nil {
		r.recordNormalized(n, line, v)
		n = line
	}
	switch {
	case n.Kind != yaml.SequenceNode:
		v.state = stateInvalid
		hint := "use [/path/to/program, argument]"
		if isScalar(n, "!!str") && n.Value != "" {
			hint = "use [/bin/sh, -c, " + strconv.Quote(n.Value) + "] to run it in a shell"
		}
		r.AddWrongType(n, v.path, "a list of the program and its arguments", hint)
		return
	case len(n.Content) == 0:
		r.reject(v, "has no program", "use [/path/to/program, argument], or omit the key")
		return
	}
	words := make([]string, len(n.Content))
	for i, w := range n.Content {
		if !r.admit(w) {
			return
		}
		item := r.addItem(w, v, fmt.Sprintf("%s[%d]", v.path, i))
		r.readScalar(w, item, reflect.ValueOf(&words[i]).Elem())
		if text, hint := values.CheckArgument(words[i], i == 0); text != "" && item.isValid() && !r.typeCheckOnly {
			if problem, fix := v.key.explainPasteError(w); problem != "" {
				text = problem
				hint = fix
			}
			r.reject(item, text, hint)
		}
		if !item.isValid() {
			v.state = stateInvalid
		}
	}
	to.Set(reflect.ValueOf(words))
}
