package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/config/yamlfile"
)

// A value is one value in the file. A rule between keys needs it to know whether a key was written, and where.
type value struct {
	key     *key
	have    state
	pos     yamlfile.Pos // its place; for a section with a name, that of the name
	path    string
	text    string            // the text in the file
	read    any               // what the text of a scalar stands for
	name    string            // its name in a mapping by name
	instead *section          // the section that could be written instead of this single value
	keys    map[string]*value // the values of a section
	items   []*value          // the values of a list or of a mapping by name, in the order of the file
}

type state uint8

const (
	_       state = iota
	absent        // the file does not have it
	broken        // the file has it, and an error was reported for it
	present       // the file has it, and it is right by itself
)

// places has the values of a file by their paths.
type places map[string]*value

// pos returns the place of a path. If the path is not written, it is the place of the section that it belongs to.
func (p places) pos(path string) yamlfile.Pos {
	for ; path != ""; path = path[:max(0, strings.LastIndexByte(path, '.'))] {
		if v := p[path]; v != nil {
			return v.pos
		}
	}
	return yamlfile.Pos{}
}

func (v *value) ok() bool     { return v.have == present }
func (v *value) absent() bool { return v.have == absent }

// at returns the value of a key in a section.
func (v *value) at(name string) *value {
	if in, ok := v.keys[name]; ok {
		return in
	}
	return &value{have: absent, path: yamlfile.Join(v.path, name)}
}

// A mapping is a YAML mapping whose keys have been checked.
type mapping struct {
	in    *section
	vals  map[string]*yaml.Node
	alone bool // it is only the value of the section's first key, without a mapping
	// meant has the missing keys for which the file has a misspelt one. The misspelling is reported, and so the key is not
	// reported as missing too.
	meant map[string]bool
}

// A reader fills structs from YAML by the table of keys. It reports an error at the place of each value that is wrong.
type reader struct {
	*yamlfile.Report
	election Election
	unsure   bool // the file has an unknown word for the election, so nobody knows which keys are needed
	applied  bool // the file is only read for its document
	// unused is true while the reader reads a key that has no effect. The value must then have the right type, and nothing else
	// is checked.
	unused bool
	where  places
	taken  []string // see Config.Taken
}

// mapping checks that n is a mapping, and that it has only keys of the section, each once. It reports what is wrong. The other
// keys can still be read.
func (r *reader) mapping(n *yaml.Node, path string, s *section) (mapping, bool) {
	m := mapping{in: s, vals: map[string]*yaml.Node{}, meant: map[string]bool{}}
	if example := cmp.Or(s.example, s.first(n)); n.Kind != yaml.MappingNode && example != "" {
		r.WrongType(n, path, "keys with values", "write "+example)
		return m, false
	}
	keys, ok := r.Entries(n, path)
	keys, empty := r.outdented(keys, path, func(above, e yamlfile.Entry) bool {
		k := s.find(above.Name)
		return k != nil && s.find(e.Name) == nil && k.holds(e)
	})
	for _, name := range empty {
		m.meant[name] = true
	}
	for _, e := range keys {
		if s.find(e.Name) != nil {
			m.vals[e.Name] = e.Value
			continue
		}
		var text, do, meant string
		if !r.Full() { // else the error is only counted, so nobody needs the key that was meant
			text, do, meant = s.unknown(e.Name)
		}
		m.meant[meant] = true
		r.Add(yamlfile.At(e.Key), yamlfile.Join(path, e.Name), text, "", do)
	}
	return m, ok
}

// outdented reports keys that stand beside an empty key and should be indented under it. It removes both from the entries, so
// that there are no other errors about them. It also returns the names of the empty keys.
func (r *reader) outdented(entries []yamlfile.Entry, path string, below func(above, e yamlfile.Entry) bool) (rest []yamlfile.Entry, empty []string) {
	var above *yamlfile.Entry
	for i, e := range entries {
		if above != nil && below(*above, e) {
			if !slices.Contains(empty, above.Name) {
				r.Add(yamlfile.At(e.Key), yamlfile.Join(path, e.Name), "stands beside "+above.Name+", and not below it", "",
					"indent it under "+above.Name+", with all that belongs to it")
				empty = append(empty, above.Name)
			}
			continue
		}
		above = nil
		if e.Value.ShortTag() == "!!null" {
			above = &entries[i]
		}
		rest = append(rest, e)
	}
	return slices.DeleteFunc(rest, func(e yamlfile.Entry) bool { return slices.Contains(empty, e.Name) }), empty
}

