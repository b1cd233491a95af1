package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/config/yamlfile"
)

// If a value can mean only one thing, it is accepted however it was typed, and Config.Taken says how it was understood. The
// functions here find that meaning. They are only called for a value that is not written in the usual form.

// meant returns the only value that a scalar can stand for. It returns nil if there is none, or if there are several.
func (k *key) meant(n *yaml.Node) (as *yaml.Node, read any) {
	if !isValue(n) || k.kind == kindSecret || n.ShortTag() == "!!bool" && k.form != program {
		return nil, nil
	}
	text := strings.TrimSpace(n.Value)
	for _, text := range []string{text, strings.TrimRight(text, ".,;")} { // users copy the stop or comma with the value
		if k.kind.typed != nil {
			text = k.kind.typed(text)
		}
		for _, w := range k.words() {
			if strings.EqualFold(w, strings.ReplaceAll(text, "_", "-")) {
				text = w
			}
		}
		for _, tag := range []string{"!!int", "!!bool", "!!str"} {
			as = yamlfile.TextAt(n, text)
			as.Tag = tag
			if read, want, _ := k.kind.read(as); want == "" {
				if read, wrong, _ := k.check(read); wrong == "" {
					return as, read
				}
			}
		}
	}
	return nil, nil
}

// pasted says which character or placeholder makes a value wrong, and what to write instead.
func (k *key) pasted(n *yaml.Node) (text, do string) {
	if n.Kind != yaml.ScalarNode {
		return "", ""
	}
	text, meant := yamlfile.Pasted(n.Value)
	as, _ := k.meant(yamlfile.TextAt(n, meant))
	switch _, wrong, _ := k.check(meant); {
	case meant == "":
		return text, yamlfile.FillIn
	case as != nil:
		return text, "write " + yamlfile.Literal(as.Value)
	case k.kind == kindSecret && wrong != "":
		return "", "" // the value would be wrong without these characters too
	}
	return text, yamlfile.Retype
}

// inQuotes returns what is wrong with a number or a truth value where a text is wanted, if quotes around it would not help.
func (k *key) inQuotes(n *yaml.Node) (text, do string) {
	if !isValue(n) || isScalar(n, "!!str") {
		return "", ""
	}
	read, want, _ := k.kind.read(yamlfile.TextAt(n, n.Value))
	if want != "" {
		return "", ""
	}
	_, text, do = k.check(read)
	return text, do
}

// first returns the mapping that a single value probably stands for: that of the section's first key. It is empty if the value is
// not one for that key.
func (s *section) first(n *yaml.Node) string {
	k := &s.keys[0]
	if s.path == "" || k.kind == nil || k.form != one {
		return ""
	}
	as, _ := k.meant(n)
	if as == nil {
		return ""
	}
	return "{" + k.name + ": " + yamlfile.Inline(as) + "}"
}

// sound returns the advice, or an example in its place if the value in the advice would be refused too. That happens if the
// advice was made from a text that nobody understood.
func (k *key) sound(do string) string {
	word, _, _ := strings.Cut(strings.TrimPrefix(do, "write "), " ")
	word = strings.Trim(word, `",;`)
	if !strings.HasPrefix(do, "write ") || !strings.ContainsAny(word, "0123456789/") || strings.HasPrefix(word, "{") {
		return do // the advice names no value
	}
	if as, _ := k.meant(yamlfile.TextAt(&yaml.Node{}, word)); as == nil {
		return "write one such as " + k.sample()
	}
	return do
}

// templates matches the keys whose values may contain something that looks like a placeholder. These are arguments and regular
// expressions.
var templates = regexp.MustCompile(`\.(command|argv|match|active|backup|fault)\b`)

// named matches the keys whose values are names of devices, programs and units. They have such characters nowhere.
var named = regexp.MustCompile(`\.(interface|track_interfaces\[[0-9]+\]|process|systemd)$`)

// oddValues returns a problem for each value that is accepted but was perhaps pasted with wrong characters.
func oddValues(c Config) (out []Problem) {
	var walk func(n *yaml.Node, path string)
	walk = func(n *yaml.Node, path string) {
		for i, in := range n.Content {
			switch {
			case n.Kind == yaml.SequenceNode:
				walk(in, fmt.Sprintf("%s[%d]", path, i))
			case i%2 == 1 && n.Content[i-1].Value != "password":
				walk(in, yamlfile.Join(path, n.Content[i-1].Value))
			}
		}
		look := yamlfile.AsPasted
		if named.MatchString(path) {
			look = yamlfile.Pasted
		}
		if what, meant := look(n.Value); what != "" && (meant != "" || !templates.MatchString(path)) {
			do := yamlfile.FillIn
			if meant != "" {
				do = "write " + meant
			}
			out = append(out, Problem{Path: path, Text: what, Value: n.Value, Do: do})
		}
	}
	walk(renderer{election: c.Election}.section(topKeys, reflect.ValueOf(c)), "")
	return out
}

// items returns the values of a list that was written as a single value, or on one line with commas or spaces in between.
func (k *key) items(n *yaml.Node) []*yaml.Node {
	switch {
	case n.Kind == yaml.MappingNode && len(n.Content) > 0 && k.in != nil && k.in.find(n.Content[0].Value) != nil:
		return []*yaml.Node{n}
	case !isValue(n):
		return nil
	}
	var out []*yaml.Node
	for text := range strings.FieldsFuncSeq(n.Value, func(r rune) bool { return r == ',' || r == ';' }) {
		words := []string{strings.TrimSpace(text)}
		item := yamlfile.TextAt(n, text)
		if k.kind != nil && (k.in == nil || k.in.pairs(item) == nil) {
			if whole, _ := k.meant(item); whole == nil { // it is one value with spaces, such as 10.0.0.200 / 24
				words = strings.Fields(text)
			}
		}
		for _, w := range words {
			out = append(out, yamlfile.TextAt(n, w))
		}
	}
	return out
}

// called returns the key with this name, or with this name in other programs.
func (s *section) called(name string) *key {
	for i, k := range s.keys {
		if k.name == name || slices.Contains(k.also, name) {
			return &s.keys[i]
		}
	}
	return nil
}

// pairs returns the keys and values of a section that was written as one text, in the way of ip(8): 192.0.2.0/24 via 10.0.0.254.
func (s *section) pairs(n *yaml.Node) *yaml.Node {
	words := strings.Fields(n.Value)
	if !s.flow || n.Kind != yaml.ScalarNode || len(words) < 2 {
		return nil
	}
	if len(words)%2 == 1 {
		words = append([]string{s.keys[0].name}, words...)
	}
	out := &yaml.Node{Kind: yaml.MappingNode, Line: n.Line, Column: n.Column}
	for i := 0; i < len(words); i += 2 {
		k := s.called(words[i])
		if k == nil {
			return nil
		}
		out.Content = append(out.Content, yamlfile.TextAt(n, k.name), yamlfile.TextAt(n, words[i+1]))
	}
	return out
}

// take notes how a value was understood.
func (r *reader) take(n, as *yaml.Node, v *value) {
	if as.Kind == yaml.ScalarNode && as.Value == n.Value || as.Kind == yaml.SequenceNode && len(as.Content) == 1 {
		return // it only has quotes, or it is a list of one value
	}
	r.taken = append(r.taken, r.Error(yamlfile.At(n), v.path, fmt.Sprintf("%s is taken as %s", yamlfile.Printable(n.Value), yamlfile.Inline(as)), "", "").Error())
}
