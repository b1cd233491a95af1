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
func (k *key) interpret(n *yaml.Node) (canonical *yaml.Node, parsed any) {
	if !isNonNullScalar(n) || k.kind == kindSecret || n.ShortTag() == "!!bool" && k.form != formCommand {
		return nil, nil
	}
	text := strings.TrimSpace(n.Value)
	for _, text := range []string{text, strings.TrimRight(text, ".,;")} { // users copy the stop or comma with the value
		if k.kind.normalize != nil {
			text = k.kind.normalize(text)
		}
		for _, w := range k.choiceNames() {
			if strings.EqualFold(w, strings.ReplaceAll(text, "_", "-")) {
				text = w
			}
		}
		for _, tag := range []string{"!!int", "!!bool", "!!str"} {
			canonical = yamlfile.StringAt(n, text)
			canonical.Tag = tag
			if parsed, want, _ := k.kind.read(canonical); want == "" {
				if parsed, problem, _ := k.validate(parsed); problem == "" {
					return canonical, parsed
				}
			}
		}
	}
	return nil, nil
}

// pasted says which character or placeholder makes a value wrong, and what to write instead.
func (k *key) explainPasteError(n *yaml.Node) (text, hint string) {
	if n.Kind != yaml.ScalarNode {
		return "", ""
	}
	text, cleaned := yamlfile.FindPasteArtifact(n.Value)
	canonical, _ := k.interpret(yamlfile.StringAt(n, cleaned))
	switch _, problem, _ := k.validate(cleaned); {
	case cleaned == "":
		return text, yamlfile.HintFillIn
	case canonical != nil:
		return text, "write " + yamlfile.Literal(canonical.Value)
	case k.kind == kindSecret && problem != "":
		return "", "" // the value would be wrong without these characters too
	}
	return text, yamlfile.HintRetype
}

// inQuotes returns what is wrong with a number or a truth value where a text is wanted, if quotes around it would not help.
func (k *key) validateAsString(n *yaml.Node) (text, hint string) {
	if !isNonNullScalar(n) || isScalar(n, "!!str") {
		return "", ""
	}
	read, want, _ := k.kind.read(yamlfile.StringAt(n, n.Value))
	if want != "" {
		return "", ""
	}
	_, text, hint = k.validate(read)
	return text, hint
}

// first returns the mapping that a single value probably stands for: that of the section's first key. It is empty if the value is
// not one for that key.
func (s *section) suggestMapping(n *yaml.Node) string {
	k := &s.keys[0]
	if s.path == "" || k.kind == nil || k.form != formSingle {
		return ""
	}
	canonical, _ := k.interpret(n)
	if canonical == nil {
		return ""
	}
	return "{" + k.name + ": " + yamlfile.FormatInline(canonical) + "}"
}

// sound returns the advice, or an example in its place if the value in the advice would be refused too. That happens if the
// advice was made from a text that nobody understood.
func (k *key) verifyHint(hint string) string {
	word, _, _ := strings.Cut(strings.TrimPrefix(hint, "write "), " ")
	word = strings.Trim(word, `",;`)
	if !strings.HasPrefix(hint, "write ") || !strings.ContainsAny(word, "0123456789/") || strings.HasPrefix(word, "{") {
		return hint // the advice names no value
	}
	if canonical, _ := k.interpret(yamlfile.StringAt(&yaml.Node{}, word)); canonical == nil {
		return "write one such as " + k.exampleValue()
	}
	return hint
}

// templates matches the keys whose values may contain something that looks like a placeholder. These are arguments and regular
// expressions.
var freeFormPath = regexp.MustCompile(`\.(command|argv|match|active|backup|fault)\b`)

// named matches the keys whose values are names of devices, programs and units. They have such characters nowhere.
var identifierPath = regexp.MustCompile(`\.(interface|track_interfaces\[[0-9]+\]|process|systemd)$`)