// bad reports an error at a value. It does not show a password, because more people may read the log than the file.
func (r *reader) bad(v *value, text, do string) {
	shown := v.text
	if v.key.kind == kindSecret {
		shown = ""
	}
	v.have = broken
	r.Add(v.pos, v.path, text, shown, do)
}

// documentKeys are the keys that count if the file is only read for its document.
var documentKeys = []string{"election", "fence", "lease", "renew", "vips", "checks", "hooks"}

// section reads a mapping into a struct.
func (r *reader) section(s *section, n *yaml.Node, v *value, to reflect.Value) {
	m, ok := r.mapping(n, v.path, s)
	if !ok {
		v.have = broken
		return
	}
	r.fill(m, v, to)
}

// fill reads the keys of a mapping in the order of the table, because a default may depend on the keys before it.
func (r *reader) fill(m mapping, v *value, to reflect.Value) {
	v.keys = map[string]*value{}
	before := r.unused
	for i := range m.in.keys {
		k := &m.in.keys[i]
		in := &value{key: k, have: absent, path: yamlfile.Join(v.path, k.name)}
		if m.alone {
			in.path, in.instead = v.path, m.in
		}
		v.keys[k.name] = in
		refused := k.cluster != "" && r.election == ElectVRRP
		r.unused = before || refused || r.applied && m.in == topKeys && !slices.Contains(documentKeys, k.name)
		if n, ok := m.vals[k.name]; ok {
			in.have, in.pos = present, yamlfile.At(n)
			r.where[in.path] = in
			r.key(n, in, to)
		} else if m.meant[k.name] {
			in.have = broken // it is misspelt, and that was reported
		} else if need := r.need(k); need != "" {
			r.Missing(v.pos, in.path, need)
			in.have = broken
		}
		if refused && in.ok() {
			r.refuse(in)
			k.of(to).SetZero()
		}
		if refused && m.in != topKeys || !refused && !in.ok() {
			r.standard(k, to)
		}
	}
	r.unused = before
}

// key reads the value of a key into its field.
func (r *reader) key(n *yaml.Node, v *value, section reflect.Value) {
	k := v.key
	if k.as == nil {
		r.value(n, v, k.of(section))
		return
	}
	to := reflect.New(reflect.TypeOf(k.as.get(section.Interface()))).Elem()
	r.value(n, v, to)
	if v.ok() {
		k.set(section, to)
	}
}

// standard sets a key that is not written to its default.
func (r *reader) standard(k *key, section reflect.Value) {
	if k.always {
		r.fill(mapping{in: k.in}, &value{}, k.of(section))
	} else if v := k.standard(section, r.election); v != nil {
		k.set(section, reflect.ValueOf(v))
	}
}

// need returns what to write for a key that is missing. It is empty if the key need not be written.
func (r *reader) need(k *key) string {
	alone := r.election == ElectVRRP
	switch {
	case r.unused || r.unsure || alone && k.name == "cluster":
		return ""
	case alone && k.name == "vrrp":
		return "write vrrp: {id: …}: with election: vrrp nothing else decides who has the group"
	case alone && k.name == "id":
		return "write id: 1 to 255, that of the other routers of this group"
	case r.applied && k.name == "vips":
		return "write at least one group: what is applied replaces all that were applied before. vips: {} removes them"
	}
	return k.need
}

// missing returns what to write for a key without a value.
func (r *reader) missing(k *key) string {
	switch need := r.need(k); {
	case need != "":
		return need
	case len(k.choices) > 0:
		_, _, do := k.choose("")
		return do
	case k.kind == nil:
		return "indent its keys under it, or leave the key out"
	}
	return "write one such as " + k.sample() + ", or leave the key out"
}

// refuse reports a key that only has a meaning in a cluster.
func (r *reader) refuse(v *value) {
	why, do, _ := strings.Cut(v.key.cluster, "; ")
	r.Add(v.pos, v.path, "is not for election: vrrp: "+why, "", cmp.Or(do, "remove the key, or write election: raft"))
}

