package config

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
)

// Render returns a whole configuration file that Parse can read. It has the node's own keys, then the groups, checks and hooks.
// It leaves out defaults, and values that are zero. But if zero may be written for a key, it writes it: with ElectVRRP a Preempt
// of zero becomes preempt: false, because VRRP has it on by default.
//
// With ElectVRRP one file may serve several nodes. If a group's VRRP.Priority is zero, Render writes the group's Priority as
// vrrp.priority by node name, because routers do not use it for anything else.
func Render(c Config) []byte { return renderFile(c, c.Cluster != "") }

// written writes vips also if there are none, where whoever reads the text wants the key.
func renderFile(c Config, alwaysVIPs bool) []byte {
	r := renderer{c.Election, alwaysVIPs}
	var b bytes.Buffer
	e, err := yaml.NewDumper(&b, yaml.WithV4Defaults(), yaml.WithLineWidth(-1))
	if err == nil {
		file := r.renderSection(topKeys, reflect.ValueOf(c))
		if c.Cluster != "" {
			addApplyComment(file)
		}
		err = e.Dump(file)
	}
	if err == nil {
		err = e.Close()
	}
	if err != nil { // this cannot fail for a tree of mappings, lists and texts
		panic(fmt.Sprintf("render a configuration: %v", err))
	}
	return b.Bytes()
}

// noteApply has a node's file say above its groups that editing them there is not enough.
func addApplyComment(file *yaml.Node) {
	for i := 0; i < len(file.Content); i += 2 { // a key, then its value
		if n := file.Content[i]; n.Value == "vips" {
			n.HeadComment = "# The cluster has a copy of vips, checks and hooks. Only `quorate apply FILE` changes that."
			return
		}
	}
}

// RenderDocument returns the document in a form that ParseDocument can read, without defaults. Reading it back gives an equal
// document, except for the revision and the bound on leases, which have no keys. It contains the passwords of VRRP.
func RenderDocument(doc fsm.Document) []byte { return renderFile(Config{Document: doc}, true) }

// A renderer makes YAML from structs by the table of keys.
type renderer struct {
	election   Election
	alwaysVIPs bool
}

func (r renderer) renderSection(s *section, src reflect.Value) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	if s.flow {
		n.Style = yaml.FlowStyle
	}
	for i := range s.keys {
		k := &s.keys[i]
		if k.clusterOnly != "" && r.election == ElectVRRP {
			continue
		}
		if v := r.renderValue(k, src); v != nil {
			n.Content = append(n.Content, stringNode(k.name), v)
		}
	}
	return n
}

// value returns what to write for a key of a section. It returns nil if the value is the default.
func (r renderer) renderValue(k *key, src reflect.Value) *yaml.Node {
	v := k.get(src)
	switch {
	case r.alwaysVIPs && k.name == "vips" && v.Len() == 0:
		return &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle}
	case k.nested != nil && v.IsZero(), k.form != formSingle && k.nested == nil && v.Len() == 0:
		return nil
	case v.Kind() == reflect.Pointer:
		return r.renderElement(k, v.Elem())
	case k.form == formMap && k.nested == nil:
		return priorityMapNode(v.Interface().(map[string]uint8))
	case k.form != formSingle:
		return r.renderCollection(k, v)
	case k.nested != nil:
		if n := r.renderElement(k, v); n.Kind == yaml.ScalarNode || len(n.Content) > 0 {
			return n
		}
		return nil
	}
	if v.IsZero() && !k.isZeroValid() {
		return nil
	}
	def := k.defaultValue(src, r.election)
	if def != nil && reflect.DeepEqual(v.Interface(), reflect.ValueOf(def).Convert(v.Type()).Interface()) {
		return nil
	}
	return r.renderElement(k, v)
}

// several returns a list, or a mapping by name.
func (r renderer) renderCollection(k *key, v reflect.Value) *yaml.Node {
	if v.Len() == 0 {
		return nil
	}
	n := &yaml.Node{Kind: yaml.SequenceNode}
	switch {
	case k.form == formMap:
		n.Kind = yaml.MappingNode
	case k.kind != nil:
		n.Style = yaml.FlowStyle
	}
	for i := range v.Len() {
		if k.form == formMap {
			n.Content = append(n.Content, stringNode(v.Index(i).FieldByName("Name").String()))
		}
		n.Content = append(n.Content, r.renderElement(k, v.Index(i)))
	}
	return n
}

// one returns a single value. If only the first key of a section has to be written, it returns just the value of that key.
func (r renderer) renderElement(k *key, v reflect.Value) *yaml.Node {
	if k.nested == nil {
		return valueNode(v.Interface())
	}
	n := r.renderSection(k.nested, v)
	if k.kind != nil && len(n.Content) == 2 && n.Content[0].Value == k.nested.keys[0].name {
		return n.Content[1]
	}
	return n
}

func valueNode(v any) *yaml.Node {
	switch v := v.(type) {
	case string:
		return stringNode(v)
	case time.Duration:
		return stringNode(FormatDuration(v))
	case fsm.Preempt:
		return plainNode(FormatPreempt(v))
	case vrrpPriority:
		if len(v.byNode) > 0 {
			return priorityMapNode(v.byNode)
		}
		return plainNode(v.single)
	case statusRange:
		if v[0] == v[1] {
			return plainNode(v[0])
		}
		return &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle, Content: []*yaml.Node{plainNode(v[0]), plainNode(v[1])}}
	case stringChoice: // the word may be a number, which has no quotes
		return plainNode(v)
	case fmt.Stringer:
		return stringNode(v.String())
	}
	return plainNode(v)
}

// text returns a scalar that gets quotes if YAML would read it as something else.
func stringNode(s string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
}

// plain returns a number, a truth value or a word without quotes.
func plainNode(v any) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)} }

// byNode returns a mapping from the nodes' names to their priorities.
func priorityMapNode(priorities map[string]uint8) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle}
	for _, name := range slices.Sorted(maps.Keys(priorities)) {
		n.Content = append(n.Content, stringNode(name), plainNode(priorities[name]))
	}
	return n
}
