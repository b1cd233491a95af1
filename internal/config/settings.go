package config

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/yamlfile"
)

// A Setting is something in a cluster configuration that can be edited on its own: the value of a
// key, or one item of a list.
type Setting struct {
	Path string // key path, such as checks.app.fall
	item string // the list item; empty for the key's entire value
}

// Settings returns the settings of doc that differ from their defaults. The values serve only for
// comparison, are never empty, and can contain passwords.
func Settings(doc fsm.Document) map[Setting]string {
	out := settingValues{}
	out.addSection(topKeys, renderer{}.renderSection(topKeys, reflect.ValueOf(Config{Document: doc})), "")
	return out
}

type settingValues map[Setting]string

// addSection adds the settings of the rendered section n.
func (out settingValues) addSection(s *section, n *yaml.Node, path string) {
	if n.Kind != yaml.MappingNode { // shorthand for the section's first key
		out.addKey(&s.keys[0], n, yamlfile.JoinPath(path, s.keys[0].name))
		return
	}
	for i := 0; i < len(n.Content); i += 2 { // keys and values alternate
		name := n.Content[i].Value
		out.addKey(s.find(name), n.Content[i+1], yamlfile.JoinPath(path, name))
	}
}

// addKey adds the settings of n, the rendered value of k.
func (out settingValues) addKey(k *key, n *yaml.Node, path string) {
	switch {
	case k.form == formList:
		out[Setting{Path: path}] = fingerprint(n) // covers the order of the items
		for _, item := range n.Content {
			out[Setting{path, fingerprint(item)}] = "listed"
		}
	case k.form == formMap:
		for i := 0; i < len(n.Content); i += 2 {
			entryPath := yamlfile.JoinPath(path, n.Content[i].Value)
			if k.nested != nil {
				out.addSection(k.nested, n.Content[i+1], entryPath)
			} else {
				out[Setting{Path: entryPath}] = fingerprint(n.Content[i+1])
			}
		}
	case k.nested != nil:
		out.addSection(k.nested, n, path)
	default:
		out[Setting{Path: path}] = fingerprint(n)
	}
}

// fingerprint returns a text that two rendered values share only if they are equal.
func fingerprint(n *yaml.Node) string {
	var children strings.Builder
	for _, child := range n.Content {
		children.WriteString(fingerprint(child))
	}
	return fmt.Sprintf("%q(%s)", n.Value, &children)
}