// value reads everything below a key.
func (r *reader) value(n *yaml.Node, v *value, to reflect.Value) {
	k := v.key
	switch {
	case isScalar(n, "!!null"):
		r.bad(v, "is empty", r.missing(k))
	case n.Kind == yaml.MappingNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode: // YAML reads {{ name }} so
		r.bad(v, "is a placeholder that was never filled in", yamlfile.FillIn)
	case to.Kind() == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		r.one(n, v, to.Elem())
	case k.form == list && n.Kind != yaml.SequenceNode:
		items := k.items(n)
		if items == nil {
			v.have = broken
			r.WrongType(n, v.path, "a list", cmp.Or(k.do, "write [first, second]"))
			return
		}
		r.take(n, &yaml.Node{Kind: yaml.SequenceNode, Content: items}, v)
		r.list(items, v, to)
	case k.form == list:
		r.list(n.Content, v, to)
	case k.form == byName && k.in == nil && n.Kind != yaml.MappingNode:
		v.have = broken
		r.WrongType(n, v.path, "a priority for each node, since all nodes share this section", "write "+k.sample())
	case k.form == byName && k.in == nil, k.kind == kindRank && n.Kind == yaml.MappingNode:
		r.nodes(n, v, to)
	case k.form == byName:
		r.named(n, v, to)
	default:
		r.one(n, v, to)
	}
}

// one reads a single value, or one value of a list.
func (r *reader) one(n *yaml.Node, v *value, to reflect.Value) {
	k := v.key
	n = yamlfile.Bracketed(n)
	if k.in != nil {
		if m := k.in.pairs(n); m != nil {
			r.take(n, m, v)
			n = m
		}
	}
	switch {
	case k.in != nil && (k.kind == nil || n.Kind == yaml.MappingNode):
		r.section(k.in, n, v, to)
	case k.in != nil: // it is a single value in place of the section
		first := k.in.keys[0].name
		r.fill(mapping{in: k.in, vals: map[string]*yaml.Node{first: n}, alone: true}, v, to)
		v.have = v.at(first).have
	case k.form == program:
		r.program(n, v, to)
	default:
		r.scalar(n, v, to)
	}
}

// scalar reads a single value. If it is not written in the usual form, the first guess counts at what was meant or what went wrong.
func (r *reader) scalar(n *yaml.Node, v *value, to reflect.Value) {
	k := v.key
	v.text = n.Value
	read, want, do := k.kind.read(n)
	if want == "" && r.unused {
		return
	}
	wrong := ""
	if want == "" {
		read, wrong, do = k.check(read)
	}
	if s, ok := read.(statusRange); ok && n.Kind == yaml.SequenceNode {
		v.text = fmt.Sprintf("%d to %d", s[0], s[1])
	}
	if want == "" && wrong == "" {
		v.set(read, to)
	} else if as, meant := k.meant(n); as != nil {
		r.take(n, as, v)
		v.set(meant, to)
	} else if text, instead := k.pasted(n); text != "" {
		r.badScalar(v, text, instead, to)
	} else if text, instead := k.inQuotes(n); text != "" {
		r.badScalar(v, text, k.advice(n, instead), to)
	} else if want != "" {
		r.wrongType(n, v, want, k.advice(n, do))
	} else {
		r.badScalar(v, wrong, k.advice(n, do), to)
	}
}

// set notes what the value stands for, and fills the field with that.
func (v *value) set(read any, to reflect.Value) {
	v.read = read
	to.Set(reflect.ValueOf(read).Convert(to.Type()))
}

// badScalar reports an error at a single value.
func (r *reader) badScalar(v *value, text, do string, to reflect.Value) {
	r.bad(v, text, do)
	if to.Kind() == reflect.String { // the rules between keys must know that it is written
		to.SetString(v.text)
	}
}

// advice returns what to write for a value that is wrong: do, or an example if there is nothing better to say.
func (k *key) advice(n *yaml.Node, do string) string {
	units := strings.Join(values.WithUnit(n.Value, k.shortest, k.longest), " or ")
	return k.sound(cmp.Or(do, "write "+cmp.Or(units, "one such as "+k.sample())))
}

