package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/util/redact"
)

// This file implements lenient parsing. A value in a non-canonical form is accepted if it is
// unambiguous, and Config.Taken records how it was interpreted. The file also diagnoses values that
// were damaged by copy and paste.

// interpret normalizes a scalar and returns the canonical node and its parsed value. It returns nil
// if the scalar has no valid, unambiguous interpretation.
func (k *key) interpret(n *yaml.Node) (canonical *yaml.Node, parsed any) {
	if !isNonNullScalar(n) || k.kind == kindSecret {
		return nil, nil
	}
	if n.ShortTag() == "!!bool" && k.form != formCommand {
		return nil, nil
	}
	text := strings.TrimSpace(n.Value)
	// Trailing punctuation is often copied along with a value.
	for _, text := range []string{text, strings.TrimRight(text, ".,;")} {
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

// explainPasteError returns the error text and hint for a value that contains a copy-and-paste
// artifact or a placeholder. The text is empty if there is no such explanation.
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
		return text, "use " + yamlfile.Literal(canonical.Value)
	case k.kind == kindSecret && problem != "":
		// The secret would be invalid even without the characters introduced by copy and paste, so
		// do not report them as the cause.
		return "", ""
	}
	return text, yamlfile.HintRetype
}

// validateAsString handles a number or boolean given where a string is expected. It returns the
// error text and hint that the value would get if it were quoted, or empty strings if quoting would
// fix it.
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

// suggestMapping returns the mapping "{key: value}" for a scalar that is valid for the section's
// first key, and "" for any other node.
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

// freeFormPath matches the paths of command arguments and regular expressions, which may
// legitimately contain text that looks like a placeholder.
var freeFormPath = regexp.MustCompile(`\.(command|argv|match|active|backup|fault)\b`)

// identifierPath matches the paths of interface, process and unit names, which never legitimately
// contain typographic characters.
var identifierPath = regexp.MustCompile(`\.(interface|track_interfaces\[[0-9]+\]|process|systemd)$`)

// pasteWarnings returns a problem for each valid value in c that appears to contain a
// copy-and-paste artifact.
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
			out = append(out, pasteWarning(path, problem, n.Value, cleaned))
		}
	}
	walk(renderer{election: c.Election}.renderSection(topKeys, reflect.ValueOf(c)), "")
	return out
}

// pasteWarning returns the warning for one value, given the results of yamlfile.FindPasteArtifact.
// The daemon logs its warnings, so a value that can hold a secret is not quoted.
func pasteWarning(path, problem, value, cleaned string) Problem {
	p := Problem{Path: path, Text: problem, Value: value, Hint: "use " + cleaned}
	if k := resolvePath(path).key; k == nil || k.canHoldSecret() {
		p = Problem{Path: path, Text: redact.Quoted(problem), Hint: yamlfile.HintRetype}
	}
	if cleaned == "" {
		p.Hint = yamlfile.HintFillIn
	}
	return p
}

// splitList returns the elements of a list that the user did not write as a YAML sequence, but as a
// lone element or as one string separated by commas, semicolons or spaces. It returns nil if n is
// neither.
func (k *key) splitList(n *yaml.Node) []*yaml.Node {
	switch {
	case n.Kind == yaml.MappingNode && len(n.Content) > 0 && k.nested != nil &&
		k.nested.find(n.Content[0].Value) != nil:
		return []*yaml.Node{n}
	case !isNonNullScalar(n):
		return nil
	}
	var out []*yaml.Node
	for text := range strings.FieldsFuncSeq(n.Value, func(r rune) bool { return r == ',' || r == ';' }) {
		words := []string{strings.TrimSpace(text)}
		item := yamlfile.StringAt(n, text)
		if k.kind != nil && (k.nested == nil || k.nested.parseIPSyntax(item) == nil) {
			// Split at spaces unless this is one value, such as "10.0.0.200 / 24".
			if whole, _ := k.interpret(item); whole == nil {
				words = strings.Fields(text)
			}
		}
		for _, w := range words {
			if len(out) > maxValues {
				return out // enough for the reader to refuse the file
			}
			out = append(out, yamlfile.StringAt(n, w))
		}
	}
	return out
}

// findWithAliases returns the key that has this name or alias, or nil if there is none.
func (s *section) findWithAliases(name string) *key {
	for i, k := range s.keys {
		if k.name == name || slices.Contains(k.aliases, name) {
			return &s.keys[i]
		}
	}
	return nil
}

// parseIPSyntax converts a section written as one string in the style of ip(8), such as
// "192.0.2.0/24 via 10.0.0.254", into a mapping. It returns nil if n is not in that form.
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

// recordNormalized adds a note to Config.Taken, telling the user that the value n in the file was
// interpreted as the value canonical.
func (r *reader) recordNormalized(n, canonical *yaml.Node, v *value) {
	onlyQuotingDiffers := canonical.Kind == yaml.ScalarNode && canonical.Value == n.Value
	wrappedInList := canonical.Kind == yaml.SequenceNode && len(canonical.Content) == 1
	if onlyQuotingDiffers || wrappedInList {
		return
	}
	text := fmt.Sprintf("%s is interpreted as %s", yamlfile.Printable(n.Value), yamlfile.FormatInline(canonical))
	r.normalized.add(r.Error(yamlfile.NodePos(n), v.path, text, "", ""))
}