// oddValues returns a problem for each value that is accepted but was perhaps pasted with wrong characters.
func pasteWarnings(c Config) (out []Problem) {
	var walk func(n *yaml.Node, path string)
	walk = func(n *yaml.Node, path string) {
		for i, in := range n.Content {
			switch {
			case n.Kind == yaml.SequenceNode:
				walk(in, fmt.Sprintf("%s[%d]", path, i))
			case i%2 == 1 && n.Content[i-1].Value != "password":
				walk(in, yamlfile.JoinPath(path, n.Content[i-1].Value))
			}
		}
		detect := yamlfile.FindPasteArtifactInText
		if identifierPath.MatchString(path) {
			detect = yamlfile.FindPasteArtifact
		}
		if problem, cleaned := detect(n.Value); problem != "" && (cleaned != "" || !freeFormPath.MatchString(path)) {
			hint := yamlfile.HintFillIn
			if cleaned != "" {
				hint = "write " + cleaned
			}
			out = append(out, Problem{Path: path, Text: problem, Value: n.Value, Hint: hint})
		}
	}
	walk(renderer{election: c.Election}.renderSection(topKeys, reflect.ValueOf(c)), "")
	return out
}

// items returns the values of a list that was written as a single value, or on one line with commas or spaces in between.
func (k *key) splitList(n *yaml.Node) []*yaml.Node {
	switch {
	case n.Kind == yaml.MappingNode && len(n.Content) > 0 && k.nested != nil && k.nested.find(n.Content[0].Value) != nil:
		return []*yaml.Node{n}
	case !isNonNullScalar(n):
		return nil
	}
	var out []*yaml.Node
	for text := range strings.FieldsFuncSeq(n.Value, func(r rune) bool { return r == ',' || r == ';' }) {
		words := []string{strings.TrimSpace(text)}
		item := yamlfile.StringAt(n, text)
		if k.kind != nil && (k.nested == nil || k.nested.parseIPSyntax(item) == nil) {
			if whole, _ := k.interpret(item); whole == nil { // it is one value with spaces, such as 10.0.0.200 / 24
				words = strings.Fields(text)
			}
		}
		for _, w := range words {
			out = append(out, yamlfile.StringAt(n, w))
		}
	}
	return out
}

// called returns the key with this name, or with this name in other programs.
func (s *section) findWithAliases(name string) *key {
	for i, k := range s.keys {
		if k.name == name || slices.Contains(k.aliases, name) {
			return &s.keys[i]
		}
	}
	return nil
}

// pairs returns the keys and values of a section that was written as one text, in the way of ip(8): 192.0.2.0/24 via 10.0.0.254.
func (s *section) parseIPSyntax(n *yaml.Node) *yaml.Node {
	words := strings.Fields(n.Value)
	if !s.flow || n.Kind != yaml.ScalarNode || len(words) < 2 {
		return nil
	}
	if len(words)%2 == 1 {
		words = append([]string{s.keys[0].name}, words...)
	}
	out := &yaml.Node{Kind: yaml.MappingNode, Line: n.Line, Column: n.Column}
	for i := 0; i < len(words); i += 2 {
		k := s.findWithAliases(words[i])
		if k == nil {
			return nil
		}
		out.Content = append(out.Content, yamlfile.StringAt(n, k.name), yamlfile.StringAt(n, words[i+1]))
	}
	return out
}

// take notes how a value was understood.
func (r *reader) recordNormalized(n, canonical *yaml.Node, v *value) {
	if canonical.Kind == yaml.ScalarNode && canonical.Value == n.Value || canonical.Kind == yaml.SequenceNode && len(canonical.Content) == 1 {
		return // it only has quotes, or it is a list of one value
	}
	r.normalized = append(r.normalized, r.Error(yamlfile.NodePos(n), v.path, fmt.Sprintf("%s is taken as %s", yamlfile.Printable(n.Value), yamlfile.FormatInline(canonical)), "", "").Error())
}