// wrongType reports a value of the wrong kind.
func (r *reader) wrongType(n *yaml.Node, v *value, want, do string) {
	if v.instead != nil {
		want = cmp.Or(v.key.kind.wanted, v.key.kind.name) + ", or keys with values"
	}
	if v.instead != nil && !isValue(n) {
		do = "write " + v.instead.example
	}
	v.have = broken
	r.WrongType(n, v.path, want, do)
}

// item notes one of several values.
func (r *reader) item(at *yaml.Node, of *value, path string) *value {
	item := &value{key: of.key, have: present, pos: yamlfile.At(at), path: path}
	r.where[path] = item
	of.items = append(of.items, item)
	return item
}

func (r *reader) list(items []*yaml.Node, v *value, to reflect.Value) {
	if len(items) == 0 {
		return
	}
	to.Set(reflect.MakeSlice(to.Type(), len(items), len(items)))
	for i, n := range items {
		r.one(n, r.item(n, v, fmt.Sprintf("%s[%d]", v.path, i)), to.Index(i))
	}
}

// named reads sections by name into a list of structs that have the name.
func (r *reader) named(n *yaml.Node, v *value, to reflect.Value) {
	entries, ok := r.Entries(n, v.path)
	entries, empty := r.outdented(entries, v.path, func(_, e yamlfile.Entry) bool { return v.key.in.find(e.Name) != nil })
	if !ok || empty != nil {
		v.have = broken
	}
	for _, e := range entries {
		item := r.entry(e, v, values.Name)
		one := reflect.New(to.Type().Elem()).Elem()
		one.FieldByName("Name").SetString(e.Name)
		r.one(e.Value, item, one)
		to.Set(reflect.Append(to, one))
	}
}

// nodes reads a number for each node into a map. For VRRP routers it only reads the numbers, and a rule checks them later.
func (r *reader) nodes(n *yaml.Node, v *value, to reflect.Value) {
	entries, _ := r.Entries(n, v.path)
	if to.Kind() == reflect.Map {
		to.Set(reflect.MakeMap(to.Type()))
	}
	for _, e := range entries {
		item := r.entry(e, v, values.NodeName)
		item.pos = yamlfile.At(e.Value)
		if v.key.kind == kindRank {
			r.scalar(e.Value, item, reflect.New(to.Type()).Elem())
			continue
		}
		number := reflect.New(to.Type().Elem()).Elem()
		r.scalar(e.Value, item, number)
		to.SetMapIndex(reflect.ValueOf(e.Name), number)
	}
}

// entry notes one name of a mapping, and checks it.
func (r *reader) entry(e yamlfile.Entry, v *value, check func(string) (text, do string)) *value {
	item := r.item(e.Key, v, yamlfile.Join(v.path, e.Name))
	item.name = e.Name
	if text, do := check(e.Name); text != "" && !r.unused {
		if what, meant := yamlfile.Pasted(e.Name); meant != "" {
			text, do = what, "write "+meant
		}
		r.Add(item.pos, item.path, "the name of a "+v.key.each+" "+text, "", do)
	}
	return item
}

// program reads a program with its arguments.
func (r *reader) program(n *yaml.Node, v *value, to reflect.Value) {
	if line := yamlfile.CommandLine(n); line != nil {
		r.take(n, line, v)
		n = line
	}
	switch {
	case n.Kind != yaml.SequenceNode:
		v.have = broken
		do := "write [/path/of/program, argument]"
		if isScalar(n, "!!str") && n.Value != "" {
			do = "write [/bin/sh, -c, " + strconv.Quote(n.Value) + "] if a shell is to take it apart"
		}
		r.WrongType(n, v.path, "a list of the program and its arguments", do)
		return
	case len(n.Content) == 0:
		r.bad(v, "names no program", "write [/path/of/program, argument], or leave the key out")
		return
	}
	words := make([]string, len(n.Content))
	for i, w := range n.Content {
		item := r.item(w, v, fmt.Sprintf("%s[%d]", v.path, i))
		r.scalar(w, item, reflect.ValueOf(&words[i]).Elem())
		if text, do := values.Argument(words[i], i == 0); text != "" && item.ok() {
			if what, meant := v.key.pasted(w); what != "" {
				text, do = what, meant
			}
			r.bad(item, text, do)
		}
		if !item.ok() {
			v.have = broken
		}
	}
	to.Set(reflect.ValueOf(words))
}
