package config

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/termui"
)

// Render returns c as a configuration file that Parse accepts: the node-local keys followed by the
// groups, health checks and hooks. It omits defaults, and omits zero values unless zero is a valid
// setting for the key. For example, with ElectVRRP a zero Preempt is written as preempt: false,
// because VRRP preempts by default.
//
// For a group with an unweighted role check, when_all_fail is always written. Its default there
// differs between versions, and the file may be read by another version.
//
// With ElectVRRP one file can serve several nodes. If a group's VRRP.Priority is zero, Render
// writes the group's Priority map, which standalone routers do not otherwise use, as vrrp.priority
// by node name.
func Render(c Config) []byte {
	r := renderer{election: c.Election, alwaysVIPs: c.Cluster != "", roles: findRoleChecks(c.Document.Checks)}
	return r.renderFile(c)
}

func (r renderer) renderFile(c Config) []byte {
	var b bytes.Buffer
	e, err := yaml.NewDumper(&b, yaml.WithV4Defaults(), yaml.WithLineWidth(-1))
	if err == nil {
		file := r.renderSection(topKeys, reflect.ValueOf(c))
		if c.Cluster != "" {
			addComments(file)
		}
		err = e.Dump(file)
	}
	if err == nil {
		err = e.Close()
	}
	if err != nil { // cannot happen for a tree of mappings, lists and scalars
		panic(fmt.Sprintf("render a configuration: %v", err))
	}
	return b.Bytes()
}

// addComments adds the comments that prevent mistakes when the file of a cluster node is edited.
func addComments(file *yaml.Node) {
	keys := map[string]*yaml.Node{}
	for i := 0; i < len(file.Content); i += 2 { // keys and values alternate
		keys[file.Content[i].Value] = file.Content[i]
	}
	if lease := keys["lease"]; lease != nil && keys["renew"] != nil {
		lease.HeadComment = "# Change lease and renew together, on every node. Remove both for the fastest failover."
	}
	if vips := keys["vips"]; vips != nil {
		vips.HeadComment = "# vips, checks and hooks are cluster-wide. After editing them, run `quorate apply FILE`."
	}
}

// RenderDocument returns doc as YAML that ParseDocument accepts, omitting defaults. Parsing the
// output yields an equal configuration, except for Revision and MaxHold, which have no YAML keys.
// The output contains the VRRP passwords.
func RenderDocument(doc fsm.Document) []byte {
	r := renderer{alwaysVIPs: true, roles: findRoleChecks(doc.Checks)}
	return r.renderFile(Config{Document: doc})
}

// RenderGroup returns a vips section that contains only g, written as RenderDocument would write it
// in a configuration with these health checks.
func RenderGroup(g fsm.Group, checks []fsm.Check) []byte {
	r := renderer{roles: findRoleChecks(checks)}
	return r.renderFile(Config{Document: fsm.Document{Groups: []fsm.Group{g}}})
}

// A renderer converts structs to YAML nodes according to the key table.
type renderer struct {
	election   Election
	alwaysVIPs bool // write the vips key even if there are no groups, for parsers that require it
	roles      roleChecks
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

// renderValue returns the YAML node for key k of the section struct src, or nil if the key is unset
// or has its default.
func (r renderer) renderValue(k *key, src reflect.Value) *yaml.Node {
	if k.name == "when_all_fail" {
		if g := src.Interface().(fsm.Group); r.roles.anyUsedBy(&g) {
			return valueNode(cmp.Or(g.WhenAllFail, fsm.AllFailKeep))
		}
	}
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

// renderCollection returns the YAML node for a list or a formMap mapping, or nil if it is empty.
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

// renderElement returns the YAML node for a single value. It uses the shorthand form for a section
// in which only the first key is set.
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
		return &yaml.Node{
			Kind:    yaml.SequenceNode,
			Style:   yaml.FlowStyle,
			Content: []*yaml.Node{plainNode(v[0]), plainNode(v[1])},
		}
	case stringChoice: // may be a number, which must not be quoted
		return plainNode(v)
	case fmt.Stringer:
		return stringNode(v.String())
	}
	return plainNode(v)
}

// stringNode returns a string scalar, which the encoder quotes if YAML would otherwise parse it as
// another type.
func stringNode(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	if termui.EscapeLines(s) != s {
		// Commands print the YAML with escapes, which keep their meaning only in double quotes.
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// plainNode returns an unquoted scalar for a number, boolean or enum value.
func plainNode(v any) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)} }

// priorityMapNode returns a mapping from node names to priorities, sorted by name.
func priorityMapNode(priorities map[string]uint8) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle}
	for _, name := range slices.Sorted(maps.Keys(priorities)) {
		n.Content = append(n.Content, stringNode(name), plainNode(priorities[name]))
	}
	return n
}
